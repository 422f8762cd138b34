//! Collects evidence over TCP when the witnesses that a verdict needs cannot be asked over UDP.
//!
//! A *witness* is a member that pings the suspect for this node, as a *relay*, and reports that it got no answer
//! either. Each such failure adds to the suspicion level, *phi*, and adds less the more packets the network loses.
//!
//! Behind a firewall that passes only TCP, missed datagrams and silent relays look like heavy packet loss,
//! and add almost no phi. Probes over TCP are therefore weighted by the loss on paths that are not blocked.

use std::cmp::Reverse;

use super::suspicion::WITNESSES_FOR_DEATH;
use crate::member::NameHash;
use crate::protocol::context::Context;
use crate::protocol::gossip::Piggyback;
use crate::protocol::membership::Membership;
use crate::protocol::probe::{Priority, Probe, Prober};
use crate::protocol::{context, probe};
use crate::util::situation;
use crate::wire::Nack;

/// The relay timeouts for which a suspicion relies on UDP witnesses. The suspicion sends one TCP ping early on, and a
/// running member answers that within this time.
const UDP_STAGES: u32 = 4;

impl Membership {
    /// Probes `member` over TCP, directly and through the relays that UDP does not reach, if that is due.
    pub(super) fn run_tcp_round(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        member: NameHash,
    ) {
        let is_eligible = |&relay: &NameHash| self.is_eligible_relay(cx, relay, member);
        let mut relays = Vec::from_iter(prober.tcp_relays(cx).filter(is_eligible));
        if relays.is_empty()
            || !self.is_tcp_round_due(cx, member)
            || !prober.admits(cx, Priority::Detection)
        {
            return;
        }

        situation::note("witnesses-are-asked-over-tcp");
        if let Some(suspicion) = self.suspicions.get_mut(&member) {
            suspicion.tcp_round_at = Some(cx.now);
        }
        prober.ping_over_tcp(cx, piggyback, member, Priority::Reserved);

        // The relays that answered most recently are the likeliest to be running.
        relays.sort_by_key(|&relay| Reverse(cx.answered_at(relay)));
        for relay in relays.into_iter().take(WITNESSES_FOR_DEATH) {
            prober.ping_through_tcp(cx, piggyback, relay, member);
        }
    }

    /// The first round is due once UDP has had its time, and has brought fewer witnesses than this node reaches. Later
    /// rounds follow once per period.
    fn is_tcp_round_due(&self, cx: &Context, member: NameHash) -> bool {
        if self.isolated {
            return false;
        }
        let Some(suspicion) = self.suspicions.get(&member) else {
            return false;
        };
        match suspicion.tcp_round_at {
            Some(at) => cx.now.since(at) >= cx.config.probe_period,
            None => {
                cx.now.since(suspicion.began) >= UDP_STAGES * probe::relay_timeout(cx, member)
                    && suspicion.witnesses() < self.conditions(cx, member).reachable
            }
        }
    }

    /// Counts a missed TCP ping against its target, if the suspicion has to rely on TCP.
    pub(super) fn on_tcp_miss(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        probe: &Probe,
    ) {
        if !self.counts_tcp_probe(probe) {
            return;
        }

        let member = probe.target.member;
        let conditions = self.conditions(cx, member);
        let weight = context::miss_phi(prober.tcp_miss_rate(cx));

        if let Some(suspicion) = self.suspicions.get_mut(&member) {
            suspicion.add_miss(
                cx.local.hash,
                probe.sent_at,
                weight,
                cx.now,
                self.contact_at,
                &conditions,
            );
        }
        self.evaluate(cx, piggyback, prober, member);
    }

    /// Handles a relay's report that the target of `probe` answered over neither transport.
    pub fn on_tcp_nack(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        probe: &Probe,
        nack: &Nack,
    ) {
        if self.counts_tcp_probe(probe) {
            let member = probe.target.member;
            self.add_confirmation(cx, member, nack, nack.miss_rate.share());
            self.evaluate(cx, piggyback, prober, member);
        }
    }

    /// Whether `probe` is evidence in a suspicion that relies on TCP. A TCP probe takes seconds to fail, so it may
    /// belong to an earlier suspicion.
    fn counts_tcp_probe(&self, probe: &Probe) -> bool {
        let suspicion = self.suspicions.get(&probe.target.member);
        suspicion.is_some_and(|suspicion| {
            suspicion.tcp_round_at.is_some() && probe.sent_at >= suspicion.began
        })
    }
}
