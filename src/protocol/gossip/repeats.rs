//! Decides when the changes that took the broadcast [`tree`](super::tree) are repeated.
//!
//! Every member that forwards such a change also sends it once more, to a member in another branch. This *repeat* makes
//! up for a datagram that the tree has lost.
//!
//! Frequent changes wait, so that several share a datagram. A rare change would wait for nothing, so it is
//! repeated as soon as the tree has had time to finish. A repeat that overtook the tree would make its
//! receiver push the change to many members.
//!
//! On a LAN, a repeat follows after about 45 ms, or after up to 360 ms if another change came just before.

use std::collections::VecDeque;
use std::time::Duration;

use crate::member::NameHash;
use crate::protocol::context::Context;
use crate::time::Instant;

/// The wait of the oldest change in a batch, in units of [`repeat_gap`]. A longer wait fills datagrams better, but
/// repairs a loss later.
const BATCH_GAPS: u32 = 3;
/// The round trips that a tree may take. Its four levels need two, and the rest covers jitter.
const TREE_ROUND_TRIPS: u32 = 4;
/// The age in probe periods up to which a peer's round trip counts. It exceeds the eight periods between two regular
/// probes of one peer.
const ROUND_TRIP_PERIODS: u32 = 10;

/// The changes that remain to be repeated, at most one per member.
#[derive(Clone, Debug, Default)]
pub struct Repeats {
    /// The members that have changed, each with the time at which it was queued, oldest first.
    queue: VecDeque<(Instant, NameHash)>,
    /// The time of the latest change.
    changed_at: Instant,
    /// The time at which the oldest is repeated alone, if it is a rare change.
    early_at: Option<Instant>,
}

impl Repeats {
    pub fn len(&self) -> usize {
        self.queue.len()
    }

    /// Queues a change that this node has just forwarded along the tree.
    pub fn on_forwarded(&mut self, cx: &Context, member: NameHash) {
        if self.is_quiet(cx) {
            self.early_at = tree_time(cx).map(|time| cx.now + time);
        }
        self.changed_at = cx.now;

        match self.queue.iter().position(|&(_, queued)| queued == member) {
            // The oldest entry has changed again. An early repeat would now carry the new version, and overtake the
            // tree that is still spreading it.
            Some(0) => self.early_at = None,
            // The queued entry will carry the new version.
            Some(_) => {}
            None => self.queue.push_back((cx.now, member)),
        }
    }

    /// Repeats a rare change that has arrived outside the tree. The member to which this node repeats may have missed
    /// it too, and gets no repeat from anybody else.
    pub fn on_missed(&mut self, cx: &Context, member: NameHash) {
        if self.is_quiet(cx) {
            self.early_at = Some(cx.now);
            self.queue.push_back((cx.now, member));
        }
        self.changed_at = cx.now;
    }

    /// Whether a new change is rare: the previous one is too old to have shared a datagram with it. A batch leaves
    /// `BATCH_GAPS` after its oldest change, and takes only those that have waited one gap, hence the `- 1`.
    fn is_quiet(&self, cx: &Context) -> bool {
        self.queue.is_empty() && cx.now.since(self.changed_at) > (BATCH_GAPS - 1) * repeat_gap(cx)
    }

    pub fn next_due(&self, cx: &Context) -> Option<Instant> {
        let &(oldest, _) = self.queue.front()?;
        let batch_at = oldest + BATCH_GAPS * repeat_gap(cx);
        Some(self.early_at.map_or(batch_at, |at| at.min(batch_at)))
    }

    /// Takes up to `max` changes that have had time to pass through the tree.
    pub fn take_due(&mut self, cx: &Context, max: usize) -> Vec<NameHash> {
        if self.next_due(cx).is_none_or(|due| due > cx.now) {
            return Vec::new();
        }
        self.early_at = None;

        let count = self
            .queue
            .partition_point(|&(at, _)| at + repeat_gap(cx) <= cx.now);

        // The oldest change is always taken. An early repeat is due before a whole gap has passed.
        let due = self.queue.drain(..count.clamp(1, max));
        due.map(|(_, member)| member).collect()
    }
}

/// The time within which a single change reaches all members, if this node has measured any round trip.
fn tree_time(cx: &Context) -> Option<Duration> {
    let is_recent = |at| cx.now.since(at) < ROUND_TRIP_PERIODS * cx.config.probe_period;
    let contacts = cx.contacts.iter().map(|(_, contact)| contact);
    let slowest = contacts
        .filter(|contact| contact.answered_at.is_some_and(is_recent))
        .filter_map(|contact| contact.round_trip.mean())
        .max()?;

    // Busy hosts take longer to apply a change than to answer a probe. This allows them 40 ms by default.
    let processing = cx.config.push_gap * cx.backoff.factor() / 3;
    Some(processing + TREE_ROUND_TRIPS * slowest)
}

/// The minimum time between forwarding a change and repeating it in a batch. Congestion lengthens it by the backoff
/// factor. A gap three times as long would save about 12 % of a change's CPU time, but a lost datagram would take three
/// times as long to repair.
fn repeat_gap(cx: &Context) -> Duration {
    let gap = cx.config.push_gap * cx.backoff.factor();

    // On a lossy network, the tree often leaves members out, so the repair comes sooner.
    if cx.loss.is_low() { gap } else { gap / 4 }
}
