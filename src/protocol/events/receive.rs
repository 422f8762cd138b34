//! Validates, delivers and forwards received events.
//!
//! A *series* is the events that one member, their *origin*, sent in one generation. A node's *head*
//! in a series is the last sequence number that it has delivered or skipped. The first event
//! of a series travels with its *link*, the last event of the previous series. An *announcement* names an
//! event without carrying it. A *collection* gathers [acknowledgements](super::origin::acks) along an event's paths.

use std::sync::Arc;

use super::broadcast::fits_datagram;
use super::broadcast::queue::{Broadcast, SINGLE_ROUND};
use super::series::write_window::WriteWindow;
use super::series::{Offered, SEQUENCE_MAX, Series};
use super::{HOP_LAST, UserEvents, has_ended, is_absent, is_superseded};
use crate::member::{Delivery, EventRef, NameHash, UserEvent};
use crate::protocol::context::{Context, RunState};
use crate::protocol::interface::effects::Event;
use crate::protocol::stats::{EventCount, Queue, Rejection};
use crate::util::situation;
use crate::wire::{EventAges, EventContent, Events, GossipedEvent, Sender};

/// Maximum announced events waiting to be forwarded.
pub const ANNOUNCED_MAX: usize = 256;
/// How long to wait for reordered datagrams before fetching, in hop latencies (`event_link`).
const FETCH_DELAY_HOPS: u32 = 50;

/// The path by which an event reached this node.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    sender: NameHash,
    hop: u8,
    /// Whether the origin collects acknowledgements along this path.
    collects: bool,
}

/// Accepts event messages only from the current generation of an active member, and only while
/// this node is in the cluster. Counts a rejection otherwise.
pub fn accept_sender(cx: &mut Context, sender: &Sender) -> bool {
    let accepted = cx.is_current(sender)
        && cx.table.is_active(sender.member)
        && matches!(cx.run_state, RunState::Ready | RunState::Leaving);
    if accepted {
        cx.observe_sender(sender);
    } else {
        cx.reject(Rejection::Event);
    }
    accepted
}

/// Whether the origin of `series` is in the table, not as an expired tombstone, and has reached that
/// generation.
pub fn is_plausible(cx: &Context, series: Series) -> bool {
    let entry = cx.table.get(series.origin);
    entry.is_some_and(|entry| entry.listed && series.generation <= entry.record.claim.generation)
}

/// Whether a peer may retain events of `series`. If the origin is dead, has left or is unknown, the table may lack its
/// last generations. Any generation then passes that, as a Unix time, is not too far in the future.
pub fn may_exist(cx: &Context, series: Series) -> bool {
    is_plausible(cx, series)
        || (is_absent(cx, series.origin) && !cx.wall.is_ahead(cx.now, series.generation))
}

/// Whether `series` is the one that this node is publishing, rather than one of its earlier runs or another member's.
pub fn is_local(cx: &Context, series: Series) -> bool {
    series == Series::new(cx.local.hash, cx.local.generation)
}

impl UserEvents {
    /// Handles a datagram of events, with `ages` if it comes from their origin.
    pub fn on_events(&mut self, cx: &mut Context, events: &Events, ages: Option<&EventAges>) {
        if !self.is_in_order_from_dead_origin(cx, events) && !accept_sender(cx, &events.sender) {
            return;
        }

        // A *reverted* origin runs from a snapshot of its memory, and reuses sequence numbers; see `revert`.
        let reverted = self.find_reverted(cx, events, ages);
        // A reverted origin's retry, which asks for acks, gets no answer. This node has the events that the origin
        // sent under those numbers before the revert, and the origin would take their ack for that of its new events.
        if reverted.is_some() && !events.asked.is_empty() {
            return;
        }
        // The ages come before the events, so that a new member skips those from before its first start.
        if let Some(ages) = ages {
            self.apply_ages(cx, events.sender.member, ages);
        }

        // Handle the acknowledgement requests before the events. They may reveal an earlier series
        // that must be delivered first.
        self.on_ack_requests(cx, events);
        for item in events.items.iter() {
            let event = item.what.event_ref();
            // The at-least-once events of a reverted origin may reuse numbers, so they are left out.
            if reverted != Some(Series::of(&event)) || event.delivery == Delivery::AtMostOnce {
                self.on_event(cx, events.sender.member, item);
            }
        }

        // This node withholds its acks until the origin has confirmed the events that it reports as lost.
        if !events.asked.is_empty() {
            self.send_gap_report(cx, events.sender.member);
            self.answer_ack_requests(cx);
        }
    }

