//! Recovers the events of an origin whose host was reverted to a snapshot of its memory.
//!
//! A *series* is the events that one member, their *origin*, sent in one generation. A node's *head*
//! in a series is the last sequence number that it has delivered or skipped. The *discarded run*
//! is what the origin did between the snapshot and the revert.
//!
//! A reverted origin assigns sequence numbers that its discarded run has used, and members would drop
//! its events as duplicates. It learns of the revert when a peer is ahead of it:
//!
//! - The peer knows a later heartbeat, or has another event under the same number. It then refuses
//!   the origin's events and tells the origin. The peer may have nothing to compare, though: if it
//!   has event 5 of the discarded run, a new event 6 looks like the next in order. Events and acks
//!   therefore come with *samples*, which are hashes of nearby events, here of the new event 5.
//! - The peer's head in the origin's series is beyond the origin's own.
//! - The cluster lists a later run, which the lifecycle handles.
//! - The peer has events of a later run, but no table lists that run any more. Members refuse
//!   events from a higher generation than their running origin's, so the members that lack these
//!   events could never get them unless the origin moves past that generation. The same happens to
//!   an origin that has lost its data directory and whose clock was set back.
//!
//! The origin then *renumbers* the events that no member has stored: it publishes them again as a new series. For that
//! it takes two new generations. The lower one is *reserved* for the renumbered events. The node runs in the higher
//! one, so the application, which numbers new events itself, starts there from 1 as usual.
//!
//! Two exceptions to the order of delivery remain. The origin gets the events of its discarded run back from its peers
//! and logs them after its newer ones. A member that has restarted may receive the origin's older events late.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::UserEvents;
use super::receive::is_local;
use super::series::{SEQUENCE_MAX, Series};
use crate::member::{Delivery, EventRef, Generation, NameHash, UserEvent, Version, keyed_hash};
use crate::protocol::context::{Context, RunState};
use crate::protocol::interface::effects::{Event, Renumbering};
use crate::util::situation;
use crate::wire::{Ahead, EventAges, EventContent, EventSamples, Events, Extension, News, Sender};

/// Maximum renumberings remembered.
const RENUMBERINGS_MAX: usize = 16;
/// Separates the hashes of payloads from other uses of `keyed_hash`.
const CONTENT_DOMAIN: u64 = 8;

/// An event's identity and the hash of its content. Two samples of one identity with different hashes
/// show that the origin has reused a sequence number.
pub type Sample = (EventRef, u64);

/// The local node's knowledge of its own reverts.
#[derive(Clone, Debug, Default)]
pub struct Reverts {
    /// The first event that may have reused a number, from detection until the next generation.
    first_reused: Option<EventRef>,
    /// The highest generation in which another process with this node's name has published, as peers' heads show.
    other_run: Option<Generation>,
    /// The mappings from old numbers to new ones, oldest first.
    renumberings: Vec<Renumbering>,
}

impl Reverts {
    /// The identity of a local `event` after all renumberings.
    pub fn resolve(&self, event: &EventRef) -> EventRef {
        self.renumberings.iter().fold(*event, |event, renumbering| {
            renumbering.apply(&event).unwrap_or(event)
        })
    }

    /// Records that another run of this name has published in `generation`.
    pub fn note_other_run(&mut self, generation: Generation) {
        self.other_run = self.other_run.max(Some(generation));
    }

    /// Whether events were withdrawn from `series`.
    pub fn has_renumbered(&self, series: Series) -> bool {
        self.renumberings
            .iter()
            .any(|renumbering| Series::of(&renumbering.first) == series)
    }

    /// A local `event` under its current identity.
    pub fn renumber(&self, event: &Arc<UserEvent>) -> Arc<UserEvent> {
        match self.resolve(&event.event_ref()) {
            same if same.generation == event.generation => Arc::clone(event),
            other => Arc::new(UserEvent {
                generation: other.generation,
                sequence: other.sequence,
                ..UserEvent::clone(event)
            }),
        }
    }
}

