//! Answers peers' fetches from the cache or, for older events, from the attached store.
//!
//! A *series* is the events that one member, their *origin*, sent in one generation. A node's *head*
//! in a series is the last sequence number that it has delivered or skipped. A series' *link*
//! names the last event of the previous one.
//!
//! A reply consists of optional frames of ages and links, then frames of events. The last frame
//! states for each requested series the first retained event at or after the requested one, and the
//! head. A series without such a statement means "busy, try again".

use std::sync::Arc;

use crate::member::{Delivery, EventRange, EventRef, UserEvent};
use crate::protocol::context::Context;
use crate::protocol::events::UserEvents;
use crate::protocol::events::receive::accept_sender;
use crate::protocol::events::series::Series;
use crate::protocol::interface::effects::{Notification, StreamId};
use crate::protocol::stats::Queue;
use crate::wire;
use crate::wire::{EVENTS_PER_MESSAGE_MAX, EventPull, EventSpan, EventValues, Message};

/// Maximum events and bytes per reply.
const REPLY_EVENTS_MAX: usize = 4096;
const REPLY_BYTES_MAX: usize = 1 << 20;
/// Maximum bytes of events per frame.
const FRAME_BYTES_MAX: usize = 160 * 1024;
/// Maximum concurrent reads from the store.
const READS_MAX: usize = 4;

impl UserEvents {
    /// Handles a peer's fetch.
    pub fn on_event_pull(&mut self, cx: &mut Context, stream: StreamId, request: &EventPull) {
        if !accept_sender(cx, &request.sender) {
            return cx.answer(stream, &[]);
        }

        // Only a node with a store has a write window, and can read what has left the cache.
        let ranges: Vec<_> = if self.write_window.is_some() {
            let spans = request.wanted.iter();
            spans.filter_map(|span| self.uncached(cx, span)).collect()
        } else {
            Vec::new()
        };

        let store_busy = !ranges.is_empty() && self.reads.len() >= READS_MAX;
        // `serve_budget` limits the bytes served per second. An empty reply states no range, and so means "busy".
        if store_busy || !self.serve_budget.wait(cx.now).is_zero() {
            cx.drop_for_limit(Queue::EventPull);
            let busy = reply_frames(cx, Vec::new(), Vec::new(), Vec::new());
            cx.answer(stream, &busy);
        } else if ranges.is_empty() {
            self.reply(cx, stream, request, &[]);
        } else {
            self.reads.insert(stream, request.clone());
            cx.notify(Notification::ReadEvents { stream, ranges });
        }
    }

    /// The range to read from the store, if the start of `span` has left the cache.
    fn uncached(&self, cx: &Context, span: &EventSpan) -> Option<EventRange> {
        let series = Series::of_span(span);
        let sequences = span.first..=span.last.min(self.sequencer.head(series));
        let cached = self.cache.get(&series.event(span.first)).is_some();
        if cached || sequences.is_empty() || span.delivery != Delivery::AtLeastOnce {
            return None;
        }
        Some(EventRange::new(
            self.origin_name(cx, span.origin)?,
            span.generation,
            sequences,
        ))
    }

    /// Completes a fetch with the `events` read from the store, which are `None` if the read failed.
    pub fn on_events_read(
        &mut self,
        cx: &mut Context,
        stream: StreamId,
        events: Option<&[Arc<UserEvent>]>,
    ) {
        match (self.reads.remove(&stream), events) {
            (Some(request), Some(events)) => {
                cx.current_sender = Some(request.sender.member);
                self.reply(cx, stream, &request, events);
            }
            // Closing without a reply makes the fetch fail. A reply would deny events that the store may have.
            (Some(_), None) => cx.answer(stream, &[]),
            (None, _) => {}
        }
    }

