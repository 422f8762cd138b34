//! Asking members directly for what they have not acknowledged, and answering such questions.
//!
//! The origin of events collects who has the last of them; when that is over, it asks whom it has
//! not heard of, again and again, until all alive members have acknowledged.

use std::sync::Arc;
use std::time::Duration;

use super::owing::{Collecting, Owed};
use super::pulls::Lack;
use super::telling::Telling;
use super::{DeliveryState, HOP_LAST, UserEvents};
use crate::member::{Delivery, EventRef, Generation, NameHash, NodeName, Status};
use crate::protocol::context::{Context, Life};
use crate::protocol::stats::{EventCount, Queue, Rejection};
use crate::sorted::SortedMap;
use crate::time::Instant;
use crate::wire::{self, EventHead, EventSpan, Events, List, Message, ToldEvent, ToldWhat};

/// Members that are asked directly at a time, and how long after the last ones: 2,000 a second.
const ASKED_AT_ONCE: usize = 10;
const ASK_PAUSE: Duration = Duration::from_millis(5);
/// Questions of origins that wait for events to become durable here.
pub const QUESTIONS_MAX: usize = 1024;
/// Events that come with a question, at most.
const TOLD_WITH_QUESTION_MAX: u64 = 32;

impl UserEvents {
    /// From the own events of a batch that is about to be told, the last is collected, if none is.
    pub(super) fn collect_from(&mut self, cx: &Context, batch: &mut [Telling], nobody: bool) {
        let newest = self.owing.newest();
        if self.owing.collecting.is_some() || !self.owing.is_ahead() {
            return;
        }
        let of_newest = |telling: &&mut Telling| {
            let event = telling.told.what.event_ref();
            let newest = newest.is_some_and(|it| it.0 == event.generation);
            telling.own && event.delivery == Delivery::AtLeastOnce && newest
        };
        let Some(last) = batch.iter_mut().rfind(of_newest) else {
            return;
        };
        let event = last.told.what.event_ref();
        last.told.collects = true;
        let links = cx.config.event_link * self.event_depth(cx);
        self.collected = 0;
        self.owing.collecting = Some(Collecting {
            generation: event.generation,
            upto: event.sequence,
            until: cx.now + links + cx.config.event_patience,
        });
        if nobody {
            self.end_collection(cx);
        }
    }

    /// The collection is over, be it complete or not: who lacks something is asked; and what was
    /// sent since is collected next.
    pub(super) fn end_collection(&mut self, cx: &Context) {
        self.owing.end_collection();
        self.owing_revision += 1;
        if !self.owing.is_ahead() || self.telling.has_own_durable() {
            return;
        }
        if let Some((generation, sequence)) = self.owing.newest() {
            let event = EventRef {
                origin: cx.local.hash,
                generation,
                delivery: Delivery::AtLeastOnce,
                sequence,
            };
            let told = ToldEvent {
                hop: 1,
                collects: false,
                what: ToldWhat::Announced(event),
            };
            let due = cx.now + cx.config.event_link;
            self.telling.push(Telling::new(told, None, 1, due));
        }
    }

    pub(super) fn end_if_collected(&mut self, cx: &Context) {
        let Some(collecting) = self.owing.collecting else {
            return;
        };
        if self.collected >= cx.table.active().len()
            && self.acked_by(cx, collecting.generation, |_| true) >= collecting.upto
        {
            self.end_collection(cx);
        }
    }

    /// Up to where all alive members that are `awaited` have the events of a life of this node.
    fn acked_by(
        &self,
        cx: &Context,
        generation: Generation,
        awaited: impl Fn(NameHash) -> bool,
    ) -> u64 {
        let members = cx.table.active().iter().copied();
        let awaited = members.filter(|&member| awaited(member));
        let lives = awaited.filter_map(|member| cx.target(member));
        let lives = lives.map(|it| (it.member, it.generation));
        self.owing.acked_by_all(generation, lives)
    }

    /// Events that all have may be dropped before others.
    pub(super) fn settle_events(&mut self, cx: &Context) {
        let owing = &self.owing;
        let awaited = |member| !owing.is_given_up(member);
        let upto = |life| (life, self.acked_by(cx, life, awaited));
        let settled: Vec<_> = owing.lives().map(upto).collect();
        for (generation, upto) in settled {
            self.keep.settle((cx.local.hash, generation), upto);
        }
    }

    /// The same at once, where so much is owed that further events may have to wait.
    pub(super) fn settle_if_owing(&mut self, cx: &Context) {
        if self.keep.is_owing() {
            self.settle_events(cx);
        }
    }

    /// Looks who is owed something, if that may have changed.
    pub fn review_owed(&mut self, cx: &Context) {
        let state = (cx.table.revision(), self.owing_revision);
        if cx.life != Life::Ready || self.reviewed == Some(state) {
            return;
        }
        self.reviewed = Some(state);
        if self.owing.newest().is_none() {
            return;
        }
        let members: Vec<NameHash> = cx.table.active().to_vec();
        for member in members {
            let Some(target) = cx.target(member) else {
                continue;
            };
            let owed = self.owing.owed(member, target.generation).next();
            if owed.is_some() {
                self.owing.ask(member, cx.now);
            }
        }
    }

    pub(super) fn next_ask_due(&self, cx: &Context) -> Option<Instant> {
        let due = self.owing.next_due()?;
        let allowed = self.ask_at.max(self.events_budget_at(cx));
        Some(due.max(allowed))
    }

