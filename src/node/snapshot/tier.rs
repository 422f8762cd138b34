//! The rule by which every lookup chooses among healthy instances.
//!
//! A lookup offers the confirmed instances. If it has none, it offers the suspect ones, and if it has
//! none of those either, those in [doubt](super::doubts).

use crate::member::{Availability, Health, Status};

/// The confidence that a member's instances are running, best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Tier {
    Confirmed,
    /// Their member is this leaving agent, or leaves with it. They precede the suspect ones, because the
    /// agent's clients keep its last answer while it is away.
    #[cfg(any(feature = "status", feature = "follower"))]
    Withdrawn,
    Suspect,
    InDoubt,
}

impl Tier {
    /// The tier of a member, or `None` if its instances are never offered.
    pub(crate) fn of(status: Status, in_maintenance: bool, in_doubt: bool) -> Option<Self> {
        match Availability::of(status, in_maintenance, Health::Passing) {
            _ if in_doubt && !in_maintenance => Some(Tier::InDoubt),
            Availability::Available => Some(Tier::Confirmed),
            Availability::Fallback => Some(Tier::Suspect),
            Availability::Unavailable => None,
        }
    }

    /// Keeps only the `candidates` of the best tier.
    pub(crate) fn select<T>(candidates: &mut Vec<T>, tier: impl Fn(&T) -> Option<Self>) {
        let best = candidates.iter().filter_map(&tier).min();
        candidates.retain(|candidate| best.is_some() && tier(candidate) == best);
    }
}