/// Whether `series` was published under this node's name in a later generation. A generation that is
/// ahead of the wall clock does not count, because this node could not take a higher one.
pub fn is_of_later_run(cx: &Context, series: Series) -> bool {
    series.origin == cx.local.hash
        && series.generation > cx.local.generation
        && !cx.wall.is_ahead(cx.now, series.generation)
}

fn content_hash(event: &UserEvent) -> u64 {
    keyed_hash(CONTENT_DOMAIN, &event.payload) ^ event.unix_ms
}

impl UserEvents {
    /// Informs `sender` if this node knows a later heartbeat of it, and returns whether it did. A
    /// reordered datagram looks the same, so only the sender can conclude that it was reverted.
    pub fn check_heartbeat(&mut self, cx: &mut Context, sender: &Sender) -> bool {
        let known = cx.table.get(sender.member).map(|entry| entry.heartbeat());
        let knows_later = known.is_some_and(|known| {
            known.generation == sender.generation && known.version > sender.version
        });
        knows_later && self.send_ahead(cx, sender.member, None)
    }

    /// A sample of `event`, if it is in the cache.
    pub(super) fn sample(&self, event: EventRef) -> Option<Sample> {
        Some((event, content_hash(self.cache.get(&event)?)))
    }

    /// The samples to send with a message. `mentioned` are all events that it carries, announces or
    /// asks an acknowledgement for, and `with_payload` are those that it carries in full.
    ///
    /// Of the local events that no member has acknowledged, these are sampled:
    ///
    /// - the first one,
    /// - the last mentioned one,
    /// - the predecessor of the first mentioned one, and of each stretch of consecutive ones with a
    ///   payload.
    ///
    /// Whatever a receiver's head is, it then either has an event to compare before it delivers or
    /// acknowledges the message, or it has to fetch.
    ///
    /// For example, events up to 2 are acknowledged, and a message carries 5, 6 and 8 and announces
    /// 7. The samples are 3, 4, 7 and 8. A receiver that has up to 7 from the discarded run finds a
    /// different hash there, and so does not deliver the new 8.
    pub(super) fn samples_for(
        &self,
        cx: &Context,
        mentioned: impl Iterator<Item = EventRef>,
        with_payload: impl Iterator<Item = EventRef>,
    ) -> EventSamples {
        let series = Series::new(cx.local.hash, cx.local.generation);
        let acked = self.pending_acks.acked_by_any(series.generation);
        // Only the at-least-once events of the series that this node is publishing count.
        let own_sequence =
            |event: EventRef| (event == series.event(event.sequence)).then_some(event.sequence);
        let mentioned: BTreeSet<u64> = mentioned.filter_map(own_sequence).collect();
        let with_payload: BTreeSet<u64> = with_payload.filter_map(own_sequence).collect();

        // Take the predecessors, except those that the receiver can compare by their payload. Then
        // add the last mentioned event and the first unacknowledged one.
        let starts = mentioned.first().into_iter().chain(&with_payload);
        let numbers: BTreeSet<u64> = starts
            .map(|number| number.saturating_sub(1))
            .filter(|number| !with_payload.contains(number))
            .chain(mentioned.last().copied())
            .chain([acked + 1])
            .collect();

        let unacknowledged = numbers
            .range(acked + 1..)
            .map(|&number| series.event(number));
        Vec::from_iter(unacknowledged.filter_map(|event| self.sample(event))).into()
    }

    /// Whether this node has a different event under the number of a sample. If so, it informs the
    /// event's origin, or records the revert if it is the origin itself.
    pub(super) fn check_reuse(&mut self, cx: &mut Context, samples: &[Sample]) -> bool {
        let conflict = samples.iter().find(|&&(event, hash)| {
            self.sample(event)
                .is_some_and(|(_, own_hash)| own_hash != hash)
        });
        let Some((event, _)) = conflict else {
            return false;
        };

        if is_local(cx, Series::of(event)) {
            self.note_revert(cx, Some(event.sequence));
        } else {
            self.send_ahead(cx, event.origin, Some(event));
        }
        true
    }

