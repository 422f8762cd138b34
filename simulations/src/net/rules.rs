//! Network fault rules: cuts, partitions, lossy hosts and held packets.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

/// One end of a rule.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Hosts {
    /// Every address.
    All,
    /// Only these addresses.
    Only(BTreeSet<SocketAddr>),
    /// All but these.
    AllBut(BTreeSet<SocketAddr>),
}

impl Hosts {
    /// One address.
    #[must_use]
    pub fn one(address: SocketAddr) -> Self {
        Hosts::Only(BTreeSet::from([address]))
    }

    /// Whether `address` is one of these hosts.
    #[must_use]
    pub fn contain(&self, address: SocketAddr) -> bool {
        match self {
            Hosts::All => true,
            Hosts::Only(addresses) => addresses.contains(&address),
            Hosts::AllBut(addresses) => !addresses.contains(&address),
        }
    }
}

impl FromIterator<SocketAddr> for Hosts {
    fn from_iter<I: IntoIterator<Item = SocketAddr>>(addresses: I) -> Self {
        Hosts::Only(addresses.into_iter().collect())
    }
}

/// The transports that a rule applies to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TransportFilter {
    /// Datagrams only.
    Datagrams,
    /// Streams only.
    Streams,
    /// Both.
    Everything,
}

impl TransportFilter {
    fn covers(self, carried: TransportFilter) -> bool {
        self == TransportFilter::Everything || self == carried
    }
}

/// The effect on matching packets.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Effect {
    /// Drops this share of packets, 0 to 1.
    Lose(f64),
    /// Holds packets until the rule is removed.
    Hold,
}

/// One rule, for one direction.
#[derive(Clone, PartialEq, Debug)]
pub struct Rule {
    /// The source hosts.
    pub from: Hosts,
    /// The destination hosts.
    pub to: Hosts,
    /// The transports that a rule applies to.
    pub carried: TransportFilter,
    /// The effect on matching packets.
    pub effect: Effect,
}

/// Identifies an active rule.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct RuleId(u64);

/// The combined effect of all rules on one packet.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Ruling {
    /// The packet is dropped with this probability; 1 is a cut.
    Lose(f64),
    /// The packet is held.
    Hold,
}

/// All rules in force.
#[derive(Debug, Default)]
pub struct Rules {
    rules: BTreeMap<RuleId, Rule>,
    next_id: u64,
}

impl Rules {
    /// Adds a rule.
    pub fn add_rule(&mut self, rule: Rule) -> RuleId {
        let id = RuleId(self.next_id);
        self.next_id += 1;
        self.rules.insert(id, rule);
        id
    }

    pub(crate) fn get(&self, id: RuleId) -> Option<&Rule> {
        self.rules.get(&id)
    }

    /// Removes a rule if it is still active.
    pub fn remove_rule(&mut self, id: RuleId) {
        self.rules.remove(&id);
    }

    /// The combined effect on traffic from `from` to `to`. A cut overrides a hold, and losses are
    /// independent.
    #[must_use]
    pub fn ruling(&self, from: SocketAddr, to: SocketAddr, carried: TransportFilter) -> Ruling {
        let mut pass_rate = 1.0;
        let mut is_held = false;
        for rule in self.rules.values() {
            if rule.carried.covers(carried) && rule.from.contain(from) && rule.to.contain(to) {
                match rule.effect {
                    Effect::Lose(share) => pass_rate *= 1.0 - share,
                    Effect::Hold => is_held = true,
                }
            }
        }

        if is_held && pass_rate > 0.0 {
            Ruling::Hold
        } else {
            Ruling::Lose(1.0 - pass_rate)
        }
    }

    /// Whether the rules drop all traffic of the transport `carried` from one address to the other.
    #[must_use]
    pub fn is_cut(&self, from: SocketAddr, to: SocketAddr, carried: TransportFilter) -> bool {
        self.ruling(from, to, carried) == Ruling::Lose(1.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_applies_to_one_direction_and_transport() {
        let [a, b]: [SocketAddr; 2] = [1, 2].map(|port| ([10, 0, 0, 1], port).into());
        let mut rules = Rules::default();
        let cut = rules.add_rule(Rule {
            from: Hosts::one(a),
            to: Hosts::one(b),
            carried: TransportFilter::Datagrams,
            effect: Effect::Lose(1.0),
        });
        assert!(rules.is_cut(a, b, TransportFilter::Datagrams));
        assert!(!rules.is_cut(b, a, TransportFilter::Datagrams));
        assert!(!rules.is_cut(a, b, TransportFilter::Streams));
        rules.remove_rule(cut);
        assert!(!rules.is_cut(a, b, TransportFilter::Datagrams));
    }

    #[test]
    fn losses_add_up_and_a_cut_beats_a_hold() {
        let [a, b]: [SocketAddr; 2] = [1, 2].map(|port| ([10, 0, 0, 1], port).into());
        let mut rules = Rules::default();
        let rule = |effect| Rule {
            from: Hosts::All,
            to: Hosts::AllBut(BTreeSet::from([a])),
            carried: TransportFilter::Everything,
            effect,
        };
        rules.add_rule(rule(Effect::Lose(0.5)));
        rules.add_rule(rule(Effect::Lose(0.5)));
        assert_eq!(
            rules.ruling(a, b, TransportFilter::Datagrams),
            Ruling::Lose(0.75)
        );
        assert_eq!(
            rules.ruling(b, a, TransportFilter::Datagrams),
            Ruling::Lose(0.0)
        );
        rules.add_rule(rule(Effect::Hold));
        assert_eq!(rules.ruling(a, b, TransportFilter::Streams), Ruling::Hold);
        rules.add_rule(rule(Effect::Lose(1.0)));
        assert!(rules.is_cut(a, b, TransportFilter::Streams));
    }
}
