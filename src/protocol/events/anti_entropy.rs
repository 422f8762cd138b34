//! Finding events that this node lacks, and getting them from whoever keeps them, also when their
//! origin is gone.
//!
//! A sum over the heads of all events that are sent at least once rides on ping and ack while any
//! are kept. Where it differs though both sides were quiet, the two compare their heads, and each
//! pulls what the other has more.

use std::collections::BTreeMap;
use std::time::Duration;

use super::pulls::Lack;
use super::{EVENTS_FIXED_BYTES, UserEvents};
use crate::member::{Delivery, EventRef, NameHash};
use crate::protocol::common::Comparison;
use crate::protocol::context::{Context, Exchange, Life, RequestSource};
use crate::protocol::outbox::ExchangeId;
use crate::protocol::stats::{EventCount, Queue, Rejection};
use crate::wire::{self, EVENT_HEADS_MAX, EventHead, EventHeads, Extension, Gossip, Message};

/// How long an answer to a comparison is waited for.
const COMPARE_TIMEOUT: Duration = Duration::from_secs(1);

impl UserEvents {
    /// Up to where this node has events, for a message with `room`; none while nobody keeps any.
    pub fn load_events(&mut self, cx: &Context, room: &mut usize) -> Option<Extension> {
        let echo = std::mem::take(&mut self.echo);
        if self.keep.is_empty() && !echo {
            return None;
        }
        let extension = Extension::events(self.event_sum(cx), self.events_are_quiet(cx));
        let bytes = extension.encoded_bytes();
        if bytes > *room {
            return None;
        }
        *room -= bytes;
        Some(extension)
    }

    /// The sum of the heads of all members that are listed: with equal tables it is equal for equal
    /// heads.
    fn event_sum(&mut self, cx: &Context) -> u64 {
        let (table, heads) = (cx.table.fingerprint(), self.book.revision());
        if let Some((_, _, sum)) = self
            .sum
            .filter(|&(of_table, of_heads, _)| (of_table, of_heads) == (table, heads))
        {
            return sum;
        }
        let sum = self.book.sum(|origin| self.is_listed(cx, origin));
        self.sum = Some((table, heads, sum));
        sum
    }

    fn is_listed(&self, cx: &Context, member: NameHash) -> bool {
        cx.table.get(member).is_some_and(|entry| entry.listed)
    }

    fn events_are_quiet(&self, cx: &Context) -> bool {
        // Who waits for events knows why its heads differ.
        self.pulls.is_empty() && cx.now.since(self.book.changed_at()) >= cx.config.quiet
    }

    /// A ping has come that is about to be answered: the answer says what the question said.
    pub fn note_event_sum(&mut self, gossip: &Gossip) {
        self.echo = gossip.extensions.iter().any(|it| it.as_events().is_some());
    }

    /// An ack has come: compares up to where the two have events.
    pub fn compare_events(&mut self, cx: &mut Context, member: NameHash, gossip: &Gossip) {
        let told = gossip.extensions.iter().find_map(Extension::as_events);
        let Some((sum, quiet)) = told else { return };
        if gossip.fingerprint.0 != cx.table.fingerprint() {
            return;
        }
        let comparison = if sum == self.event_sum(cx) {
            Comparison::Equal
        } else if quiet && self.events_are_quiet(cx) {
            Comparison::Missed
        } else {
            Comparison::Unsettled
        };
        if self.repair.compared(cx.now, comparison) {
            self.send_heads(cx, member);
        }
    }

    /// Asks `member` up to where it has events.
    fn send_heads(&mut self, cx: &mut Context, member: NameHash) {
        let Some(to) = cx.address_of(member) else {
            return self.repair.ended(cx.now, 0);
        };
        cx.stats.events.add(EventCount::Compared, 1);
        let heads = self.listed_heads(cx);
        let bytes: usize = heads.iter().map(wire::event_head_bytes).sum();
        let message = Message::EventHeads(EventHeads {
            sender: cx.sender(),
            heads: heads.into(),
            asks: true,
        });
        self.comparing = Some((member, cx.now + COMPARE_TIMEOUT));
        if bytes <= self.events_room(cx) {
            return self.send_events(cx, to, &message);
        }
        let exchange = cx.new_exchange_id();
        let purpose = Exchange::EventHeads { member };
        cx.open_exchange(exchange, purpose, to, &[message], COMPARE_TIMEOUT);
    }

    fn listed_heads(&self, cx: &Context) -> Vec<EventHead> {
        let heads = self.book.heads();
        let listed = heads.filter(|head| self.is_listed(cx, head.origin));
        listed.take(EVENT_HEADS_MAX).collect()
    }

    /// Nothing has been answered for too long.
    pub(super) fn end_comparing(&mut self, cx: &Context) {
        if self.comparing.is_some_and(|(_, until)| until <= cx.now) {
            self.comparing = None;
            self.repair.ended(cx.now, 0);
        }
    }