    /// The series that must not be taken from `events`, because its origin may have been reverted.
    pub(super) fn find_reverted(
        &mut self,
        cx: &mut Context,
        events: &Events,
        ages: Option<&EventAges>,
    ) -> Option<Series> {
        // Look among the datagram's items for an event that differs from the one that this node has cached under
        // the same number.
        let conflict = events.items.iter().find_map(|item| match &item.what {
            EventContent::Whole(event) if event.delivery == Delivery::AtLeastOnce => {
                let cached = self.cache.get(&event.event_ref())?;
                (cached != event).then(|| event.event_ref())
            }
            _ => None,
        });
        if let Some(event) = conflict
            && self.send_ahead(cx, event.origin, Some(&event))
        {
            return Some(Series::of(&event));
        }

        // Otherwise the samples or the heartbeat may show that the sender itself was reverted.
        let sender = &events.sender;
        let is_reverted = ages.is_some_and(|ages| self.check_reuse(cx, &ages.samples))
            || self.check_heartbeat(cx, sender);
        is_reverted.then_some(Series::new(sender.member, sender.generation))
    }

    /// Sends `member` the latest heartbeat that this node knows of it, and the event whose number it
    /// has reused. Returns whether the message was sent, which needs the member's address.
    fn send_ahead(
        &mut self,
        cx: &mut Context,
        member: NameHash,
        reused: Option<&EventRef>,
    ) -> bool {
        let Some(known) = cx.table.get(member).map(|entry| entry.heartbeat()) else {
            return false;
        };
        // The message names one generation, so it cannot report a number that was reused in another.
        let is_same_generation = reused.is_none_or(|event| event.generation == known.generation);
        if member == cx.local.hash || cx.address_of(member).is_none() || !is_same_generation {
            return false;
        }

        let ahead = Ahead {
            generation: known.generation,
            version: known.version,
            reused: reused.map(|event| event.sequence),
        };
        self.send_extension(cx, member, Extension::ahead(&ahead));
        true
    }

    /// Handles a peer's statement that it is ahead, if `news` carries one.
    pub fn on_ahead(&mut self, cx: &Context, news: &News) {
        let ahead = news.gossip.extensions.iter().find_map(Extension::as_ahead);
        // A reordered datagram also makes a peer send this. It proves a revert only if the peer knows
        // a heartbeat that this node has not reached, or has seen a number reused.
        if let Some(ahead) = ahead.filter(|ahead| ahead.generation == cx.local.generation)
            && (ahead.version > Version(cx.local.version) || ahead.reused.is_some())
            && cx.is_current(&news.sender)
        {
            self.note_revert(cx, ahead.reused);
        }
    }

    /// Checks a peer's claim to have the local events up to `event`.
    pub(super) fn check_own_head(&mut self, cx: &Context, event: &EventRef) {
        let series = Series::of(event);
        if is_of_later_run(cx, series) {
            self.reverts.note_other_run(series.generation);
        } else if is_local(cx, series)
            && event.delivery == Delivery::AtLeastOnce
            && event.sequence > self.sequencer.head(series)
        {
            self.note_revert(cx, None);
        }
    }

    /// Records that this node was reverted, and fixes the first event to renumber. Acknowledgements
    /// that arrive later may be for the discarded run's events, so they cannot move it forward. `reused` is a
    /// sequence number that was seen on two different events, if any.
    pub fn note_revert(&mut self, cx: &Context, reused: Option<u64>) {
        let series = Series::new(cx.local.hash, cx.local.generation);
        // A node that is still joining, and has published nothing in this generation, has no events
        // to renumber.
        if cx.run_state == RunState::Joining && self.sequencer.head(series) == 0 {
            return;
        }

        // Renumbering starts at the first event that no member has acknowledged, or earlier if this
        // or a previous report names an earlier reused number.
        let first_unacked = self.pending_acks.acked_by_any(cx.local.generation) + 1;
        let noted_before = self.reverts.first_reused.map(|event| event.sequence);
        let first = reused
            .into_iter()
            .chain(noted_before)
            .filter(|&sequence| sequence > 0)
            .fold(first_unacked, u64::min);
        self.reverts.first_reused = Some(series.event(first));
    }

