//! Events from one run of a node to the next: what it knew, and what a later one is given back.

use std::sync::Arc;

use super::UserEvents;
use crate::member::{Delivery, EventRef, UserEvent};
use crate::protocol::context::Context;
use crate::protocol::input::EventMark;
use crate::time::Instant;
use crate::wire::EventHead;

impl UserEvents {
    /// What an earlier run knew.
    pub fn on_restore_events(
        &mut self,
        cx: &mut Context,
        events: &[Arc<UserEvent>],
        marks: &[EventMark],
    ) {
        self.begun = true;
        let end = self.events_end(cx);
        for mark in marks {
            let book = &mut self.book;
            book.begin_at(&EventHead::at(&mark.upto), cx.now);
            book.know_until(mark.upto.origin, end);
        }
        for event in events {
            if event.delivery == Delivery::AtMostOnce {
                continue;
            }
            let reference = event.event_ref();
            self.book.begin_at(&EventHead::at(&reference), cx.now);
            if reference.origin == cx.local.hash {
                let owing = &mut self.owing;
                owing.restore(event.generation, event.sequence);
                self.owing_revision += 1;
            }
            self.keep_event(cx, event);
        }
    }

    /// When nobody can tell of an event any more that has been sent by now: what a node has kept
    /// for the usual time it can be given back at its next start.
    pub(super) fn events_end(&self, cx: &Context) -> Instant {
        cx.now + 2 * cx.config.event_retention
    }

    /// The high-water mark of every known event sequence, to be restored in a later run.
    pub fn event_marks(&self) -> impl Iterator<Item = EventMark> {
        let book = &self.book;
        let heads = book.stored_heads().chain(book.fleeting_heads());
        heads.map(|head| EventMark {
            upto: EventRef {
                origin: head.origin,
                generation: head.generation,
                delivery: head.delivery,
                sequence: head.upto,
            },
        })
    }
}
