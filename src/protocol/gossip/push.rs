//! Pushes updates without waiting for a probe.
//!
//! Each update is pushed in several rounds, each to other peers. Updates that are due for the same round share a
//! datagram. A *routine* update is a change of tags or services at low packet loss, and gets fewer copies. A *verdict*
//! declares a member suspect or dead, and a *refutation* is that member's denial.

use std::net::SocketAddr;
use std::time::Duration;

use super::Disseminator;
use super::payload::{Payload, bare_gossip};
use super::queue::Form;
use crate::member::{NameHash, Record, Status};
use crate::protocol::common;
use crate::protocol::context::{Context, Timer};
use crate::time::Instant;
use crate::wire::{Gossip, Message, News, Span, Update};

impl Disseminator {
    /// Sets the push timer to the first instant at which an update is due, the push window has
    /// passed and the byte budget allows sending.
    pub fn arm_push(&mut self, cx: &mut Context) {
        let Some(due) = self.queue.next_due() else {
            cx.timers.cancel(Timer::Push);
            return;
        };

        let window = self.pacer.next_push(cx);
        let budget = cx.now + self.push_budget.wait(cx.now);
        let at = due.max(window).max(budget);
        cx.timers.arm(Timer::Push, cx.now, Some(at));
    }

    /// Pushes the updates that are due, as one datagram per round.
    pub fn on_push(&mut self, cx: &mut Context) {
        self.pacer.begin_push(cx.now);

        // Updates that are almost due go along, so that they share a datagram.
        let until = cx.now + cx.config.push_window / 2;
        for _ in 0..common::ROUNDS_MAX {
            // A silent node has yielded its name to another process, and must not gossip.
            if cx.table.active().is_empty() || cx.is_silent() {
                self.discard_due(cx, until);
                return;
            }
            let Some((round, batch)) = self.queue.due_batch(until) else {
                return;
            };
            self.push_batch(cx, round, &batch);
        }
    }

    /// Handles a received `record` of `member` that brought nothing new. Enough such copies show that a routine update
    /// is spreading well, so that this node can skip its later rounds.
    pub fn on_duplicate(&mut self, cx: &Context, member: NameHash, record: &Record) {
        let version = |record: &Record| record.current_metadata().map(|metadata| metadata.version);
        let is_latest = || {
            let held = cx.table.get(member);
            held.is_some_and(|held| version(&held.record) == version(record))
        };

        if self.queue.is_routine(member) && is_latest() {
            // A copy does not count in the last quarter of the gap before this node's second round. It probably belongs
            // to its sender's second round, and so does not show that the first one has worked.
            self.queue
                .count_copy(member, cx.now + cx.config.push_gap / 4);
        }
    }

    /// Marks due updates as pushed when there is nobody to send them to.
    fn discard_due(&mut self, cx: &Context, until: Instant) {
        while let Some((_, batch)) = self.queue.due_batch(until) {
            let members: Vec<NameHash> = batch.into_iter().map(|(member, _)| member).collect();
            // A schedule of zero rounds leaves none to follow, so the gap does not matter.
            self.queue.pushed(&members, cx.now, Duration::ZERO, 0);
        }
    }

    /// Sends as much of `batch` as fits into one datagram, to the peers of the round with this `number`.
    fn push_batch(&mut self, cx: &mut Context, number: usize, batch: &[(NameHash, Form)]) {
        let is_routine = batch
            .iter()
            .all(|&(member, _)| self.queue.is_routine(member));
        let rounds = if is_routine {
            cx.routine_push_rounds()
        } else {
            cx.push_rounds()
        };

        let mut payload = Payload::new(cx.datagram_budget());
        let mut done = Vec::new();
        for &(member, form) in batch {
            if !self.put(cx, &mut payload, member, form, Span::None) {
                self.pacer.record_overflow();
                break;
            }
            done.push(member);
        }

        // Every update fits into an empty datagram, but one that did not must not block the queue.
        if done.is_empty() {
            done.extend(batch.first().map(|&(member, _)| member));
        }
        self.queue
            .pushed(&done, cx.now, self.pacer.repeat_gap(cx), rounds.len());

        // The number of rounds depends on the batch, so an update may be past the last one.
        let round = rounds.get(number).or(rounds.last());
        if let (Some(&round), Some(message)) = (round, payload.into_push(cx)) {
            // A member sends additional copies of its own update to other zones.
            let is_origin = done.contains(&cx.local.hash);
            let mut sent = batch.iter().take(done.len());
            // Verdicts also go to peers chosen without regard to zones. When most of a zone has failed, the few copies
            // that are sent to that zone would reach only dead members.
            let peers = if sent.any(|&(member, form)| is_verdict_or_refutation(cx, member, form)) {
                cx.verdict_peers(round, is_origin)
            } else {
                cx.push_peers(round, is_origin)
            };
            self.push_to(cx, peers, &message);
        }
    }

    fn push_to(&mut self, cx: &mut Context, peers: Vec<NameHash>, message: &Message) {
        for peer in peers {
            if let Some(to) = cx.address_of(peer) {
                let bytes = cx.send_measured(to, message);
                self.push_budget.take(cx.now, bytes);
                self.pacer.record_datagram(cx);
            }
        }
    }
}

fn is_verdict_or_refutation(cx: &Context, member: NameHash, form: Form) -> bool {
    let entry = cx.table.get(member);
    entry.is_some_and(|entry| match entry.record.claim.status {
        Status::Suspect | Status::Dead => true,
        // An alive status without its record is a refutation, because joins and changes of metadata need the record.
        Status::Alive => form == Form::Status,
        Status::Left => false,
    })
}

/// Sends a single update to `peer`.
pub fn send_update(cx: &mut Context, peer: NameHash, update: Update) {
    if let Some(to) = cx.address_of(peer) {
        send_news(cx, to, bare_gossip(cx, vec![update]));
    }
}

/// Sends `gossip` in a datagram of its own.
pub fn send_news(cx: &mut Context, to: SocketAddr, gossip: Gossip) {
    let sender = cx.sender();
    cx.send(to, &Message::News(News { sender, gossip }));
}
