//! Events that clients send: told to all members, and, where that is promised, until all have them.
//!
//! An event is pushed like news of members, but from a byte budget of its own, so that neither
//! starves the other. Whoever hears one first tells it on; a copy says nothing more. One too large
//! for a datagram is announced, pulled from who announced it, and only then announced on: so the
//! bytes flow along the same links, and nobody is asked by all.

mod acks;
mod anti_entropy;
mod book;
mod fetch;
mod keep;
mod owing;
mod pulls;
mod receive;
mod restore;
mod retry;
mod telling;

use std::net::SocketAddr;
use std::sync::Arc;

use super::common::{SyncTrigger, TokenBucket};
use super::config::Config;
use super::context::{Context, Life, Timer};
use super::outbox::ExchangeId;
use super::stats::{EventCount, Queue};
use crate::member::{Delivery, EventRef, NameHash, NodeName, UserEvent};
use crate::sorted::SortedMap;
use crate::time::Instant;
use crate::wire::{self, EventHead, Events, HEADER_BYTES, List, Message, ToldEvent, ToldWhat};
use acks::Collection;
use book::{EventBook, Life as OriginLife};
use keep::EventKeep;
use owing::EventOwing;
use pulls::{EventPulls, Lack};
use telling::{EventTelling, Telling};

// For the test of the table in `limits`.
#[cfg(test)]
pub use {
    acks::COLLECTIONS_MAX, book::LIVES_MAX, keep::KEPT_MAX, pulls::WANTED_MAX,
    receive::ANNOUNCED_MAX, retry::QUESTIONS_MAX, telling::OWN_MAX, telling::PASSED_ON_MAX,
};

/// Upper bound of a message's bytes without its events.
const EVENTS_FIXED_BYTES: usize = HEADER_BYTES + 40;
/// Datagrams with events that are told at a time.
const DATAGRAMS_PER_PUSH: usize = 16;
/// Events in one datagram.
const EVENTS_PER_DATAGRAM: usize = 64;
/// Told straight by the origin, to one member: not to be told on.
const HOP_LAST: u8 = u8::MAX;
/// How many times the delay of a link an event sent at most once waits for those before it.
const HOLD_LINKS: u32 = 25;
/// Events given to others on demand, in bytes per second and at once.
const SERVE_RATE: u32 = 8 << 20;

/// How far an event of this node has come.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeliveryState {
    /// Alive members, this one included, that have it.
    pub delivered: Vec<NodeName>,
    /// Members that are owed it: alive ones that have not acknowledged it yet, and dead ones.
    pub owed: Vec<NodeName>,
}

/// Events of this node that have not been told to anybody yet, and whether others lag behind.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct EventBacklog {
    /// How many.
    pub events: usize,
    /// Their payloads, in bytes.
    pub bytes: usize,
    /// Whether alive members lack so many events that no further ones can be kept for them.
    pub lagging: bool,
}

/// What a node knows of user events.
#[derive(Clone, Debug)]
pub struct UserEvents {
    book: EventBook,
    keep: EventKeep,
    telling: EventTelling,
    owing: EventOwing,
    pulls: EventPulls,
    /// Who is known to have the newest events of others that are being collected.
    collections: SortedMap<OriginLife, Collection>,
    /// Origins that have asked to be told up to where this node has their events: up to where they
    /// asked, and whether they were told something since.
    questions: SortedMap<OriginLife, (u64, bool)>,
    /// Announced events that have not come yet: who announced them, by how many links, and whether
    /// it is collected who has them.
    announced: SortedMap<EventRef, (NameHash, u8, bool)>,
    budget: TokenBucket,
    serve_budget: TokenBucket,
    told_at: Instant,
    /// From when on members may be asked directly again.
    ask_at: Instant,
    /// The state of the table, and of the own events, for which it was looked who is owed some.
    reviewed: Option<(u64, u64)>,
    /// Counts what may make somebody be owed something.
    owing_revision: u64,
    /// How many have acknowledged what is being collected.
    collected: usize,
    repair: SyncTrigger,
    /// With whom heads are being compared, and until when an answer is waited for.
    comparing: Option<(NameHash, Instant)>,
    /// The table and the heads of which the sum is known.
    sum: Option<(u64, u64, u64)>,
    /// The message being answered said up to where its sender has events.
    echo: bool,
    /// Where the heads begin that a first table came with.
    first_heads: Option<(ExchangeId, Vec<EventHead>)>,
    /// Whether this node has a past: then old events are not for it to pass over.
    begun: bool,
}

