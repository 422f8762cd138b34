//! Keeps joiners from founding a second cluster beside a running one.
//!
//! Nodes that start together found their cluster by admitting each other. Two new hosts that replace members of a
//! running cluster could do the same, before either has reached that cluster. They would then act as a whole cluster,
//! and claim every key of the hash ring, which shares the application's keys among the members.
//!
//! A node that is not yet a member therefore holds join requests until it has tried all of its own seeds, the addresses
//! in its join list. It waits `join_retry` for a seed that does not answer. If a seed has said that it is probing
//! another process with this node's name, the node waits for the result.
//!
//! It also waits up to 5 s for its first DNS lookups and for the command that supplies join addresses, if one is
//! configured. The *caller* is the code that drives the protocol core. It does those lookups and passes in the seeds.

use std::time::Duration;

use crate::protocol::context::{Context, RunState, Timer};
use crate::protocol::interface::effects::StreamId;
use crate::protocol::lifecycle::admission::ADMISSIONS_MAX;
use crate::protocol::lifecycle::rejoin::Rejoin;
use crate::protocol::lifecycle::seeds::Seeds;
use crate::protocol::stats::Queue;
use crate::time::Instant;
use crate::util::situation;
use crate::util::sorted::SortedMap;
use crate::wire::{Join, RefusalCode};

/// The longest wait for the caller to resolve the host names in the join list for the first time.
const LOOKUP_WAIT: Duration = Duration::from_secs(5);

/// The join requests of other nodes that wait until this node has tried its own seeds.
#[derive(Clone, Debug)]
pub struct HeldJoins {
    requests: SortedMap<StreamId, Join>,
    started_at: Instant,
    /// Whether the caller has yet to resolve the host names in the join list for the first time.
    awaits_lookup: bool,
}

impl HeldJoins {
    pub(super) fn new(cx: &Context) -> Self {
        HeldJoins {
            requests: SortedMap::new(),
            started_at: cx.now,
            awaits_lookup: false,
        }
    }

    /// Refuses all requests.
    pub fn reset(&mut self, cx: &mut Context) {
        for (stream, _) in std::mem::take(&mut self.requests) {
            cx.refuse(stream, RefusalCode::UNAVAILABLE, None);
        }
    }

    pub fn set_awaits_lookup(&mut self, awaits_lookup: bool) {
        self.awaits_lookup = awaits_lookup;
    }

    pub(super) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    /// Holds `request` if there is room, and otherwise refuses it. Returns whether it is held.
    pub(super) fn insert(&mut self, cx: &mut Context, stream: StreamId, request: Join) -> bool {
        let has_room = self.requests.len() < ADMISSIONS_MAX;
        if has_room {
            self.requests.insert(stream, request);
        } else {
            cx.drop_for_limit(Queue::Admissions);
            cx.refuse(stream, RefusalCode::UNAVAILABLE, None);
        }
        has_room
    }

    /// Takes the requests if they need wait no longer, and otherwise sets the timer.
    pub(super) fn release(
        &mut self,
        cx: &mut Context,
        rejoin: &Rejoin,
        seeds: &Seeds,
    ) -> SortedMap<StreamId, Join> {
        if self.requests.is_empty() {
            return SortedMap::new();
        }

        let until = self.waits_until(cx, rejoin, seeds);
        cx.timers.arm(Timer::Founding, cx.now, until);
        if until.is_some() {
            situation::note("joiner-waits-before-founding");
            return SortedMap::new();
        }

        std::mem::take(&mut self.requests)
    }

    /// Drops the request of a joiner that has stopped waiting.
    pub fn on_stream_closed(&mut self, stream: StreamId) {
        self.requests.remove(&stream);
    }

    /// The time until which a seed may still admit this node, or `None` if joiners need wait no longer.
    fn waits_until(&self, cx: &Context, rejoin: &Rejoin, seeds: &Seeds) -> Option<Instant> {
        let until = if cx.is_downloading() {
            // A seed is already sending its table. The deadline moves on for as long as that lasts.
            cx.now + cx.config.join_retry
        } else if self.awaits_lookup && cx.now < self.started_at + LOOKUP_WAIT {
            self.started_at + LOOKUP_WAIT
        } else if seeds.is_empty() {
            // The caller has yet to pass the seeds.
            self.started_at + cx.config.join_retry
        } else {
            seeds.awaited_until()?
        };

        (would_found(cx, rejoin) && cx.now < until).then_some(until)
    }
}

/// Whether admitting a joiner would found a cluster. A former member searches for its peers instead.
pub(super) fn would_found(cx: &Context, rejoin: &Rejoin) -> bool {
    cx.run_state == RunState::Joining && !rejoin.history.was_member()
}
