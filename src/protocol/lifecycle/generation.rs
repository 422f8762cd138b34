//! Takes a later generation without a restart.
//!
//! A *generation* numbers the runs of a node, and an *incarnation* counts within one. A node refutes a suspicion or a
//! death with a higher incarnation. A tombstone, a leave or the record of a later run outranks every incarnation, so a
//! running node answers those with a *raise*: a new generation. The node raises on its own if that record describes no
//! running process. Otherwise it asks to join again, and the admitting member first probes that process.
//!
//! A node that was *reverted* to a snapshot also raises. The run that the revert discarded may have published user
//! events under the numbers that this node uses next, and members would drop the new events as duplicates.
//!
//! A *copy*, which is a process that started from a copy of the data directory, can also spread its later generation
//! without such a probe, for example when members join through it. An original that has not been away then supersedes
//! it. Raises back off, so that two processes cannot outbid each other at full speed.

use std::time::Duration;

use super::admission::is_elsewhere;
use crate::member::{Generation, Metadata, Record, StatusClaim, Version};
use crate::protocol::context::{Context, RunState};
use crate::protocol::gossip::{Form, Piggyback, Urgency};
use crate::protocol::interface::effects::Event;
use crate::protocol::membership::Membership;
use crate::time::{Instant, doubled};
use crate::wire::{Age, RecordUpdate};

/// The longest pause between two raises. Twice this time without one resets the backoff.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The number of generations by which a ready node passes a later run. To pass generation 7 it takes 9, and publishes
/// its unacknowledged events again under 8.
const RAISE_STEP: u64 = 2;

/// Tracks whether this node has recently been out of contact with its cluster.
#[derive(Clone, Debug, Default)]
struct Presence {
    heard_at: Option<Instant>,
    /// The end of the latest silence that exceeded the pause tolerance.
    returned_at: Option<Instant>,
}

impl Presence {
    fn on_contact(&mut self, cx: &Context) {
        let previous = self.heard_at.replace(cx.now);
        if previous.is_some_and(|at| !is_recent(cx, at)) {
            self.returned_at = Some(cx.now);
        }
    }

    /// Whether this node is in contact, and has not just returned from a silence. The cluster has then had no reason to
    /// declare it dead and replace it.
    fn is_unbroken(&self, cx: &Context) -> bool {
        let is_recent = |at| is_recent(cx, at);
        self.heard_at.is_some_and(is_recent) && !self.returned_at.is_some_and(is_recent)
    }
}

/// Whether `at` is within the pause tolerance, which is the silence that members allow before a death, plus the probe
/// period that passes between contacts anyway.
fn is_recent(cx: &Context, at: Instant) -> bool {
    cx.now.since(at) <= cx.config.pause_tolerance + cx.config.probe_period
}

/// The backoff between raises, which starts at one probe period and doubles.
#[derive(Clone, Debug, Default)]
struct RaiseBackoff {
    count: u32,
    next_at: Instant,
}

impl RaiseBackoff {
    fn is_paused(&self, cx: &Context) -> bool {
        cx.now < self.next_at
    }

    /// Whether a raise is allowed now. If so, it is counted.
    fn try_raise(&mut self, cx: &Context) -> bool {
        if self.is_paused(cx) {
            return false;
        }

        if cx.now.since(self.next_at) >= 2 * PAUSE_MAX {
            self.count = 0;
        }
        self.next_at = cx.now + doubled(cx.config.probe_period, self.count, PAUSE_MAX);
        self.count = self.count.saturating_add(1);
        true
    }
}

/// Decides whether this node may take a later generation, and takes it.
#[derive(Clone, Debug, Default)]
pub struct Generations {
    presence: Presence,
    raises: RaiseBackoff,
}

impl Generations {
    /// Whether the latest raise is too recent for another.
    pub(super) fn is_paused(&self, cx: &Context) -> bool {
        self.raises.is_paused(cx)
    }

    /// Records a ping or an ack for this process.
    pub fn note_contact(&mut self, cx: &Context) {
        self.presence.on_contact(cx);
    }