impl UserEvents {
    /// No event was heard of.
    pub fn new(config: &Config, now: Instant) -> Self {
        UserEvents {
            book: EventBook::new(config.event_link * HOLD_LINKS),
            keep: EventKeep::new(config.event_retention),
            telling: EventTelling::default(),
            owing: EventOwing::default(),
            pulls: EventPulls::default(),
            collections: SortedMap::new(),
            questions: SortedMap::new(),
            announced: SortedMap::new(),
            budget: TokenBucket::new(config.event_rate, config.event_burst, now),
            serve_budget: TokenBucket::new(SERVE_RATE, SERVE_RATE, now),
            told_at: Instant::ORIGIN,
            ask_at: Instant::ORIGIN,
            reviewed: None,
            owing_revision: 0,
            collected: 0,
            repair: SyncTrigger::new(config.mismatch_timeout),
            comparing: None,
            sum: None,
            echo: false,
            first_heads: None,
            begun: false,
        }
    }

    /// Whether nothing is waited for.
    fn is_idle(&self) -> bool {
        self.telling.len() == 0
            && !self.book.is_waiting()
            && self.collections.is_empty()
            && self.owing.collecting.is_none()
            && self.owing.asking() == 0
            && self.pulls.is_empty()
            && self.comparing.is_none()
    }

    /// Whether there is nothing to be tidied, as where nobody sends events.
    fn is_tidy(&self) -> bool {
        self.keep.holds_nothing()
            && self.owing.newest().is_none()
            && self.announced.is_empty()
            && self.book.gaps().next().is_none()
    }

    /// Clients sent events through this node.
    pub fn on_publish(&mut self, cx: &mut Context, events: &[Arc<UserEvent>]) {
        for event in events {
            if event.origin.hash() == cx.local.hash {
                self.publish(cx, event);
            }
        }
        self.settle_if_owing(cx);
    }

    fn publish(&mut self, cx: &mut Context, event: &Arc<UserEvent>) {
        let head = EventHead::at(&event.event_ref());
        self.begun = true;
        self.book.begin_at(&head, cx.now);
        let large = !self.fits_datagram(cx, event);
        if event.delivery == Delivery::AtLeastOnce {
            self.owing.sent(event.generation, event.sequence);
            self.owing_revision += 1;
        }
        if large || event.delivery == Delivery::AtLeastOnce {
            self.keep.owe(event, cx.now);
            self.trim_kept_events(cx);
        }
        cx.stats.events.add(EventCount::Published, 1);
        let told = ToldEvent {
            hop: 1,
            collects: false,
            what: self.what_is_told(cx, event),
        };
        let due = cx.now + cx.config.push_delay;
        let telling = Telling::new(told, None, self.event_rounds(cx, event, large), due);
        if !self.telling.push(telling) {
            cx.count_dropped(Queue::EventOwn);
        }
    }

    /// In how many rounds an event is told: what is not acknowledged is told again to hosts that
    /// stalled.
    fn event_rounds(&self, cx: &Context, event: &UserEvent, large: bool) -> usize {
        match event.delivery {
            Delivery::AtLeastOnce if !large => 1,
            _ => cx.push_rounds().len(),
        }
    }

    fn what_is_told(&self, cx: &Context, event: &Arc<UserEvent>) -> ToldWhat {
        if self.fits_datagram(cx, event) {
            ToldWhat::Whole(Arc::clone(event))
        } else {
            ToldWhat::Announced(event.event_ref())
        }
    }

