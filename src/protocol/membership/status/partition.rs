//! Keeps a partition or a bad link from harming the members on one side of it.
//!
//! An *accusation* is a received claim that a member, its *subject*, is suspect or dead. It is
//! [deferred](super::deferred), and first sent to the subject for a refutation, if its sender may not have been able to
//! reach the subject although this node can. Either the sender was out of contact with this node, or tags put the
//! subject nearer to this node than the sender. Accusations within one site pass at once, so a real failure is delayed
//! only where it enters the site.
//!
//! This module also corrects peers that date a death later than this node does.

use std::time::Duration;

use super::deferred::{Absence, Deferred};
use crate::member::{NameHash, Record, Status, StatusClaim};
use crate::protocol::context::{Context, Punctuality, Timer, restated};
use crate::protocol::gossip::Disseminator;
use crate::protocol::membership::Membership;
use crate::protocol::probe::{Prober, Purpose};
use crate::protocol::stats::Queue;
use crate::protocol::table::Entry;
use crate::protocol::{gossip, probe};
use crate::util::situation;
use crate::wire::{Age, Extension, News, RecordUpdate, StatusUpdate, Update};

/// The maximum number of age corrections per message. Each takes less than 28 bytes, so all fit into one datagram.
const CORRECTED_MAX: usize = 32;
/// The fraction of the ack timeout that a member of this node's site gets to refute. The whole timeout is sized for
/// remote sites.
const NEIGHBOUR_SHARE: f64 = 0.25;

impl Membership {
    /// The time that `member` gets to refute the current sender's accusation, or `None` if that is believed at once.
    ///
    /// A real failure normally arrives first as a suspicion, and then as a death. A claim that `skips_suspicion` is
    /// therefore more doubtful. It gets the long wait of a healing partition, `heal_hold`, which does not delay the
    /// usual detection.
    fn time_to_refute(
        &self,
        cx: &Context,
        member: NameHash,
        skips_suspicion: bool,
    ) -> Option<Duration> {
        let sender = cx.current_sender?;
        if self.was_partitioned(cx, sender) {
            return Some(cx.config.heal_hold);
        }

        let round_trip = if is_nearer_than_sender(cx, member) {
            situation::note("neighbour-is-accused-from-outside");
            probe::ack_timeout(cx, member).mul_f64(NEIGHBOUR_SHARE)
        } else if cx.is_suspect(sender)
            || self.deferred.is_returning(sender, Absence::Brief, cx.now)
        {
            // The sender was briefly out of contact itself, so the silence that it saw may have been its own.
            probe::ack_timeout(cx, member)
        } else {
            return None;
        };

        Some(if skips_suspicion {
            cx.config.heal_hold
        } else {
            round_trip
        })
    }

    /// Whether `sender` and this node considered each other dead until recently, in either direction. An
    /// unknown sender may have been dead for so long that its record has expired.
    fn was_partitioned(&self, cx: &Context, sender: NameHash) -> bool {
        let held_dead = match cx.table.get(sender) {
            Some(entry) => entry.shown_status() == Status::Dead || entry.is_forgotten(),
            None => may_have_expired(cx, sender),
        };
        held_dead
            || self.is_verdict_overdue(cx, sender)
            || self.deferred.is_returning(sender, Absence::Long, cx.now)
    }

    /// Whether `member` has been silent for so long that its side of a partition may have reached
    /// verdicts, although this node has not.
    pub(super) fn is_verdict_overdue(&self, cx: &Context, member: NameHash) -> bool {
        let suspicion = self.suspicions.get(&member);
        suspicion.is_some_and(|suspicion| cx.now.since(suspicion.began) > cx.config.pause_tolerance)
    }

    /// Treats the current sender as having been out of contact if it accuses this node.
    pub fn record_accuser(&mut self, cx: &Context, claim: StatusClaim) {
        let absence = match claim.status {
            status if status == Status::Dead || claim.forgotten => Absence::Long,
            Status::Suspect => Absence::Brief,
            _ => return,
        };
        if let Some(sender) = cx.current_sender {
            self.deferred.note_return(sender, absence, cx.now);
        }
    }

    /// Defers a doubtful verdict. Returns whether the update was one.
    pub(super) fn defer_verdict(
        &mut self,
        cx: &mut Context,
        member: NameHash,
        incoming: &RecordUpdate,
    ) -> bool {
        let Some(entry) = cx.table.get(member) else {
            return false;
        };

        let held = entry.record.claim;
        let claim = incoming.record.claim;
        let is_accusation = matches!(claim.status, Status::Suspect | Status::Dead);
        // A running member refutes a suspicion, a death and its removal (`forgotten`). A death with more `strikes` is
        // an eviction for packet loss, however. Its subject accepts that, so there is nothing to wait for.
        let is_refutable = claim.forgotten || (is_accusation && claim.strikes == held.strikes);
        let is_news = held.status.is_active() && claim.process() == held.process() && claim > held;
        if !is_refutable || !is_news {
            return false;
        }

        let skips_suspicion = held.status == Status::Alive && claim.status != Status::Suspect;
        let Some(mut patience) = self.time_to_refute(cx, member, skips_suspicion) else {
            return false;
        };
        // A death from another site also waits until a pause can no longer explain the silence seen from here.
        if claim.status == Status::Dead && !claim.forgotten && is_nearer_than_sender(cx, member) {
            patience = patience.max(remaining_tolerance(cx, entry));
        }

        let decided = cx.now.before(incoming.age.duration());
        if !self.deferred.keep(member, claim, decided, patience, cx.now) {
            cx.count_dropped(Queue::HeldVerdicts);
        }
        true
    }

