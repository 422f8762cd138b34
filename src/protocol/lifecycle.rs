//! How members enter and leave the cluster.
//!
//! A node [`join`]s over TCP and receives the full table. The other side runs [`admission`], which
//! probes the current holder of a contested name first. If two processes still share a name, the
//! lower one falls silent ([`conflict`]). A member departs by a graceful [`leave`] or because an
//! operator makes the cluster [`forget`] it. A node that has lost all members tries to [`rejoin`]
//! through cached addresses.
//!
//! Only this subsystem changes the node's [`Life`](super::Life) and generation. A node that is not
//! admitted raises its generation at most once, so two processes cannot outbid each other forever.

mod address;
mod admission;
mod conflict;
mod forget;
mod join;
mod leave;
mod peer_cache;
mod rejoin;
mod seeds;
#[cfg(test)]
mod tests;

use super::context::{Context, Life};
use super::outbox::StreamId;
use super::stats::Rejection;
use crate::member::{Generation, NameHash};
use crate::sorted::SortedMap;
use crate::time::{Instant, TokenBucket};
use crate::wire::RefusalCode;
use admission::Admission;
use conflict::Conflict;
use forget::Stage;
use leave::Leaving;
use peer_cache::PeerCache;
use seeds::Seeds;

pub use admission::{JOINS_PER_SECOND, check_generation, redirect_joiner};
pub use conflict::Rival;
pub use forget::Forgetting;
pub use join::become_ready;
pub use leave::Departure;
pub use rejoin::sample_addresses;

// For the test of the table in `limits`.
#[cfg(test)]
pub use {
    admission::ADMISSIONS_MAX, forget::REMOVALS_MAX, peer_cache::ADDRESSES_MAX,
    seeds::JOIN_ADDRESSES_MAX,
};

/// Joins, admits, leaves and forgets.
#[derive(Clone, Debug)]
pub struct Lifecycle {
    seeds: Seeds,
    peer_cache: PeerCache,
    /// Whether a member has admitted this node.
    admitted: bool,
    /// Whether the generation has already been raised past an earlier one.
    raised: bool,
    /// Whether the latest join was refused because the generation is ahead of the peer's clock.
    clock_ahead: bool,
    /// The highest generation of this name that is known to be forgotten.
    forgotten_upto: Generation,
    /// The metadata version that introduced the current address; 0 if it never changed.
    address_version: u32,
    /// Whether this node has received its own join request and not yet the answer.
    self_join: bool,
    /// Input before this time was queued during a suspension and is discarded.
    discard_until: Instant,
    admissions: SortedMap<StreamId, Admission>,
    join_budget: TokenBucket,
    conflict: Conflict,
    leaving: Option<Leaving>,
    removals: SortedMap<NameHash, Stage>,
}

impl Lifecycle {
    /// Creates the state of a node that has not contacted anybody.
    pub fn new(cx: &Context) -> Self {
        Lifecycle {
            seeds: Seeds::new(cx.config.join_retry),
            peer_cache: PeerCache::default(),
            admitted: false,
            raised: false,
            clock_ahead: false,
            forgotten_upto: Generation::default(),
            address_version: 0,
            self_join: false,
            discard_until: Instant::ORIGIN,
            admissions: SortedMap::new(),
            join_budget: TokenBucket::new(JOINS_PER_SECOND, JOINS_PER_SECOND),
            conflict: Conflict::default(),
            leaving: None,
            removals: SortedMap::new(),
        }
    }

    /// Refuses pending admissions and abandons removals in progress.
    pub fn reset(&mut self, cx: &mut Context) {
        for (stream, _) in std::mem::take(&mut self.admissions) {
            cx.refuse(stream, RefusalCode::UNAVAILABLE, None);
        }
        self.removals.clear();
    }

    /// The reason to reject all incoming messages, if there is one.
    pub fn input_rejection(&self, cx: &Context) -> Option<Rejection> {
        if cx.now < self.discard_until {
            Some(Rejection::Stale)
        } else if cx.life == Life::Forgotten {
            Some(Rejection::Forgotten)
        } else {
            None
        }
    }

    /// Whether joining fails because the local clock is ahead.
    pub fn is_clock_ahead(&self, cx: &Context) -> bool {
        cx.life == Life::Joining && self.clock_ahead
    }
}