    /// Room for events in one datagram.
    fn events_room(&self, cx: &Context) -> usize {
        cx.datagram_budget().saturating_sub(EVENTS_FIXED_BYTES)
    }

    fn fits_datagram(&self, cx: &Context, event: &UserEvent) -> bool {
        // Hop, mark and form take three bytes.
        wire::event_bytes(event) + 3 <= self.events_room(cx)
    }

    fn keep_event(&mut self, cx: &mut Context, event: &Arc<UserEvent>) {
        self.keep.keep(event, cx.now);
        self.trim_kept_events(cx);
    }

    fn trim_kept_events(&mut self, cx: &mut Context) {
        let dropped = self.keep.trim(cx.now);
        cx.stats.events.add(EventCount::Expired, dropped as u64);
    }

    /// Sets the timer of events to the earliest instant at which something is due.
    pub fn arm_events(&self, cx: &mut Context) {
        let next = self.next_event_due(cx);
        match next {
            Some(at) if cx.timers.deadline(Timer::Events) != Some(at) => {
                cx.timers.set(Timer::Events, cx.now, at.since(cx.now));
            }
            Some(_) => {}
            None => cx.timers.cancel(Timer::Events),
        }
    }

    fn next_event_due(&self, cx: &Context) -> Option<Instant> {
        if self.is_idle() {
            return None;
        }
        let telling = self.telling.next_due().map(|due| {
            let window = self.told_at + cx.config.push_window;
            due.max(window).max(cx.now + self.budget.wait(cx.now))
        });
        let dues = [
            telling.filter(|_| cx.life != Life::Joining),
            self.book.next_release(),
            self.next_collection_due(),
            self.next_ask_due(cx),
            self.next_pull_due(cx),
            self.comparing.map(|(_, until)| until),
        ];
        dues.into_iter().flatten().min()
    }

    /// Something about events is due.
    pub fn on_events_due(&mut self, cx: &mut Context) {
        let released = self.book.release_due(cx.now);
        self.hand_out(cx, released);
        if cx.life != Life::Joining {
            self.tell_events(cx);
        }
        self.send_sets(cx);
        self.ask_the_owed(cx);
        self.end_comparing(cx);
        self.start_event_pulls(cx);
    }

    /// Tells what is due, as far as the byte budget goes.
    fn tell_events(&mut self, cx: &mut Context) {
        let until = cx.now + cx.config.push_window / 2;
        let due = self.telling.next_due();
        if due.is_none_or(|due| due > cx.now) {
            return;
        }
        let window = self.told_at + cx.config.push_window;
        if cx.now < window {
            return;
        }
        self.told_at = cx.now;
        for _ in 0..DATAGRAMS_PER_PUSH {
            if !self.budget.wait(cx.now).is_zero() {
                return;
            }
            let room = self.events_room(cx);
            let batch = self.telling.take(until, room, EVENTS_PER_DATAGRAM);
            if batch.is_empty() {
                return;
            }
            self.tell_batch(cx, batch);
        }
    }

    fn tell_batch(&mut self, cx: &mut Context, mut batch: Vec<Telling>) {
        let nobody = cx.life != Life::Ready || cx.table.active().is_empty();
        self.collect_from(cx, &mut batch, nobody);
        let number = batch.first().map_or(0, |telling| telling.round);
        let rounds = cx.push_rounds();
        let (Some(&round), false) = (rounds.get(number).or(rounds.last()), nobody) else {
            return;
        };
        let told: Vec<ToldEvent> = batch.iter().map(|telling| telling.told.clone()).collect();
        let count = told.len() as u64;
        let message = Message::Events(Events {
            sender: cx.sender(),
            asked: List::default(),
            told: told.into(),
        });
        for peer in cx.push_peers(round) {
            let knows = |telling: &Telling| {
                let origin = telling.told.what.event_ref().origin;
                telling.heard_from == Some(peer) || origin == peer
            };
            if batch.iter().all(knows) {
                continue;
            }
            if let Some(to) = cx.address_of(peer) {
                cx.stats.events.add(EventCount::Told, count);
                self.send_events(cx, to, &message);
            }
        }
        let gap = cx.config.push_gap;
        self.telling.told(batch, cx.now, gap);
    }