    /// Whether a dead member has sent only its own next events, whole and without asking for acks. An agent behind
    /// NAT can send but cannot be reached, so it stays dead. It can still publish, as long as nothing has to be
    /// fetched from it or sent to it.
    fn is_in_order_from_dead_origin(&self, cx: &Context, events: &Events) -> bool {
        let sender = &events.sender;
        let is_dead =
            !cx.table.is_active(sender.member) && cx.table.dead().contains(&sender.member);
        if !is_dead || !cx.is_current(sender) || cx.run_state != RunState::Ready {
            return false;
        }

        let series = Series::new(sender.member, sender.generation);
        let mut head = self.sequencer.head(series);
        for item in events.items.iter() {
            let event = item.what.event_ref();
            let is_in_order = event.delivery == Delivery::AtMostOnce || event.sequence <= head + 1;
            if !is_in_order
                || Series::of(&event) != series
                || !matches!(item.what, EventContent::Whole(_))
            {
                return false;
            }
            if event.delivery == Delivery::AtLeastOnce {
                head = head.max(event.sequence);
            }
        }
        events.asked.is_empty()
    }

    fn on_event(&mut self, cx: &mut Context, sender: NameHash, item: &GossipedEvent) {
        let event = item.what.event_ref();
        if !is_plausible(cx, Series::of(&event)) || event.sequence == 0 {
            return cx.reject(Rejection::Event);
        }
        // Gossip has brought one of this node's own events back.
        if is_local(cx, Series::of(&event)) {
            return cx.stats.events.add(EventCount::Duplicate, 1);
        }

        let route = Route {
            sender,
            hop: item.hop,
            collects: item.collects,
        };
        match &item.what {
            EventContent::Whole(whole) => {
                let is_new = self.accept(cx, whole, sender);
                self.forward(cx, &event, is_new.then_some(whole), route);
            }
            // There is nothing to fetch, but the announcement may start a new collection.
            EventContent::Announced(_) if self.has(&event) => self.forward(cx, &event, None, route),
            EventContent::Announced(_) => self.on_announcement(cx, &event, route),
        }
    }

    /// Whether `event` was delivered, skipped or buffered.
    pub(super) fn has(&self, event: &EventRef) -> bool {
        match event.delivery {
            Delivery::AtLeastOnce => self.sequencer.has(event),
            Delivery::AtMostOnce => self.at_most_once.has(event),
        }
    }

    /// Schedules the fetch of an announced event, and remembers the route for forwarding it.
    fn on_announcement(&mut self, cx: &mut Context, event: &EventRef, route: Route) {
        let delay = cx.config.event_link;
        // No route is needed if nothing will be fetched, or if the event is not to be forwarded (`HOP_LAST`).
        if !self.want(cx, event, route.sender, delay) || route.hop == HOP_LAST {
            return;
        }
        if self.announced.len() < ANNOUNCED_MAX {
            self.announced.get_or_insert_with(*event, || route);
        } else {
            cx.count_dropped(Queue::EventAnnounced);
        }
    }

    /// Forwards a fetched event if it was announced to this node.
    pub(super) fn forward_announced(&mut self, cx: &mut Context, event: &Arc<UserEvent>) {
        let reference = event.event_ref();
        if let Some(route) = self.announced.remove(&reference) {
            self.forward(cx, &reference, Some(event), route);
        }
    }

    /// Forwards `event` if it or its collection is new to this node. `new` is the whole event, if this
    /// node has not seen it before.
    fn forward(
        &mut self,
        cx: &mut Context,
        event: &EventRef,
        new: Option<&Arc<UserEvent>>,
        route: Route,
    ) {
        let Route {
            sender,
            hop,
            collects,
        } = route;
        let is_new_collection = collects && self.join_collection(cx, event, sender, hop);
        let is_anything_new = is_new_collection || new.is_some();
        // The next hop count must stay below `HOP_LAST`, which marks an event that is not to be forwarded.
        if !is_anything_new || hop >= HOP_LAST - 1 {
            return;
        }

        let hop = hop + 1;
        let mut broadcast = match new {
            Some(whole) => self.broadcast_of(cx, whole, hop, Some(sender)),
            // Most members have the event already, so only the collection is forwarded.
            None => {
                let item = GossipedEvent {
                    hop,
                    collects,
                    what: EventContent::Announced(*event),
                };
                let due = cx.now + cx.config.push_delay;
                Broadcast::new(item, Some(sender), SINGLE_ROUND, due)
            }
        };
        broadcast.item.collects = collects;

        if !self.broadcasts.push(broadcast) {
            cx.count_dropped(Queue::EventForwarding);
        }
    }