    /// Asks members directly that have not acknowledged.
    pub(super) fn ask_the_owed(&mut self, cx: &mut Context) {
        if cx.now < self.ask_at || !self.may_send_events(cx) {
            return;
        }
        let pause = cx.config.event_patience;
        let due = self.owing.take_due(cx.now, ASKED_AT_ONCE, pause);
        if !due.is_empty() {
            self.ask_at = cx.now + ASK_PAUSE;
        }
        for member in due {
            let target = cx.target(member).filter(|_| cx.table.is_active(member));
            let to = cx.address_of(member);
            let owed: Vec<Owed> = target
                .map(|it| self.owing.owed(member, it.generation).collect())
                .unwrap_or_default();
            match to {
                Some(to) if !owed.is_empty() && cx.life == Life::Ready => {
                    cx.stats.events.add(EventCount::Asked, 1);
                    let message = self.direct_question(cx, &owed);
                    self.send_events(cx, to, &message);
                }
                _ => self.owing.stop_asking(member),
            }
        }
    }

    /// What is owed, with the question whether it is there; where it is much, only the question:
    /// who lacks it then pulls it.
    fn direct_question(&self, cx: &Context, owed: &[Owed]) -> Message {
        let mut room = self.events_room(cx);
        let (mut asked, mut told) = (Vec::new(), Vec::new());
        for it in owed.iter().rev().take(List::<EventHead, 4>::MAX) {
            let head = EventHead {
                origin: cx.local.hash,
                generation: it.generation,
                delivery: Delivery::AtLeastOnce,
                upto: it.upto,
            };
            room = room.saturating_sub(wire::event_head_bytes(&head));
            asked.push(head);
        }
        for it in owed.iter().rev() {
            let events = self.whole_events(cx, it);
            let bytes: usize = events.iter().map(wire::told_event_bytes).sum();
            if bytes <= room {
                room -= bytes;
                told.extend(events);
            }
        }
        Message::Events(Events {
            sender: cx.sender(),
            asked: asked.into(),
            told: told.into(),
        })
    }

    /// The events that a member likely lacks, as far as they can be few.
    fn whole_events(&self, cx: &Context, owed: &Owed) -> Vec<ToldEvent> {
        let first = owed.acked.max(owed.before) + 1;
        let count = (owed.upto + 1).saturating_sub(first);
        if count == 0 || count > TOLD_WITH_QUESTION_MAX {
            return Vec::new();
        }
        let span = EventSpan {
            origin: cx.local.hash,
            generation: owed.generation,
            delivery: Delivery::AtLeastOnce,
            first,
            last: owed.upto,
        };
        let whole = self.keep.span(&span).map(|event| ToldEvent {
            hop: HOP_LAST,
            collects: false,
            what: ToldWhat::Whole(Arc::clone(event)),
        });
        whole.collect()
    }

    /// An origin asks up to where this node has its events.
    pub(super) fn hear_questions(&mut self, cx: &mut Context, events: &Events) {
        let sender = &events.sender;
        for head in events.asked.iter() {
            let life = (head.origin, head.generation);
            let own = head.origin == sender.member && head.generation <= sender.generation;
            if !own || head.delivery != Delivery::AtLeastOnce || head.origin == cx.local.hash {
                cx.reject(Rejection::Event);
                continue;
            }
            if self.questions.len() >= QUESTIONS_MAX {
                self.questions.pop_first();
                cx.count_dropped(Queue::EventQuestions);
            }
            self.questions.insert(life, (head.upto, false));
            if self.book.upto(life) < head.upto && !self.book.is_too_old(life) {
                let lack = Lack {
                    origin: life.0,
                    generation: life.1,
                    single: None,
                };
                let due = cx.now + cx.config.event_link;
                self.pulls.want(lack, head.upto, sender.member, due);
            }
        }
        if !events.asked.is_empty() {
            self.answer_questions(cx);
        }
    }

    /// Answers those that asked, once all that has come out is durable; those that asked for more
    /// than is here are answered again when it has come.
    pub(super) fn answer_questions(&mut self, cx: &mut Context) {
        if cx.life != Life::Ready {
            return;
        }
        let mut answers: SortedMap<NameHash, Vec<EventHead>> = SortedMap::new();
        let book = &self.book;
        self.questions.retain(|&life, (asked, answered)| {
            let mut upto = book.stored_upto(life).unwrap_or_default();
            let waits = upto < book.upto(life) || (*answered && upto < *asked);
            if waits {
                return true;
            }
            *answered = true;
            // What is too old to be told apart need not come.
            if book.is_too_old(life) {
                upto = *asked;
            }
            answers
                .get_or_insert_with(life.0, Default::default)
                .push(EventHead {
                    origin: life.0,
                    generation: life.1,
                    delivery: Delivery::AtLeastOnce,
                    upto,
                });
            upto < *asked
        });
        for (origin, mut heads) in answers {
            heads.truncate(List::<EventHead, 8>::MAX);
            self.send_acks(cx, origin, heads, Vec::new());
        }
    }

    /// The delivery progress of an event that this node sent, in this or an earlier generation.
    pub fn delivery(&self, cx: &Context, event: &EventRef) -> Option<DeliveryState> {
        let kept = self.keep.get(event);
        let own = event.origin == cx.local.hash && event.delivery == Delivery::AtLeastOnce;
        kept.filter(|_| own && self.owing.knows(event.generation))?;
        let mut delivered = vec![cx.local.name.clone()];
        let mut owed: Vec<NodeName> = Vec::new();
        for (member, entry) in cx.table.iter() {
            let standing = entry.record.standing;
            if member == cx.local.hash || !entry.listed || standing.status == Status::Left {
                continue;
            }
            let by = (member, standing.generation);
            let name = entry.record.name.clone();
            if self.owing.acked(event.generation, by) < event.sequence {
                owed.push(name);
            } else if standing.status.is_active() {
                delivered.push(name);
            }
        }
        delivered.sort_unstable();
        owed.sort_unstable();
        Some(DeliveryState { delivered, owed })
    }
}