    /// The generation that this node must exceed so that members accept its events, if any.
    pub fn generation_to_pass(&self, cx: &Context) -> Option<Generation> {
        // Another run matters only if it is not below this one, and not so far in the future that none can pass it.
        let is_in_the_way =
            |&other: &Generation| other >= cx.local.generation && !cx.wall.is_ahead(cx.now, other);
        let other = self.reverts.other_run.filter(is_in_the_way);
        other.or(self.is_reverted().then_some(cx.local.generation))
    }

    /// Whether this node has detected a revert and has yet to renumber its events.
    pub fn is_reverted(&self) -> bool {
        self.reverts.first_reused.is_some()
    }

    /// Withdraws the events that may have reused a number, and publishes them in the `reserved`
    /// generation. If 6 is the first such number, events 6 and 7 become events 1 and 2 there.
    pub fn renumber(&mut self, cx: &mut Context, reserved: Generation) {
        let Some(first) = self.reverts.first_reused.take() else {
            return;
        };

        let series = Series::of(&first);
        let last_unchanged = first.sequence - 1;
        let events = self.cache.take(&series.span(first.sequence, SEQUENCE_MAX));
        let renumbering = Renumbering {
            first,
            to: reserved,
        };

        // Carry over how long ago each event was published. A new member needs that to skip the
        // events from before its first start.
        let ages = self
            .sequencer
            .ages(series)
            .map(|ages| ages.covering(first.sequence, SEQUENCE_MAX, cx.now));
        for (upto, age) in ages.unwrap_or_default() {
            let event = Series::new(series.origin, reserved).event(upto - last_unchanged);
            self.sequencer
                .note_age(&event, Duration::from_millis(age), cx.now);
        }

        // Withdraw the old numbers, so that they are neither retried nor broadcast any more.
        let count = self.sequencer.head(series).saturating_sub(last_unchanged);
        self.sequencer.rewind(series, last_unchanged);
        self.pending_acks.rewind(series.generation, last_unchanged);
        self.broadcasts
            .remove(|event| renumbering.apply(event).is_some());

        // Remember the mapping, because the caller may still refer to events by their old numbers.
        if self.reverts.renumberings.len() >= RENUMBERINGS_MAX {
            self.reverts.renumberings.remove(0);
        }
        self.reverts.renumberings.push(renumbering);
        // A member skips the events that are older than its first start. The revert has set this
        // node's clock back too, so that start seems more recent than it was, and the node would
        // skip events that it must deliver. Without a first start, it skips none by age.
        self.first_starts.local = None;
        self.first_starts.local_by_wall_clock = None;
        cx.emit(Event::Reverted(renumbering));

        // Publish the cached events under their new numbers.
        self.on_publish(cx, &events);
        // Withdrawn events that have left the cache were not published just now, but the new
        // series' head must include them. Peers fetch them from the store or report them as lost.
        let renumbered = Series::new(series.origin, reserved);
        if self.sequencer.head(renumbered) < count {
            situation::note("uncached-events-are-renumbered");
            self.restore_head(cx, &renumbered.event(count));
        }
        situation::note_if("events-are-renumbered", || !events.is_empty());

        // Publishing has queued broadcasts, which state no age, so a member that joined after the
        // events would take them for new. Drop those broadcasts. `end_collection` then announces
        // the last event, and peers get the events with their ages from a fetch or a retry.
        self.broadcasts
            .remove(|event| Series::of(event) == renumbered);
        self.end_collection(cx);
    }
}
