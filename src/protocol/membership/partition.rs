//! Heals partitions: a verdict or tombstone from the other side goes to its subject before it is applied.

use super::Membership;
use super::deferred::Deferred;
use crate::member::{NameHash, Record, Standing, Status};
use crate::protocol::context::{Context, Punctuality, Timer, restated};
use crate::protocol::gossip::{self, Disseminator};
use crate::protocol::probe::Prober;
use crate::protocol::stats::Queue;
use crate::wire::{Age, Message, News, RecordUpdate, StatusUpdate, Update};

/// The maximum number of age corrections per message. Each takes less than 28 bytes.
const CORRECTED_MAX: usize = 32;

impl Membership {
    /// Whether the current sender and this node considered each other dead until recently, in
    /// either direction.
    fn sender_was_partitioned(&self, cx: &Context) -> bool {
        let Some(sender) = cx.current_sender else {
            return false;
        };
        let held_dead = cx
            .table
            .get(sender)
            .is_some_and(|entry| entry.shown_status() == Status::Dead || entry.is_forgotten());
        held_dead
            || self.is_verdict_overdue(cx, sender)
            || self.deferred.is_returning(sender, cx.now)
    }

    /// Whether `member` has been silent for so long that its side of a partition may have reached
    /// verdicts, although this node has not.
    pub(super) fn is_verdict_overdue(&self, cx: &Context, member: NameHash) -> bool {
        let suspicion = self.suspicions.get(&member);
        suspicion.is_some_and(|it| cx.now.since(it.began) > cx.config.pause_tolerance)
    }

    /// Treats the current sender as partitioned if it claims that this node is dead or forgotten.
    pub fn record_accuser(&mut self, cx: &Context, claim: Standing) {
        if let Some(sender) = cx.current_sender
            && (claim.status == Status::Dead || claim.forgotten)
        {
            self.deferred.note_return(sender, cx.now);
        }
    }

    /// Defers a verdict from across a partition. Returns whether the update was one.
    pub(super) fn defer_verdict(
        &mut self,
        cx: &mut Context,
        member: NameHash,
        incoming: &RecordUpdate,
    ) -> bool {
        let Some(entry) = cx.table.get(member) else {
            return false;
        };
        let (held, claim) = (entry.record.standing, incoming.record.standing);
        let is_accusation = matches!(claim.status, Status::Suspect | Status::Dead)
            && claim == held.with_status(claim.status);
        let is_tombstone = claim.forgotten && claim.instance() == held.instance();
        let verdict = (is_accusation || is_tombstone) && held.status.is_active() && claim > held;
        if !verdict || !self.sender_was_partitioned(cx) {
            return false;
        }
        let decided = cx.now.before(incoming.age.duration());
        if !self.deferred.keep(member, claim, decided, cx.now) {
            cx.count_dropped(Queue::HeldVerdicts);
        }
        true
    }

    /// Starts collecting age corrections for a new message.
    pub fn begin_message(&mut self) {
        self.misdated.clear();
    }

    /// Notes a death that the sender dates later than this node. Fingerprints ignore ages, so
    /// without a correction the sender would list the member for longer than everybody else.
    pub(super) fn check_age(&mut self, cx: &Context, member: NameHash, incoming: &RecordUpdate) {
        let younger = &mut self.misdated;
        if younger.len() < CORRECTED_MAX && cx.table.is_younger(cx.now, incoming) {
            younger.push(member);
        }
    }

    /// Sends the collected age corrections to the current sender.
    pub fn correct_ages(&mut self, cx: &mut Context) {
        let younger = std::mem::take(&mut self.misdated);
        let (Some(sender), false) = (cx.current_sender, younger.is_empty()) else {
            return;
        };
        let status = |&member: &NameHash| {
            let entry = cx.table.get(member)?;
            let age = Age::from_duration(cx.now.since(entry.since));
            let claim = StatusUpdate::of(member, &entry.record.standing, age);
            Some(Update::Status(claim))
        };
        let updates: Vec<Update> = younger.iter().filter_map(status).collect();
        if let Some(to) = cx.address_of(sender) {
            let news = News {
                sender: cx.sender(),
                gossip: gossip::bare_gossip(cx, updates),
            };
            cx.send(to, &Message::News(news));
        }
    }

    /// Sets the timer for deferred verdicts.
    pub fn arm_deferred(&self, cx: &mut Context) {
        cx.timers
            .arm(Timer::DeferredVerdicts, cx.now, self.deferred.next_at());
    }

    /// Stops treating members as partitioned once they have been back for a while.
    pub fn expire_returns(&mut self, cx: &Context) {
        self.deferred.expire(cx.now);
    }

    /// Applies the verdicts that were not refuted in time, and sends the next ones to their
    /// subjects.
    pub fn on_deferred_timer(
        &mut self,
        cx: &mut Context,
        gossip: &mut Disseminator,
        prober: &mut Prober,
        punctuality: Punctuality,
    ) {
        if punctuality == Punctuality::Late {
            self.deferred.restart(cx.now);
        }
        for (member, kept) in self.deferred.take_unrefuted(cx.now) {
            self.apply_unrefuted(cx, gossip, prober, member, &kept);
        }
        for (member, kept) in self.deferred.ask_now(cx.now) {
            let age = Age::from_duration(cx.now.since(kept.decided));
            let claim = StatusUpdate::of(member, &kept.standing, age);
            gossip::send_update(cx, member, Update::Status(claim));
        }
    }

    fn apply_unrefuted(
        &mut self,
        cx: &mut Context,
        gossip: &mut Disseminator,
        prober: &mut Prober,
        member: NameHash,
        kept: &Deferred,
    ) {
        let Some(entry) = cx.table.get(member) else {
            return;
        };
        let incoming = RecordUpdate {
            age: Age::from_duration(cx.now.since(kept.decided)),
            ..restated(entry, kept.standing)
        };
        if let Some(change) = cx.merge(&incoming) {
            let evidence = self.record_remote_verdict(cx, member, &change);
            self.apply_change(cx, gossip, prober, member, &change, Some(evidence));
        }
    }
}

/// Tells a member of its death, if a join has shown it `running` but its expired record rejects that.
/// Expired records are not gossiped, so the member would not learn of it otherwise.
pub fn invite_refutation(cx: &mut Context, running: &Record) {
    let (member, claim) = (running.name.hash(), running.standing);
    let expired = cx.table.get(member).filter(|it| !it.listed);
    if let Some(held) = expired.map(|it| it.record.standing)
        && held.status == Status::Dead
        && claim.status.is_active()
        && held.instance() == claim.instance()
    {
        gossip::send_update(
            cx,
            member,
            Update::Status(StatusUpdate::of(member, &held, Age(0))),
        );
    }
}