    /// Sends the requested events that are cached or among the `stored` ones, up to the limits of a reply.
    fn reply(
        &mut self,
        cx: &mut Context,
        stream: StreamId,
        request: &EventPull,
        stored: &[Arc<UserEvent>],
    ) {
        let mut links = Vec::new();
        let mut events = Vec::new();
        let mut retained = Vec::new();
        let mut bytes = 0;
        for span in request.wanted.iter() {
            let available = self.available(span, stored);
            if span.delivery == Delivery::AtLeastOnce {
                let series = Series::of_span(span);
                let head = self.sequencer.head(series);
                // If nothing is available, the stated range starts after the requested events or is empty.
                let first = available
                    .first()
                    .map_or(head.min(span.last) + 1, |event| event.sequence);
                retained.push(series.span(first, head));

                // The first event of a series always travels with its link.
                if span.first == 1
                    && let Some(link) = self.sequencer.link(series)
                {
                    links.push(Series::of(&link).span(link.sequence, link.sequence));
                }
            }

            for event in available {
                if events.len() >= REPLY_EVENTS_MAX || bytes >= REPLY_BYTES_MAX {
                    break;
                }
                bytes += wire::event_bytes(event);
                events.push(Arc::clone(event));
            }
        }

        self.serve_budget.take(cx.now, bytes);
        let mut messages = Vec::from_iter(self.ages_message(cx, request));
        messages.extend(reply_frames(cx, links, events, retained));
        cx.answer(stream, &messages);
    }

    /// The ages of the requested at-least-once events, if there are any.
    fn ages_message(&self, cx: &Context, request: &EventPull) -> Option<Message> {
        let member = request.sender.member;
        let mut spans = request.wanted.to_vec();
        spans.retain(|span| span.delivery == Delivery::AtLeastOnce);
        if spans.is_empty() {
            return None;
        }

        let first_events = spans
            .iter()
            .map(|span| Series::of_span(span).event(span.first));
        let mut ages = self.ages_for(cx, member, &spans);
        // If this node's host was reverted to a snapshot, it may have used sequence numbers twice; see `revert`. The
        // samples, hashes of its own events, let the peer detect that. They are chosen by the first requested events,
        // and the empty iterator says that no payload comes in this frame. `renumbered` names a requested series from
        // which this node has already withdrawn such events.
        ages.samples = self.samples_for(cx, first_events, std::iter::empty());
        ages.renumbered = spans
            .iter()
            .map(Series::of_span)
            .find(|&series| self.reverts.has_renumbered(series))
            .map(|series| series.generation);
        Some(Message::EventAges(ages))
    }

    /// The events of `span` from the cache or from `stored`, whichever starts earlier. The peer fetches the rest next.
    fn available<'a>(
        &'a self,
        span: &EventSpan,
        stored: &'a [Arc<UserEvent>],
    ) -> Vec<&'a Arc<UserEvent>> {
        let series = Series::of_span(span);
        if span.delivery == Delivery::AtMostOnce {
            let event = EventRef {
                delivery: span.delivery,
                ..series.event(span.first)
            };
            return self.cache.get(&event).into_iter().collect();
        }

        let wanted = series.event(span.first)..=series.event(span.last);
        let stored = stored
            .iter()
            .filter(|event| wanted.contains(&event.event_ref()));
        let cached = self.cache.span(span).take(REPLY_EVENTS_MAX);
        std::cmp::min_by_key(
            cached.collect(),
            stored.collect(),
            |events: &Vec<&Arc<UserEvent>>| events.first().map_or(u64::MAX, |event| event.sequence),
        )
    }
}

/// Splits a reply into frames: the `links`, then the `events`, with `retained` in the last frame.
fn reply_frames(
    cx: &Context,
    links: Vec<EventSpan>,
    events: Vec<Arc<UserEvent>>,
    retained: Vec<EventSpan>,
) -> Vec<Message> {
    let frame = |events: Vec<_>, kept: Vec<_>, last| {
        Message::EventValues(EventValues {
            sender: cx.sender(),
            events: events.into(),
            kept: kept.into(),
            last,
        })
    };

    let mut frames = Vec::new();
    if !links.is_empty() {
        frames.push(frame(Vec::new(), links, false));
    }

    let mut batch = Vec::new();
    let mut bytes = 0;
    for event in events {
        let size = wire::event_bytes(&event);
        if bytes + size > FRAME_BYTES_MAX || batch.len() >= EVENTS_PER_MESSAGE_MAX {
            frames.push(frame(std::mem::take(&mut batch), Vec::new(), false));
            bytes = 0;
        }
        bytes += size;
        batch.push(event);
    }
    frames.push(frame(batch, retained, true));
    frames
}
