//! Keeps joiners from founding a second cluster beside a running one.
//!
//! Nodes that start together found their cluster by admitting each other. Two new hosts that replace members of a
//! running cluster could do the same, before either has reached that cluster. They would then claim every key. A node
//! that is not yet a member therefore holds join requests until it has tried all of its own seeds. It waits
//! `join_retry` for a seed that does not answer. If a seed has said that it is probing another process with this
//! node's name, the node waits for the result.
//!
//! It also waits up to 5 s for its first DNS lookups and its join command.

use std::time::Duration;

use super::admission::ADMISSIONS_MAX;
use crate::protocol::context::{Context, RunState, Timer};
use crate::protocol::interface::effects::StreamId;
use crate::protocol::lifecycle::Lifecycle;
use crate::protocol::stats::Queue;
use crate::time::Instant;
use crate::util::situation;
use crate::util::sorted::SortedMap;
use crate::wire::{Join, RefusalCode};

/// The longest wait for the caller to resolve the host names in the join list for the first time.
const LOOKUP_WAIT: Duration = Duration::from_secs(5);

impl Lifecycle {
    /// Returns `request` if admission can decide on it now. Otherwise holds it, and asks all seeds at once.
    pub fn hold_join(&mut self, cx: &mut Context, stream: StreamId, request: Join) -> Option<Join> {
        let joiner = &request.record.record;
        // A request under this node's own name is refused anyway. It may be this node's own request to a seed address
        // that leads back here, and holding it would make the node wait for itself.
        if !self.would_found(cx) || joiner.name.hash() == cx.local.hash {
            return Some(request);
        }

        if let Some(metadata) = joiner.current_metadata() {
            self.seeds.note_joiner(metadata.address);
        }

        if self.held_joins.len() < ADMISSIONS_MAX {
            self.held_joins.insert(stream, request);
            self.try_seeds(cx);
        } else {
            cx.drop_for_limit(Queue::Admissions);
            cx.refuse(stream, RefusalCode::UNAVAILABLE, None);
        }
        None
    }

    /// Takes the held requests once this node is a member, or none of its seeds will make it one.
    pub fn release_joins(&mut self, cx: &mut Context) -> SortedMap<StreamId, Join> {
        if self.held_joins.is_empty() {
            return SortedMap::new();
        }

        let until = self.founding_waits_until(cx);
        cx.timers.arm(Timer::Founding, cx.now, until);
        if until.is_some() {
            situation::note("joiner-waits-before-founding");
            return SortedMap::new();
        }

        std::mem::take(&mut self.held_joins)
    }

    /// Drops the request of a joiner that has stopped waiting.
    pub fn on_stream_closed(&mut self, stream: StreamId) {
        self.held_joins.remove(&stream);
    }

    /// Whether admitting a joiner would found a cluster. A former member searches for its peers instead.
    pub(super) fn would_found(&self, cx: &Context) -> bool {
        cx.run_state == RunState::Joining && self.last_view.is_none()
    }

    /// The time until which a seed may still admit this node, or `None` if joiners need wait no longer.
    fn founding_waits_until(&self, cx: &Context) -> Option<Instant> {
        let until = if cx.is_downloading() {
            cx.now + cx.config.join_retry
        } else if self.awaits_lookup && cx.now < self.started_at + LOOKUP_WAIT {
            self.started_at + LOOKUP_WAIT
        } else if self.seeds.is_empty() {
            // The caller has yet to pass the seeds.
            self.started_at + cx.config.join_retry
        } else {
            self.seeds.awaited_until()?
        };

        (self.would_found(cx) && cx.now < until).then_some(until)
    }
}