    /// Somebody tells up to where it has events: what it has more is pulled, and where this node
    /// has more, the answer says so.
    pub fn on_event_heads(&mut self, cx: &mut Context, asked: RequestSource, heads: &EventHeads) {
        if !self.hears_events_of(cx, &heads.sender) {
            if let RequestSource::Stream(stream) = asked {
                cx.answer(stream, &[]);
            }
            return;
        }
        let member = heads.sender.member;
        if !heads.asks {
            return self.on_heads_answer(cx, member, heads);
        }
        self.want_heads(cx, member, &heads.heads);
        let theirs: BTreeMap<_, u64> = heads
            .heads
            .iter()
            .map(|head| ((head.origin, head.generation), head.upto))
            .collect();
        let ahead = |head: &EventHead| {
            let known = theirs.get(&(head.origin, head.generation));
            known.is_none_or(|&upto| upto < head.upto)
        };
        let mut mine = self.listed_heads(cx);
        mine.retain(ahead);
        match asked {
            RequestSource::Stream(stream) => {
                let answer = self.heads_answer(cx, mine);
                cx.answer(stream, &[answer]);
            }
            RequestSource::Datagram { from, bytes } => {
                // As many as the asker may be sent; the rest shows when sums are next compared.
                let mut room = cx.reply_budget(&heads.sender, from, bytes);
                room = room.saturating_sub(EVENTS_FIXED_BYTES);
                mine.retain(|head| {
                    let bytes = wire::event_head_bytes(head);
                    let fits = bytes <= room;
                    room = room.saturating_sub(bytes);
                    fits
                });
                let answer = self.heads_answer(cx, mine);
                self.send_events(cx, from, &answer);
            }
        }
        self.start_event_pulls(cx);
    }

    fn heads_answer(&self, cx: &Context, heads: Vec<EventHead>) -> Message {
        Message::EventHeads(EventHeads {
            sender: cx.sender(),
            heads: heads.into(),
            asks: false,
        })
    }

    fn on_heads_answer(&mut self, cx: &mut Context, member: NameHash, heads: &EventHeads) {
        if self.comparing.is_none_or(|(asked, _)| asked != member) {
            return cx.reject(Rejection::Unsolicited);
        }
        self.comparing = None;
        let wanted = self.want_heads(cx, member, &heads.heads);
        self.repair.ended(cx.now, wanted);
        self.start_event_pulls(cx);
    }

    /// The answer to a comparison over a stream.
    pub fn on_heads_reply(&mut self, cx: &mut Context, exchange: ExchangeId, heads: &EventHeads) {
        cx.close_exchange(exchange);
        if self.hears_events_of(cx, &heads.sender) {
            self.on_heads_answer(cx, heads.sender.member, heads);
        }
    }

    /// `member` has events up to these heads; how many of them are beyond what is here.
    fn want_heads(&mut self, cx: &mut Context, member: NameHash, heads: &[EventHead]) -> usize {
        let mut wanted = 0;
        for head in heads {
            let life = (head.origin, head.generation);
            let event = EventRef {
                origin: head.origin,
                generation: head.generation,
                delivery: head.delivery,
                sequence: head.upto,
            };
            let possible = head.delivery == Delivery::AtLeastOnce
                && self.may_be_of(cx, head.origin, head.generation)
                && !self.is_own(cx, &event);
            let lacks = self.book.upto(life) < head.upto;
            if possible && lacks && !self.book.is_too_old(life) {
                let (lack, now) = (Lack::of(&event), cx.now);
                if self.pulls.want(lack, head.upto, member, now) {
                    wanted += 1;
                } else {
                    cx.count_dropped(Queue::EventPulls);
                }
            }
        }
        wanted
    }

    /// What goes before the table that a joiner is told: up to where there were events before it.
    pub fn heads_for_joiner(&self, cx: &Context) -> Vec<Message> {
        let book = &self.book;
        let heads: Vec<EventHead> = book.heads().chain(book.fleeting_heads()).collect();
        let parts = heads.chunks(EVENT_HEADS_MAX);
        parts
            .map(|part| self.heads_answer(cx, part.to_vec()))
            .collect()
    }

    /// The same, as it is told to this node.
    pub fn on_join_heads(&mut self, exchange: ExchangeId, heads: &EventHeads) {
        let held = self.first_heads.take();
        let mut held = held
            .filter(|it| it.0 == exchange)
            .unwrap_or((exchange, Vec::new()));
        let room = (4 * EVENT_HEADS_MAX).saturating_sub(held.1.len());
        held.1.extend(heads.heads.iter().take(room));
        self.first_heads = Some(held);
    }

    /// A table has come in full. What was sent before it is not for a node without a past; to one
    /// that has one it is what it lacks.
    pub fn begin_events(&mut self, cx: &mut Context, exchange: ExchangeId, member: NameHash) {
        let told = self.first_heads.take();
        let heads = told.filter(|it| it.0 == exchange).map(|it| it.1);
        let heads = heads.unwrap_or_default();
        if self.begun || cx.life != Life::Joining {
            self.want_heads(cx, member, &heads);
            return;
        }
        self.begun = true;
        for head in heads {
            if self.may_be_of(cx, head.origin, head.generation) && head.upto < u64::MAX / 2 {
                self.book.begin_at(&head, cx.now);
            }
        }
    }
}
