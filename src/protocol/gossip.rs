//! Dissemination of membership updates.
//!
//! A change is pushed at once in a few rounds ([`push`]) and also piggybacked on pings and acks
//! ([`piggyback`]). The [`queue`] holds one entry per member and reads the content from the table
//! when sending, so it always sends the latest state and cannot outgrow the table. Delivery is best
//! effort; anti-entropy repairs the rest. During a storm of changes, [`pacing`] batches the pushes.
//!
//! Large metadata changes far more often than membership, and takes a cheaper path: its owner
//! combines bursts ([`coalescing`]) and broadcasts a patch along a [`tree`].
//!
//! Messages also carry heartbeats, [`reachability`] reports and [`convergence`] state.

mod branches;
mod coalescing;
mod convergence;
mod pacing;
mod payload;
mod piggyback;
mod push;
mod queue;
mod reach_reports;
mod reachability;
mod repeats;
#[cfg(test)]
mod tests;
mod tree;

use super::common::HolderSet;
use super::context::Context;
use crate::member::NameHash;
use crate::time::{Instant, TokenBucket};
use coalescing::Coalescer;
use pacing::Pacer;
use queue::UpdateQueue;
use reach_reports::ReachReports;
use tree::Tree;

pub use coalescing::Pace;
pub use convergence::{AgreementState, Laggard};
pub use payload::{bare_gossip, fitting_gossip};
pub use piggyback::{Fill, Piggyback};
pub use push::{send_news, send_update};
pub use queue::{Form, Urgency};
pub use reachability::{Reach, ReachCause, UnreachedPair};

/// Spreads membership updates and tracks how far they have spread.
#[derive(Clone, Debug)]
pub struct Disseminator {
    queue: UpdateQueue,
    /// Limits the rate of pushes.
    push_budget: TokenBucket,
    pacer: Pacer,
    coalescer: Coalescer,
    tree: Tree,
    /// Messages carry the heartbeats of a few members in turn, in the order of their name hashes. The next starts here.
    heartbeat_cursor: NameHash,
    /// The members known to hold the same table as this node.
    holders: HolderSet,
    reports: ReachReports,
}

impl Disseminator {
    /// Creates a disseminator with nothing to send.
    pub fn new(cx: &Context) -> Self {
        let mut gossip = Disseminator {
            queue: UpdateQueue::new(cx.config.spreading),
            push_budget: TokenBucket::new(cx.config.push_rate, cx.config.push_burst),
            pacer: Pacer::default(),
            coalescer: Coalescer::new(),
            tree: Tree::new(cx),
            heartbeat_cursor: NameHash::MIN,
            holders: HolderSet::default(),
            reports: ReachReports::default(),
        };
        gossip.track_table(cx);
        gossip
    }

    /// Drops all queued updates.
    pub fn reset(&mut self, cx: &mut Context) {
        // This also ends the withholding of a burst of local metadata changes: peers get the current version again.
        cx.released = None;
        self.coalescer = Coalescer::new();
        self.tree = Tree::new(cx);
        self.queue = UpdateQueue::new(cx.config.spreading);
    }

    /// Queues the current state of `member`, to be pushed soon. `form` says how much of that state to send.
    pub fn publish(&mut self, cx: &Context, member: NameHash, form: Form, urgency: Urgency) {
        let due = match urgency {
            // Many members can fail at once, so the pacer may hold such news back to batch it.
            Urgency::Verdict | Urgency::Suspicion => self.pacer.schedule_verdict(cx),
            _ => cx.now + cx.config.push_delay,
        };
        self.publish_at(member, form, urgency, due);
    }

    /// Queues the current state of `member`, to be pushed at `due`.
    pub fn publish_at(&mut self, member: NameHash, form: Form, urgency: Urgency, due: Instant) {
        self.queue.publish(member, form, urgency, due);
    }

    /// The number of updates being disseminated.
    pub fn queued_updates(&self) -> usize {
        self.queue.len() + self.tree.len()
    }
}
