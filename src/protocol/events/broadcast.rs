//! Publishes events and spreads them by gossip over UDP.
//!
//! Events have their own byte budget, so they and membership updates cannot starve each other. A
//! node forwards an event the first time it sees it. An event too large for a datagram is announced,
//! fetched from the announcer and only then announced onwards, which spreads the load of serving it.
//!
//! A *series* is the events that one member, their *origin*, sent in one generation. Its first event
//! travels with its *link*, the last event of the previous series, so that receivers keep the two in order.
//!
//! An *announcement* names an event without its payload. A *push* sends the queued events to a few peers, and may be
//! repeated in later *rounds*. A *retry* goes from the origin directly to a member that has not acknowledged.

pub(super) mod queue;

use std::net::SocketAddr;
use std::sync::Arc;

use self::queue::{Broadcast, SINGLE_ROUND};
use super::series::Series;
use super::{HOP_FIRST, HOP_LAST, UserEvents, datagram_room};
use crate::member::{Delivery, NameHash, UserEvent};
use crate::protocol::context::{Context, RunState};
use crate::protocol::stats::{EventCount, Queue};
use crate::time::Instant;
use crate::util::situation;
use crate::wire;
use crate::wire::{
    EventContent, EventSpan, Events, Extension, Fingerprint, Gossip, GossipedEvent, List, Message,
    News,
};

/// Maximum batches per push. It bounds the work of one call, and the rest follow in the next push.
const DATAGRAMS_PER_PUSH: usize = 16;
/// Maximum events per datagram.
const EVENTS_PER_DATAGRAM: usize = 64;
/// Bytes around an event in a datagram.
const ENVELOPE_BYTES: usize = 3;
/// Upper bound of an encoded link.
const LINK_BYTES: usize = 32;
/// The bytes that a batch leaves free for the samples that `send_own_events` adds: an upper bound of `EventAges` with
/// three samples and no series.
pub const AGES_FIXED_BYTES: usize = 128;

/// Whether `event` fits into a datagram, together with its link if it may have one.
pub fn fits_datagram(cx: &Context, event: &UserEvent) -> bool {
    let link = if starts_series(event) { LINK_BYTES } else { 0 };
    wire::event_bytes(event) + ENVELOPE_BYTES + link <= datagram_room(cx)
}

fn starts_series(event: &UserEvent) -> bool {
    event.delivery == Delivery::AtLeastOnce && event.sequence == 1
}

impl UserEvents {
    /// Publishes local events that the caller has stored. After a revert of the host to a snapshot, they may need
    /// new numbers.
    pub fn on_publish(&mut self, cx: &mut Context, events: &[Arc<UserEvent>]) {
        for event in events {
            if event.origin.hash() == cx.local.hash {
                self.publish(cx, &self.reverts.renumber(event));
            }
        }
        self.settle_if_needed(cx);
    }

    fn publish(&mut self, cx: &mut Context, event: &Arc<UserEvent>) {
        situation::note_if("lone-returner-publishes", || {
            self.is_alone && cx.run_state == RunState::Joining
        });
        self.has_joined = true;
        // The node has this event already, so it must neither wait for it nor deliver a copy.
        self.start_after(cx, &event.event_ref());

        let needs_acks = event.delivery == Delivery::AtLeastOnce;
        if needs_acks {
            self.pending_acks.sent(event.generation, event.sequence);
            self.acks_revision += 1;
        }
        // The cache serves fetches. Peers fetch an at-least-once event that they have missed, and any event that was
        // only announced.
        if needs_acks || !fits_datagram(cx, event) {
            self.cache.insert_local(event, cx.now);
            self.trim_cache(cx);
        }

        cx.stats.events.add(EventCount::Published, 1);
        let broadcast = self.broadcast_of(cx, event, HOP_FIRST, None);
        let is_queued = self.broadcasts.push(broadcast);
        if !is_queued {
            cx.count_dropped(Queue::EventOwn);
        }
    }