    /// Sends a message about events, out of their budget.
    fn send_events(&mut self, cx: &mut Context, to: SocketAddr, message: &Message) {
        let bytes = cx.send_measured(to, message);
        self.budget.take(cx.now, bytes);
    }

    /// Whether the budget of events allows something to be sent now.
    fn may_send_events(&self, cx: &Context) -> bool {
        self.budget.wait(cx.now).is_zero()
    }

    /// When the budget of events allows something to be sent.
    fn events_budget_at(&self, cx: &Context) -> Instant {
        cx.now + self.budget.wait(cx.now)
    }

    /// Once per period: forgets what is too old, and who is forgotten.
    pub fn tidy_events(&mut self, cx: &mut Context) {
        let (book, table) = (&mut self.book, &cx.table);
        book.sweep(cx.now, |member| table.get(member).is_some());
        if self.is_tidy() {
            return;
        }
        self.trim_kept_events(cx);
        let (own, current) = (cx.local.hash, cx.local.generation);
        let over: Vec<_> = self
            .owing
            .lives()
            .filter(|&life| life != current && self.keep.first_of((own, life)).is_none())
            .collect();
        for life in over {
            self.owing.drop_life(life);
        }
        self.announced.retain(|event, _| {
            let lack = Lack::of(event);
            self.pulls.wanted(&lack).is_some()
        });
        self.want_gaps(cx);
        self.settle_events(cx);
    }

    /// What is missing before something that came too early is lacked until it comes or is lost.
    fn want_gaps(&mut self, cx: &Context) {
        for ((origin, generation), upto) in self.book.gaps() {
            let lack = Lack {
                origin,
                generation,
                single: None,
            };
            let pulls = &mut self.pulls;
            if pulls.wanted(&lack).is_none() {
                pulls.want(lack, upto, origin, cx.now);
                pulls.note_evidence(&lack);
            }
        }
    }

    /// A member is not remembered any more.
    pub fn forget_events_of(&mut self, cx: &Context, member: NameHash) {
        self.book.retire(member, self.events_end(cx));
        self.keep.drop_origin(member);
        self.pulls.drop_origin(member);
        self.owing.drop_member(member);
        self.collections.retain(|life, _| life.0 != member);
        self.questions.retain(|life, _| life.0 != member);
    }

    /// The local events that have not been sent yet, and whether receivers lag behind.
    pub fn event_backlog(&self) -> EventBacklog {
        let (events, bytes) = self.telling.backlog();
        let lagging = self.keep.is_full();
        EventBacklog {
            events,
            bytes,
            lagging,
        }
    }

    /// The number of events waiting to be pushed.
    pub fn queued_count(&self) -> usize {
        self.telling.len()
    }

    /// The number of events retained for other members.
    pub fn retained_count(&self) -> usize {
        self.keep.len()
    }

    /// The number of events waiting for earlier ones.
    pub fn held_count(&self) -> usize {
        self.book.held()
    }

    /// The number of members being asked directly for an ack.
    pub fn retrying_count(&self) -> usize {
        self.owing.asking()
    }

    /// The number of gaps waiting to be fetched.
    pub fn gap_count(&self) -> usize {
        self.pulls.len()
    }

    /// Records that the node has joined: from now on it is owed every event.
    pub fn on_ready(&mut self) {
        self.begun = true;
    }

    /// Drops all transfers in progress. Received events stay known.
    pub fn reset(&mut self, cx: &Context) {
        self.telling.drop_passed_on();
        self.pulls = EventPulls::default();
        self.collections.clear();
        self.questions.clear();
        self.announced.clear();
        self.repair = SyncTrigger::new(cx.config.mismatch_timeout);
        self.comparing = None;
        self.first_heads = None;
        self.begun = true;
    }
}