    /// Delivers or buffers `event`. Returns whether it was new.
    pub(super) fn accept(
        &mut self,
        cx: &mut Context,
        event: &Arc<UserEvent>,
        sender: NameHash,
    ) -> bool {
        // A node that has taken an event must not skip to its seed's heads in a later join, as a new member does.
        self.has_joined = true;
        let reference = event.event_ref();
        let is_at_least_once = event.delivery == Delivery::AtLeastOnce;

        let offered = self.offer(cx, event, &reference);
        match &offered {
            // The event was buffered, because earlier ones are missing.
            Offered::New(ready) if ready.is_empty() => {
                self.on_undelivered(cx, &reference, sender, EventCount::Held);
            }
            // A delivery stops the timeouts after which this origin's missing events would be given up.
            Offered::New(_) if is_at_least_once => self.gaps.note_progress(Series::of(&reference)),
            Offered::New(_) => {}
            Offered::Duplicate => cx.stats.events.add(EventCount::Duplicate, 1),
            Offered::Late => self.on_undelivered(cx, &reference, sender, EventCount::Late),
            Offered::Refused => self.on_undelivered(cx, &reference, sender, EventCount::Beyond),
            Offered::Obsolete => self.on_undelivered(cx, &reference, sender, EventCount::Old),
        }

        let Offered::New(ready) = offered else {
            return false;
        };
        if is_at_least_once {
            // This keeps the event on offer to peers even after its origin has gone from the table.
            self.retain_origin(cx, &event.origin);
        } else if !fits_datagram(cx, event) {
            // This node will only announce the event, so its peers must be able to fetch it.
            self.cache.insert(event, cx.now);
        }
        self.deliver(cx, ready);
        true
    }

    /// Counts an event that cannot be delivered now for this `reason`, and fetches what is missing.
    fn on_undelivered(
        &mut self,
        cx: &mut Context,
        event: &EventRef,
        sender: NameHash,
        reason: EventCount,
    ) {
        cx.stats.events.add(reason, 1);
        if event.delivery == Delivery::AtMostOnce {
            return;
        }

        // A later series has already started, so this one is given up. That can be done now,
        // because a first event arrives with its link, which has revealed any earlier missing series.
        if reason == EventCount::Late && event.sequence == 1 {
            self.skip_overtaken(cx, Series::of(event), 1);
        }

        // The event or its predecessors are still missing. They are fetched unless they arrive soon.
        self.want(cx, event, sender, cx.config.event_link * FETCH_DELAY_HOPS);
    }

    /// Passes `event` to the buffer that orders its kind of delivery, unless it must be refused.
    fn offer(&mut self, cx: &Context, event: &Arc<UserEvent>, reference: &EventRef) -> Offered {
        let series = Series::of(reference);
        if event.sequence > SEQUENCE_MAX {
            Offered::Refused
        } else if event.delivery == Delivery::AtMostOnce {
            self.at_most_once
                .offer(event, is_superseded(cx, series), cx.now)
        } else if self.sequencer.has(reference) {
            Offered::Duplicate
        } else if self.is_obsolete(cx, series) {
            Offered::Obsolete
        } else if self.is_overtaken(cx, series) {
            // A later series of the origin has started, so this event can no longer be delivered in order.
            self.sequencer.note_late(reference);
            Offered::Late
        } else if self.write_window.as_ref().is_some_and(WriteWindow::is_full) {
            // Too many delivered events have yet to be written to disk. This one is fetched later.
            situation::note("write-window-is-full");
            Offered::Refused
        } else {
            self.sequencer.offer(event, cx.now)
        }
    }

    /// Whether `series` has ended and is too old to be tracked.
    pub(super) fn is_obsolete(&self, cx: &Context, series: Series) -> bool {
        has_ended(cx, series) && self.sequencer.is_obsolete(series)
    }

    /// Emits events to the caller and caches them for peers.
    pub(super) fn deliver(&mut self, cx: &mut Context, events: Vec<Arc<UserEvent>>) {
        for event in events {
            cx.stats.events.add(EventCount::Delivered, 1);
            if event.delivery == Delivery::AtLeastOnce {
                self.stalls.note_progress(event.origin.hash());
                self.cache.insert(&event, cx.now);
                self.trim_cache(cx);
                if let Some(window) = &mut self.write_window {
                    window.insert(&event);
                }
            }
            cx.emit(Event::User(event));
        }
    }
}