    /// Prepares `event` for the broadcast queue. `source` is the peer that it came from, or `None` for a local event.
    pub(super) fn broadcast_of(
        &self,
        cx: &Context,
        event: &Arc<UserEvent>,
        hop: u8,
        source: Option<NameHash>,
    ) -> Broadcast {
        let fits = fits_datagram(cx, event);
        let (what, link) = if fits {
            let link = self.link_before(event);
            (EventContent::Whole(Arc::clone(event)), link)
        } else {
            (EventContent::Announced(event.event_ref()), None)
        };

        // Direct retries cover small at-least-once events. The others are repeated instead.
        let rounds = match event.delivery {
            Delivery::AtLeastOnce if fits => SINGLE_ROUND,
            _ => cx.push_rounds().len(),
        };

        let item = GossipedEvent {
            hop,
            collects: false,
            what,
        };
        Broadcast::new(item, source, rounds, cx.now + cx.config.push_delay).with_link(link)
    }

    /// The link that must precede `event` in a datagram. It is an ordinary announcement.
    pub(super) fn link_before(&self, event: &UserEvent) -> Option<GossipedEvent> {
        if !starts_series(event) {
            return None;
        }
        let link = self.sequencer.link(Series::of(&event.event_ref()))?;
        Some(GossipedEvent {
            hop: HOP_LAST,
            collects: false,
            what: EventContent::Announced(link),
        })
    }

    /// Whether broadcasts must wait because this node is still joining.
    ///
    /// A node that has found its cluster out of reach stops waiting. Its broadcasts then go to nobody, and retries
    /// deliver the events later. That is deliberate: a member should skip events from before its first start, and
    /// a retry states an event's age. A broadcast does not, so one that had waited for long would look new.
    pub(super) fn defers_broadcasts(&self, cx: &Context) -> bool {
        cx.run_state == RunState::Joining && !self.is_alone
    }

    pub(super) fn next_broadcast_due(&self, cx: &Context) -> Option<Instant> {
        if self.defers_broadcasts(cx) {
            return None;
        }
        let due = self.broadcasts.next_due()?;
        let window_end = self.last_broadcast_at + cx.config.push_window;
        Some(due.max(window_end).max(self.budget_ready_at(cx)))
    }

    /// Sends the broadcasts that are due, as far as the byte budget allows.
    pub(super) fn send_broadcasts(&mut self, cx: &mut Context) {
        if self.broadcasts.next_due().is_none_or(|due| due > cx.now) {
            return;
        }
        if cx.now < self.last_broadcast_at + cx.config.push_window {
            return;
        }

        self.last_broadcast_at = cx.now;
        // Broadcasts that are almost due go along now, instead of waiting a whole window for the next push.
        let until = cx.now + cx.config.push_window / 2;
        for _ in 0..DATAGRAMS_PER_PUSH {
            if !self.may_send(cx) {
                return;
            }
            let room = datagram_room(cx).saturating_sub(AGES_FIXED_BYTES);
            let batch = self.broadcasts.take(until, room, EVENTS_PER_DATAGRAM);
            if batch.is_empty() {
                return;
            }
            self.send_batch(cx, batch);
        }
    }

    fn send_batch(&mut self, cx: &mut Context, mut batch: Vec<Broadcast>) {
        let has_no_peers = cx.run_state != RunState::Ready || cx.table.active().is_empty();
        // The acks of a local event are *collected*: members merge them on the way back to the origin.
        let is_collecting = self.start_collection(cx, &mut batch);
        if has_no_peers {
            // Nothing is sent, so no acks will come. Ending the collection of acks at once leaves the events to
            // direct retries.
            if is_collecting {
                self.end_collection(cx);
            }
            return;
        }

        // All broadcasts of a batch are in the same round. The schedule may have become shorter since they were
        // queued, in which case its last round serves.
        let round_index = batch.first().map_or(0, |broadcast| broadcast.round);
        let rounds = cx.push_rounds();
        let Some(&round) = rounds.get(round_index).or(rounds.last()) else {
            return;
        };

        let items: Vec<GossipedEvent> = batch.iter().flat_map(Broadcast::items).cloned().collect();
        let count = batch.len() as u64;
        let events = Events {
            sender: cx.sender(),
            asked: List::default(),
            items: items.into(),
        };
        let has_own = batch.iter().any(|broadcast| broadcast.own);
        let has_own_at_least_once = batch.iter().any(|broadcast| {
            broadcast.own && broadcast.item.what.event_ref().delivery == Delivery::AtLeastOnce
        });

        for peer in cx.push_peers(round, has_own) {
            let peer_has = |broadcast: &Broadcast| {
                let origin = broadcast.item.what.event_ref().origin;
                broadcast.source == Some(peer) || origin == peer
            };
            if batch.iter().all(peer_has) {
                continue;
            }
            if let Some(to) = cx.address_of(peer) {
                cx.stats.events.add(EventCount::Told, count);
                // An origin adds *samples*, which are hashes of its recent events. They let a receiver notice that
                // the origin was reverted to a snapshot and is reusing sequence numbers.
                if has_own_at_least_once {
                    self.send_own_events(cx, peer, to, events.clone(), &[]);
                } else {
                    self.send_datagram(cx, to, &Message::Events(events.clone()));
                }
            }
        }

        let pause = cx.config.push_gap;
        self.broadcasts.requeue(batch, cx.now, pause);
    }