    /// Starts collecting age corrections for a new message.
    pub fn begin_message(&mut self) {
        self.misdated.clear();
    }

    /// Notes a death that the sender dates later than this node. The hashes by which members compare their tables
    /// ignore such dates, so without a correction the sender would list the member for longer than everybody else.
    pub(super) fn check_age(&mut self, cx: &Context, member: NameHash, incoming: &RecordUpdate) {
        if self.misdated.len() < CORRECTED_MAX && cx.table.is_younger(cx.now, incoming) {
            self.misdated.push(member);
        }
    }

    /// Sends the collected age corrections to the current sender.
    pub fn correct_ages(&mut self, cx: &mut Context) {
        let misdated = std::mem::take(&mut self.misdated);
        if misdated.is_empty() {
            return;
        }
        let Some(sender) = cx.current_sender else {
            return;
        };

        let status = |&member: &NameHash| {
            let entry = cx.table.get(member)?;
            let age = Age::from_duration(cx.now.since(entry.since));
            let claim = StatusUpdate::of(member, &entry.record.claim, age);
            Some(Update::Status(claim))
        };
        let updates: Vec<Update> = misdated.iter().filter_map(status).collect();

        if let Some(to) = cx.address_of(sender) {
            gossip::send_news(cx, to, gossip::bare_gossip(cx, updates));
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
            // This node has stalled, so the refutations may be waiting in its socket.
            self.deferred.restart(cx.now);
        }

        for (member, kept) in self.deferred.take_unrefuted(cx.now) {
            self.apply_unrefuted(cx, gossip, prober, member, &kept);
        }
        for (member, kept) in self.deferred.ask_now(cx.now) {
            ask_for_refutation(cx, prober, member, &kept);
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
            ..restated(entry, kept.claim)
        };
        if let Some(change) = cx.merge(&incoming) {
            let evidence = self.record_remote_verdict(cx, member, &change);
            self.apply_change(cx, gossip, prober, member, &change, Some(evidence));
        }
    }
}

/// Whether this node and an unknown or newly listed `member` may have run for long enough to forget each
/// other.
pub(super) fn may_have_expired(cx: &Context, member: NameHash) -> bool {
    let retention = cx.config.dead_retention;
    let periods = retention.div_duration_f64(cx.config.probe_period) as u64;
    // A node that has run for less than the retention cannot have forgotten anybody.
    if cx.local.periods < periods {
        return false;
    }

    // A heartbeat version grows every period, so it bounds the time for which the member has run.
    let entry = cx.table.get(member);
    entry.is_none_or(|entry| entry.version.0 >= periods)
}

/// Whether site tags put `member` nearer to this node than the sender of the current message.
fn is_nearer_than_sender(cx: &Context, member: NameHash) -> bool {
    let distance = |other| cx.site_of(cx.local.hash).distance(cx.site_of(other));
    cx.current_sender
        .is_some_and(|sender| distance(member) < distance(sender))
}

/// The time for which a member may still be paused, as seen from this node. The silence that another site
/// has counted may be that of the link. A suspect is taken to have been silent for a probe period already.
fn remaining_tolerance<A>(cx: &Context, entry: &Entry<A>) -> Duration {
    let silence = match entry.record.claim.status {
        Status::Suspect => cx.now.since(entry.since) + cx.config.probe_period,
        _ => Duration::ZERO,
    };
    cx.config.pause_tolerance.saturating_sub(silence)
}

/// Sends `verdict` to its subject, and asks for a direct answer.
fn ask_for_refutation(cx: &mut Context, prober: &mut Prober, member: NameHash, verdict: &Deferred) {
    let age = Age::from_duration(cx.now.since(verdict.decided));
    let claim = Update::Status(StatusUpdate::of(member, &verdict.claim, age));
    let mut gossip = gossip::bare_gossip(cx, vec![claim]);
    gossip
        .extensions
        .push(Extension::mark(Extension::REFUTATION_WANTED));

    let Some((to, target)) = cx.address_of(member).zip(cx.target(member)) else {
        return;
    };
    if cx.needs_tcp(member) {
        // UDP does not reach the member, so the verdict rides on a ping, whose ack carries the refutation.
        let timeout = probe::ack_timeout(cx, member);
        prober.ping_with(cx, (to, target), Purpose::Contact, timeout, gossip);
    } else {
        gossip::send_news(cx, to, gossip);
    }
}

/// Sends the refutation to a member that waits for it. Gossip might take it through another site, and
/// arrive late or not at all.
pub fn answer_accuser(cx: &mut Context, news: &News) {
    // A request without an update would be smaller than the answer, and so could be used for amplification.
    if news.gossip.extensions.has(Extension::REFUTATION_WANTED)
        && !news.gossip.updates.is_empty()
        && !cx.is_silent()
    {
        let refutation = StatusUpdate::of(cx.local.hash, &cx.own_claim(), Age(0));
        gossip::send_update(cx, news.sender.member, Update::Status(refutation));
    }
}

/// Tells a member of its death, so that it can refute it. A join has shown the member `running`, but this node still
/// has an expired record of its death, which outranks that news. Expired records are not gossiped, so the member would
/// not learn of it otherwise.
pub fn invite_refutation(cx: &mut Context, running: &Record) {
    let member = running.name.hash();
    let claim = running.claim;
    let expired = cx.table.get(member).filter(|entry| !entry.listed);
    if let Some(held) = expired.map(|entry| entry.record.claim)
        && held.status == Status::Dead
        && claim.status.is_active()
        && held.process() == claim.process()
    {
        let death = StatusUpdate::of(member, &held, Age(0));
        gossip::send_update(cx, member, Update::Status(death));
    }
}