    /// Whether this node should supersede `claim`: a copy with a later generation at another address, which has
    /// started although this node has not been away.
    ///
    /// A generation exactly one raise ahead is exempt. It shows that the other process is the original, and has
    /// already superseded this one.
    pub(super) fn outranks_copy(&self, cx: &Context, claim: &Record) -> bool {
        let (generation, node_id) = claim.claim.process();
        cx.run_state == RunState::Ready
            && node_id == cx.local.node_id
            && generation > cx.local.generation
            && generation.0 - cx.local.generation.0 != RAISE_STEP
            && is_elsewhere(cx, claim)
            && self.presence.is_unbroken(cx)
    }

    /// Takes a new generation if a peer has shown that this node's state is from the past.
    pub fn supersede_discarded_run(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        membership: &mut Membership,
    ) {
        if cx.run_state == RunState::Ready
            && let Some(past) = piggyback.events.generation_to_pass(cx)
        {
            self.raise_past(cx, piggyback, membership, past);
        }
    }

    /// Takes a generation after `past`, keeping the table and the metadata. Returns whether that was allowed.
    pub(super) fn raise_past(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        membership: &mut Membership,
        past: Generation,
    ) -> bool {
        // A departing node needs no new generation, and peers would refuse one that is far ahead of the clock.
        if cx.run_state == RunState::Leaving || cx.wall.is_ahead(cx.now, past) {
            return false;
        }
        let is_allowed = self.raises.try_raise(cx);
        if !is_allowed {
            return false;
        }
        let Some(entry) = cx.table.get(cx.local.hash) else {
            return false;
        };

        // A generation beyond this node's own belongs to a later run, so this node's state is from the past.
        let Piggyback { gossip, events, .. } = piggyback;
        if past > cx.local.generation {
            let known_reused_number = None;
            events.note_revert(cx, known_reused_number);
        }
        // After a revert, the node skips `next` and publishes its doubtful events again under it. See `RAISE_STEP`.
        let next = Generation(past.0 + 1);
        let generation = Generation(next.0 + u64::from(events.is_reverted()));

        // Restate the local record under the new generation.
        let mut record = (*entry.record).clone();
        record.claim = StatusClaim::alive(generation, cx.local.node_id);
        record.metadata = record.metadata.map(|metadata| {
            let metadata = (*metadata).clone();
            Metadata {
                generation,
                ..metadata
            }
            .into()
        });

        cx.local.generation = generation;
        cx.merge(&RecordUpdate {
            record: record.into(),
            version: Version(cx.local.version),
            age: Age(0),
            window_left: cx.window_left(cx.local.hash),
        });

        events.renumber(cx, next);
        cx.emit(Event::GenerationRaised(generation));

        // An eviction for packet loss applied only to the old generation.
        membership.cancel_quarantine();
        if cx.run_state == RunState::Ready {
            // Metadata changes that were withheld to be sent as one go out with the new record.
            gossip.flush_local(cx);
            gossip.publish(cx, cx.local.hash, Form::Record, Urgency::First);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::context::testing::{context, identity};

    #[test]
    fn raises_back_off_until_a_minute_passes_without_one() {
        let mut cx = context(0, 2);
        let mut raises = RaiseBackoff::default();

        let admitted = (0..100).chain(200..204).filter(|&second| {
            cx.now = Instant::ORIGIN + Duration::from_secs(second);
            raises.try_raise(&cx)
        });
        assert_eq!(
            Vec::from_iter(admitted),
            [0, 1, 3, 7, 15, 31, 61, 91, 200, 201, 203]
        );
    }

    #[test]
    fn a_node_outranks_its_copy_only_if_it_has_not_been_away() {
        let mut copy = identity(0);
        copy.generation = Generation(9);
        copy.address = identity(7).address;
        let copy = copy.record().unwrap().record;

        for (silence, outranks) in [(1, true), (20, false)] {
            let cx = &mut context(0, 2);
            let mut generations = Generations::default();
            generations.note_contact(cx);
            cx.now = cx.now + Duration::from_secs(silence);
            assert_eq!(generations.outranks_copy(cx, &copy), outranks);

            generations.note_contact(cx);
            assert_eq!(generations.outranks_copy(cx, &copy), outranks);
        }
    }
}