    /// Sends this origin's `events` to `member`, with the ages of the events in `spans` and with
    /// [samples](super::revert::Sample), the hashes by which a receiver notices reused sequence numbers. If the
    /// samples do not fit, either the only one is left out, or the events are reduced to announcements.
    pub(super) fn send_own_events(
        &mut self,
        cx: &mut Context,
        member: NameHash,
        to: SocketAddr,
        mut events: Events,
        spans: &[EventSpan],
    ) {
        // The choice of samples depends on the events that the message names, as items or as requests for an ack, and
        // on which of them it carries whole.
        let items = events.items.iter().map(|item| item.what.event_ref());
        let asked = events
            .asked
            .iter()
            .map(|head| Series::of_head(head).event(head.upto));
        let mentioned = items.chain(asked);
        let with_payload = events.items.iter().filter_map(|item| match &item.what {
            EventContent::Whole(event) => Some(event.event_ref()),
            EventContent::Announced(_) => None,
        });

        let mut ages = self.ages_for(cx, member, spans);
        ages.samples = self.samples_for(cx, mentioned.clone(), with_payload);
        let mut message = Message::AgedEvents((ages.clone(), events.clone()));
        if !cx.fits_datagram(&message) {
            // A single sample can be left out: the first unacknowledged event serves as its own
            // sample, because a receiver compares whole events with its cached ones.
            if ages.samples.len() <= 1 {
                return self.send_datagram(cx, to, &Message::Events(events));
            }

            ages.samples = self.samples_for(cx, mentioned, std::iter::empty());
            let announce = |item: &GossipedEvent| GossipedEvent {
                what: EventContent::Announced(item.what.event_ref()),
                ..*item
            };
            events.items = Vec::from_iter(events.items.iter().map(announce)).into();
            message = Message::AgedEvents((ages, events));
        }

        self.send_datagram(cx, to, &message);
    }

    /// Sends a datagram and charges it to the event budget.
    pub(super) fn send_datagram(&mut self, cx: &mut Context, to: SocketAddr, message: &Message) {
        let bytes = cx.send_measured(to, message);
        self.budget.take(cx.now, bytes);
    }

    /// Pushes `extension` to `member`, without gossip.
    pub(super) fn send_extension(
        &mut self,
        cx: &mut Context,
        member: NameHash,
        extension: Extension,
    ) {
        let gossip = Gossip {
            fingerprint: Fingerprint(cx.table.fingerprint()),
            extensions: vec![extension].into(),
            ..Gossip::default()
        };
        let message = Message::News(News {
            sender: cx.sender(),
            gossip,
        });
        if let Some(to) = cx.address_of(member) {
            self.send_datagram(cx, to, &message);
        }
    }

    /// Whether the budget allows sending now.
    pub(super) fn may_send(&self, cx: &Context) -> bool {
        self.budget.wait(cx.now).is_zero()
    }

    /// The earliest time at which the budget allows sending.
    pub(super) fn budget_ready_at(&self, cx: &Context) -> Instant {
        cx.now + self.budget.wait(cx.now)
    }
}
