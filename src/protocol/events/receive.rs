//! Events that come: whether they are believed, which come out, and which are told on.

use std::sync::Arc;

use super::book::Taken;
use super::pulls::Lack;
use super::telling::Telling;
use super::{HOP_LAST, UserEvents};
use crate::member::{Delivery, EventRef, NameHash, UserEvent};
use crate::protocol::context::{Context, Life};
use crate::protocol::outbox::Event;
use crate::protocol::stats::{EventCount, Queue, Rejection};
use crate::wire::{Events, Sender, ToldEvent, ToldWhat};

/// Announced events that are remembered until they have come.
pub const ANNOUNCED_MAX: usize = 256;
/// How many times the delay of a link a gap is waited for before others are asked to fill it.
const GAP_LINKS: u32 = 50;

impl UserEvents {
    /// Whether a message about events comes from a member in its present life, to one that takes
    /// part: nothing else is believed.
    pub(super) fn hears_events_of(&self, cx: &mut Context, sender: &Sender) -> bool {
        let known = cx
            .target(sender.member)
            .is_some_and(|target| target.generation == sender.generation)
            && cx.table.is_active(sender.member);
        let takes_part = matches!(cx.life, Life::Ready | Life::Leaving);
        if known && takes_part {
            cx.observe_sender(sender);
            return true;
        }
        cx.reject(Rejection::Event);
        false
    }

    /// Events have come in a datagram.
    pub fn on_events(&mut self, cx: &mut Context, events: &Events) {
        if !self.hears_events_of(cx, &events.sender) {
            return;
        }
        for told in events.told.iter() {
            self.hear_event(cx, events.sender.member, told);
        }
        self.hear_questions(cx, events);
    }

    /// Whether an event can be one of `origin`: it is a member, and has begun that life.
    pub(super) fn may_be_of(
        &self,
        cx: &Context,
        origin: NameHash,
        generation: crate::member::Generation,
    ) -> bool {
        let entry = cx.table.get(origin);
        entry.is_some_and(|entry| entry.listed && generation <= entry.record.standing.generation)
    }

    /// Whether this node sent it itself, as far as it remembers.
    pub(super) fn is_own(&self, cx: &Context, event: &EventRef) -> bool {
        event.origin == cx.local.hash
            && (event.generation == cx.local.generation || self.owing.knows(event.generation))
    }

    fn hear_event(&mut self, cx: &mut Context, sender: NameHash, told: &ToldEvent) {
        let event = told.what.event_ref();
        if !self.may_be_of(cx, event.origin, event.generation) || event.sequence == 0 {
            return cx.reject(Rejection::Event);
        }
        if self.is_own(cx, &event) {
            return cx.stats.events.add(EventCount::Duplicate, 1);
        }
        let how = (sender, told.hop, told.collects);
        match &told.what {
            ToldWhat::Whole(whole) => {
                let fresh = self.take_event(cx, whole, sender);
                self.follow_event(cx, &event, fresh.then_some(whole), how);
            }
            ToldWhat::Announced(_) if self.book.has(&event) => {
                self.follow_event(cx, &event, None, how);
            }
            ToldWhat::Announced(_) => self.note_announced(cx, &event, how),
        }
    }

    /// Somebody has an event that it does not send by itself.
    fn note_announced(&mut self, cx: &mut Context, event: &EventRef, how: (NameHash, u8, bool)) {
        let due = cx.now + cx.config.event_link;
        let pulls = &mut self.pulls;
        let noted = pulls.want(Lack::of(event), event.sequence, how.0, due);
        if !noted {
            cx.count_dropped(Queue::EventPulls);
        } else if self.announced.len() < ANNOUNCED_MAX {
            self.announced.get_or_insert_with(*event, || how);
        } else {
            cx.count_dropped(Queue::EventAnnounced);
        }
    }

    /// An announced event has come at last.
    pub(super) fn follow_announced(&mut self, cx: &mut Context, event: &Arc<UserEvent>) {
        let reference = event.event_ref();
        if let Some(how) = self.announced.remove(&reference) {
            self.follow_event(cx, &reference, Some(event), how);
        }
    }

    /// An event that is here was told by a member, so many links away from its origin: it is told
    /// on where it is `fresh`, and it is said who has it where that is collected.
    fn follow_event(
        &mut self,
        cx: &mut Context,
        event: &EventRef,
        fresh: Option<&Arc<UserEvent>>,
        (sender, hop, collects): (NameHash, u8, bool),
    ) {
        let joined = collects && self.join_collection(cx, event, sender, hop);
        if !(joined || fresh.is_some()) || hop >= HOP_LAST - 1 {
            return;
        }
        let (what, rounds) = match fresh {
            Some(whole) => {
                let large = !self.fits_datagram(cx, whole);
                (
                    self.what_is_told(cx, whole),
                    self.event_rounds(cx, whole, large),
                )
            }
            // Most have it: only the question goes on.
            None => (ToldWhat::Announced(*event), 1),
        };
        let told = ToldEvent {
            hop: hop + 1,
            collects,
            what,
        };
        let due = cx.now + cx.config.push_delay;
        let telling = Telling::new(told, Some(sender), rounds, due);
        if !self.telling.push(telling) {
            cx.count_dropped(Queue::EventToldOn);
        }
    }

    /// An event has come; whether it is the first copy. What comes out goes to the outbox.
    pub(super) fn take_event(
        &mut self,
        cx: &mut Context,
        event: &Arc<UserEvent>,
        sender: NameHash,
    ) -> bool {
        let durable = event.delivery == Delivery::AtLeastOnce;
        self.begun = true;
        let taken = self.book.take(event, cx.now);
        let count = match &taken {
            Taken::New(ready) if ready.is_empty() => Some(EventCount::Held),
            Taken::New(_) => None,
            Taken::Duplicate => Some(EventCount::Duplicate),
            Taken::Late => Some(EventCount::Late),
            Taken::Beyond => Some(EventCount::Beyond),
            Taken::Old => Some(EventCount::Old),
        };
        let gap = matches!(count, Some(EventCount::Held | EventCount::Beyond));
        if gap && durable {
            self.lack_before(cx, &event.event_ref(), sender);
        }
        if let Some(count) = count {
            cx.stats.events.add(count, 1);
        }
        let Taken::New(ready) = taken else {
            return false;
        };
        if !durable && !self.fits_datagram(cx, event) {
            self.keep_event(cx, event);
        }
        self.hand_out(cx, ready);
        true
    }

    /// Others between the last event that came out and this one have not come: after a while they
    /// are asked for.
    fn lack_before(&mut self, cx: &mut Context, event: &EventRef, sender: NameHash) {
        let due = cx.now + cx.config.event_link * GAP_LINKS;
        let lack = Lack::of(event);
        if !self.pulls.want(lack, event.sequence, sender, due) {
            cx.count_dropped(Queue::EventPulls);
        }
        if self.book.has_gap((lack.origin, lack.generation)) {
            self.pulls.note_evidence(&lack);
        }
    }

    /// These events come out, in order.
    pub(super) fn hand_out(&mut self, cx: &mut Context, ready: Vec<Arc<UserEvent>>) {
        for event in ready {
            cx.stats.events.add(EventCount::Delivered, 1);
            if event.delivery == Delivery::AtLeastOnce {
                self.keep_event(cx, &event);
            }
            cx.emit(Event::User(event));
        }
    }
}
