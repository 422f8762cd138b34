//! Records the injected stalls and network rules, so that checks can ask whether one node could
//! reach another at some time.

use std::net::SocketAddr;
use std::ops::Range;

use rumord::time::Instant;

use crate::net::rules::{Rule, TransportFilter};

/// A member counts as unreachable if its direct path and this share of its indirect paths are
/// broken, because probes try only some relays.
const BROKEN_RELAYS_SHARE: f64 = 0.2;

/// The fault history of a run.
#[derive(Debug, Default)]
pub struct FaultHistory {
    stalls: Vec<(Range<Instant>, SocketAddr)>,
    rules: Vec<(Range<Instant>, Rule)>,
}

impl FaultHistory {
    /// Records a stall or a complete loss of IO.
    pub fn record_stall(&mut self, during: Range<Instant>, host: SocketAddr) {
        self.stalls.push((during, host));
    }

    /// Records a rule. A rule for TCP alone is ignored, because it does not affect probes.
    pub fn record_rule(&mut self, during: Range<Instant>, rule: &Rule) {
        if rule.carried != TransportFilter::Streams {
            self.rules.push((during, rule.clone()));
        }
    }

    /// Ends all faults at `now`.
    pub fn end(&mut self, now: Instant) {
        let stalls = self.stalls.iter_mut().map(|(during, _)| during);
        for during in stalls.chain(self.rules.iter_mut().map(|(during, _)| during)) {
            during.end = during.end.min(now);
        }
    }

    fn is_stalled(&self, host: SocketAddr, at: Instant) -> bool {
        self.stalls
            .iter()
            .any(|(during, stalled)| *stalled == host && during.contains(&at))
    }

    /// Whether a rule impairs a round trip between two hosts.
    pub fn is_cut(&self, one: SocketAddr, other: SocketAddr, at: Instant) -> bool {
        let applies = |rule: &Rule, from, to| rule.from.contain(from) && rule.to.contain(to);
        let mut rules = self.rules.iter().filter(|(during, _)| during.contains(&at));
        rules.any(|(_, rule)| applies(rule, one, other) || applies(rule, other, one))
    }

    /// Whether a rule or a stall impairs a round trip between two hosts.
    pub fn is_broken(&self, one: SocketAddr, other: SocketAddr, at: Instant) -> bool {
        self.is_stalled(one, at) || self.is_stalled(other, at) || self.is_cut(one, other, at)
    }

    /// Whether faults kept `observer` from reaching `member`, both directly and through enough of
    /// the `relays`. A relay that the observer could not use is `None`, and counts as broken.
    pub fn separates(
        &self,
        observer: SocketAddr,
        member: SocketAddr,
        relays: &[Option<SocketAddr>],
        at: Instant,
    ) -> bool {
        let is_broken =
            |relay| self.is_broken(observer, relay, at) || self.is_broken(relay, member, at);
        let broken = || {
            relays
                .iter()
                .filter(|relay| relay.is_none_or(is_broken))
                .count()
        };
        self.is_broken(observer, member, at)
            && broken() as f64 >= BROKEN_RELAYS_SHARE * relays.len() as f64
    }

    /// Whether one of `relays` could have witnessed that `member` does not answer.
    pub fn has_witness(&self, member: SocketAddr, relays: &[SocketAddr], at: Instant) -> bool {
        relays
            .iter()
            .any(|&relay| !self.is_stalled(relay, at) && self.is_broken(relay, member, at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::rules::{Effect, Hosts};
    use crate::swarm::plan::fault::first_address as host;

    fn at(seconds: u64) -> Instant {
        Instant::from_nanos(seconds * 1_000_000_000)
    }

    fn cut(from: Range<usize>, to: Range<usize>, carried: TransportFilter) -> FaultHistory {
        let [from, to] = [from, to].map(|slots| Hosts::from_iter(slots.map(host)));
        let mut history = FaultHistory::default();
        let effect = Effect::Lose(1.0);
        history.record_rule(
            at(0)..at(9),
            &Rule {
                from,
                to,
                carried,
                effect,
            },
        );
        history
    }

    #[test]
    fn a_partition_separates_only_its_sides_and_only_while_it_lasts() {
        let history = cut(0..2, 2..4, TransportFilter::Everything);
        let relays = [Some(host(3))];
        assert!(history.separates(host(2), host(0), &relays, at(5)));
        assert!(!history.separates(host(1), host(0), &relays, at(5)));
        assert!(!history.separates(host(2), host(0), &relays, at(9)));
        assert!(!cut(0..2, 2..4, TransportFilter::Streams).separates(
            host(2),
            host(0),
            &relays,
            at(5)
        ));
    }

    #[test]
    fn one_broken_link_separates_only_without_a_relay() {
        let history = cut(0..1, 1..2, TransportFilter::Everything);
        assert!(!history.separates(host(0), host(1), &[Some(host(2))], at(5)));
        assert!(history.separates(host(0), host(1), &[None], at(5)));
        assert!(history.separates(host(0), host(1), &[], at(5)));
    }

    #[test]
    fn a_stall_has_witnesses_only_against_the_stalled_member() {
        let mut history = FaultHistory::default();
        let relays = [host(2)];
        history.record_stall(at(0)..at(9), host(0));
        assert!(history.has_witness(host(0), &relays, at(5)));
        assert!(!history.has_witness(host(1), &relays, at(5)));
    }
}
