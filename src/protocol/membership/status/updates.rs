//! Applies status changes, whether decided here or received, and refutes claims about this node.
//!
//! A *claim* is a member's status together with the generation and incarnation to which it applies. A restart raises
//! the *generation*, and a member *refutes* a false claim by raising its *incarnation*. Claims are ordered, and the
//! greater one wins. A *tombstone* is the record of a member that is gone. A *forgotten* member has been removed for
//! good, and is not even shown as gone. A *fingerprint* is the hash by which members compare their tables.
//!
//! This module also forgets *ephemeral* members, which have asked for that, soon after they have died or left.

use std::sync::Arc;
use std::time::Duration;

use super::deferred::Absence;
use super::{partition, restarts};
use crate::member::{NameHash, Record, Status, StatusClaim, Version};
use crate::protocol::common::heartbeat_phi::ArrivalWindow;
use crate::protocol::context::{Context, RunState, Timer, restated, state_update};
use crate::protocol::gossip::{self, Disseminator, Form, Urgency};
use crate::protocol::interface::effects::Evidence;
use crate::protocol::membership::Membership;
use crate::protocol::membership::explanation::origins;
use crate::protocol::probe::Prober;
use crate::protocol::stats::{Rejection, SuspicionOutcome};
use crate::protocol::table::Change;
use crate::util::situation;
use crate::wire::{RecordUpdate, StatusUpdate, Update};

/// The minimum interval between replies with a tombstone. It limits the replies when a stale peer sends many forgotten
/// members at once.
const TOMBSTONE_INTERVAL: Duration = Duration::from_millis(20);

/// The source of a record, which determines whether it is gossiped on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Source {
    /// An update from a peer, which is forwarded.
    Peer,
    /// Part of the table sent to a joiner, which everybody else already has.
    JoinTable,
}

impl Membership {
    /// Expands a status update into a record. Returns `None` if it is invalid or outdated.
    pub fn expand_status(
        &mut self,
        cx: &mut Context,
        incoming: &StatusUpdate,
    ) -> Option<RecordUpdate> {
        // An unknown member makes the fingerprints differ, and anti-entropy brings its record.
        let entry = cx.table.get(incoming.member)?;
        let claim = incoming.claim(&entry.record.claim)?;
        let held = entry.record.claim;
        // An incarnation or an eviction count (`strikes`) far beyond the last one is refused. A claim at the highest
        // incarnation could never be refuted.
        if !held.incarnation.accepts(claim.incarnation) || !held.accepts_strikes(claim) {
            cx.reject(Rejection::Incarnation);
            return None;
        }

        // A repeated death or leave still goes on to the merge, because it may date the event earlier than this node
        // does. A claim about this node goes on too, so that it can be answered.
        let nothing_new = claim < held || (claim == held && held.status.is_active());
        if nothing_new && incoming.member != cx.local.hash {
            self.record_accusation(cx, incoming.member, claim);
            return None;
        }

        // A status update carries no heartbeat, so the record gets the lowest heartbeat version.
        Some(RecordUpdate {
            age: incoming.age,
            ..state_update(&entry.record, Version::default(), claim)
        })
    }

    /// Merges a validated record about another member. Returns whether the table changed.
    pub fn merge_peer(
        &mut self,
        cx: &mut Context,
        gossip: &mut Disseminator,
        prober: &mut Prober,
        incoming: &RecordUpdate,
        source: Source,
    ) -> bool {
        let member = incoming.record.name.hash();

        // A process that shares no wire version with this node must not be listed as active. Its tombstone is merged.
        if cx.incompatible_metadata(&incoming.record).is_some() {
            if self.expel_incompatible(cx, gossip, prober, incoming) {
                return true;
            }
            if incoming.record.claim.status.is_active() {
                cx.reject_if_incompatible(&incoming.record);
                return false;
            }
        }

        self.record_accusation(cx, member, incoming.record.claim);

        // These records are not merged: an active member that could never be probed, a suspicion during an announced
        // restart, and a doubtful verdict, whose subject first gets time to refute it.
        if cx.lacks_address(&incoming.record)
            || restarts::interrupts_restart(cx, &incoming.record)
            || self.defer_verdict(cx, member, incoming)
        {
            return false;
        }

        // Fingerprints do not cover the content of metadata, so no sync would repair a damaged
        // copy.
        if cx.conflicts_with_table(&incoming.record) {
            self.report_conflict(cx, member, incoming);
        }
        let Some(change) = cx.merge(incoming) else {
            // The record is no news, so its sender may be the one that needs a correction.
            gossip.on_duplicate(cx, member, &incoming.record);
            self.answer_with_tombstone(cx, member, incoming);
            self.check_age(cx, member, incoming);
            return false;
        };

        if change.after.status == Status::Suspect {
            // This node takes over if the members that raised the suspicion never reach a verdict.
            let wait = self.takeover_delay(cx, member);
            cx.timers.set(Timer::ForeignSuspicion(member), cx.now, wait);
        }

        let evidence = self.record_remote_verdict(cx, member, &change);
        match source {
            Source::Peer => self.apply_change(cx, gossip, prober, member, &change, Some(evidence)),
            Source::JoinTable => self.apply_locally(cx, prober, member, &change, Some(evidence)),
        }
        true
    }

    /// Declares the process in `incoming` dead if the table lists it as active. Returns whether it did.
    ///
    /// Such a process was listed when only a digest of its metadata was known, which does not show the wire version.
    /// It is running, so it will refute its death. The metadata is therefore stored in its tombstone, where it lets
    /// this node recognize the process and refuse the refutation.
    fn expel_incompatible(
        &mut self,
        cx: &mut Context,
        gossip: &mut Disseminator,
        prober: &mut Prober,
        incoming: &RecordUpdate,
    ) -> bool {
        let member = incoming.record.name.hash();
        let claim = incoming.record.claim;
        let held = cx.table.get(member).map(|entry| entry.record.claim);
        let Some(held) =
            held.filter(|held| held.process() == claim.process() && held.status.is_active())
        else {
            return false;
        };
        cx.reject_if_incompatible(&incoming.record);

        let evidence = Evidence::new("version", Duration::ZERO);
        self.declare_status(cx, gossip, prober, member, Status::Dead, evidence);

        let mut tombstone = incoming.clone();
        Arc::make_mut(&mut tombstone.record).claim = held.with_status(Status::Dead);
        cx.merge(&tombstone);
        true
    }

    /// Sends both copies of conflicting metadata to their owner, which republishes the true one.
    fn report_conflict(&mut self, cx: &mut Context, owner: NameHash, received: &RecordUpdate) {
        cx.stats.metadata_conflicts += 1;
        if cx.now.since(self.conflict_sent_at) < cx.config.probe_period {
            return;
        }
        let Some(entry) = cx.table.get(owner) else {
            return;
        };
        self.conflict_sent_at = cx.now;

        let held = cx.datagram_update(owner, entry);
        gossip::send_update(cx, owner, held);

        // The received copy is sent only if it fits into a datagram.
        if let Some(metadata) = &received.record.metadata
            && !metadata.is_large()
        {
            let (packed, _) = cx.pack(received.clone());
            gossip::send_update(cx, owner, Update::Record(packed));
        }
    }

    /// Sends the tombstone of a forgotten member to a sender that still lists it as active, and may
    /// have no other way to learn of it.
    fn answer_with_tombstone(
        &mut self,
        cx: &mut Context,
        member: NameHash,
        incoming: &RecordUpdate,
    ) {
        let Some(sender) = cx.current_sender.filter(|&sender| sender != member) else {
            return;
        };
        let Some(tombstone) = cx.table.get(member).filter(|entry| entry.is_forgotten()) else {
            return;
        };

        let is_claimed_active = incoming.record.claim.status.is_active();
        if is_claimed_active && cx.now.since(self.tombstone_sent_at) >= TOMBSTONE_INTERVAL {
            let update = Update::Record(cx.record_update(tombstone));
            self.tombstone_sent_at = cx.now;
            gossip::send_update(cx, sender, update);
        }
    }

    /// Applies this node's own verdict about `member`.
    pub(super) fn declare_status(
        &mut self,
        cx: &mut Context,
        gossip: &mut Disseminator,
        prober: &mut Prober,
        member: NameHash,
        status: Status,
        mut evidence: Evidence,
    ) {
        let Some(entry) = cx.table.get(member) else {
            return;
        };
        let claim = entry.record.claim.with_status(status);
        if status == Status::Suspect && self.is_exit_verified(cx, member) {
            evidence.rule = Evidence::EXITED.into();
        }
        self.declare_claim(cx, gossip, prober, member, claim, evidence);
    }

    /// Like [`Self::declare_status`], with a complete member state.
    pub(in crate::protocol::membership) fn declare_claim(
        &mut self,
        cx: &mut Context,
        gossip: &mut Disseminator,
        prober: &mut Prober,
        member: NameHash,
        claim: StatusClaim,
        evidence: Evidence,
    ) {
        let Some(entry) = cx.table.get(member) else {
            return;
        };
        let update = restated(entry, claim);
        // A verified exit is news even about a member that is suspect already.
        let adds_exit = evidence.is_exit() && !cx.has_exited(member);
        if claim <= entry.record.claim && !adds_exit {
            return;
        }

        origins::record_own(cx, gossip, member, claim, &evidence);
        self.record_verdict(cx, member, claim, &evidence);
        if let Some(change) = cx.merge(&update) {
            self.apply_change(cx, gossip, prober, member, &change, Some(evidence));
        }
    }

    /// Removes `member` for good, and gossips its tombstone. If the table no longer has the member, the tombstone is
    /// made from the `stored` record.
    pub fn declare_forgotten(
        &mut self,
        cx: &mut Context,
        gossip: &mut Disseminator,
        prober: &mut Prober,
        member: NameHash,
        stored: Option<Record>,
    ) {
        let held = cx.table.get(member);
        let Some(record) = held.map(|entry| &*entry.record).or(stored.as_ref()) else {
            return;
        };

        let version = held.map_or(Version(0), |entry| entry.version);
        let update = state_update(record, version, record.claim.forgotten());
        if let Some(change) = cx.merge(&update) {
            self.apply_change(cx, gossip, prober, member, &change, None);
        }

        // A node without peers is a cluster of one.
        if cx.table.active().is_empty() {
            self.end_isolation(cx);
        }
    }

    /// Refutes a claim against this process, or accepts an eviction.
    pub fn on_accusation(
        &mut self,
        cx: &mut Context,
        gossip: &mut Disseminator,
        claim: StatusClaim,
    ) {
        let own = cx.own_claim();
        // An eviction for packet loss adds a strike, which a higher incarnation cannot outrank.
        let is_eviction = claim.status == Status::Dead && claim.strikes > own.strikes;
        if is_eviction {
            self.record_own_accusation(cx, claim);
            let incarnation = claim.incarnation.max(own.incarnation);
            let evicted = StatusClaim {
                incarnation,
                ..claim
            };
            return self.enter_quarantine(cx, gossip, evicted);
        }

        // No probe reaches this node, so a refutation would only be followed by the next verdict.
        if self.unprobed.is_withholding(cx) {
            situation::note("refutation-is-withheld");
            self.unprobed.on_withheld_refutation();
            self.unprobed.publish(cx, gossip);
            return;
        }

        self.unprobed.on_refutation(cx);
        self.link.on_refutation(cx);
        cx.stats.refutations += 1;
        let refuted = StatusClaim {
            incarnation: claim.incarnation.past(),
            status: Status::Alive,
            strikes: claim.strikes.max(own.strikes),
            ..own
        };
        self.record_own_refutation(cx, claim, refuted);
        set_own_claim(cx, gossip, refuted, Form::Status);
        self.unprobed.publish(cx, gossip);
    }

    /// Propagates a changed record to suspicions, the probe schedule, gossip and events.
    pub(super) fn apply_change(
        &mut self,
        cx: &mut Context,
        gossip: &mut Disseminator,
        prober: &mut Prober,
        member: NameHash,
        change: &Change,
        evidence: Option<Evidence>,
    ) {
        self.apply_locally(cx, prober, member, change, evidence);

        // Large metadata spreads along a broadcast tree instead of by gossip. Only a changed claim then needs a push.
        let is_broadcast = change.metadata && gossip.continue_broadcast(cx, member);
        if is_broadcast && change.before == Some(change.after) {
            return;
        }

        let form = if change.is_new_process() || change.metadata {
            Form::Record
        } else {
            Form::Status
        };
        gossip.publish(cx, member, form, urgency(cx, member, change));
    }

    /// Like [`Self::apply_change`], without gossiping the change.
    fn apply_locally(
        &mut self,
        cx: &mut Context,
        prober: &mut Prober,
        member: NameHash,
        change: &Change,
        evidence: Option<Evidence>,
    ) {
        let after = change.after;
        let new_process = change.is_new_process();

        self.record_false_positive(cx, member, change);
        self.review_origin(cx, member, change);
        self.deferred.settle(member, after);
        self.note_if_returned(cx, member, change);

        // What was measured of the previous process says nothing about this one.
        if new_process {
            self.flaps.forget(member);
            cx.contacts.remove(member);
            if let Some(entry) = cx.table.get_mut(member) {
                entry.arrivals = ArrivalWindow::new(cx.config.probe_period);
                entry.counted_at = cx.now;
            }
        }

        // Any change but a suspicion of the same process settles this node's own suspicion.
        if new_process || after.status != Status::Suspect {
            cx.timers.cancel(Timer::ForeignSuspicion(member));
            let outcome = if after.status == Status::Dead {
                SuspicionOutcome::Confirmed
            } else {
                SuspicionOutcome::Refuted
            };
            self.drop_suspicion(cx, member, outcome);
        }
        if new_process || !after.status.is_active() {
            self.drop_loss_test(cx, member);
        }
        // The name may be used again, and the old evidence must not explain the new member.
        if after.forgotten {
            self.ledgers.forget(member);
        }

        arm_retention(cx, member);
        prober.on_member_change(cx, member, change);
        cx.emit_change(member, change, evidence);
    }

    /// Records a `change` that shows `member` to have been out of contact. It may have been cut
    /// off, so its own verdicts are doubtful.
    fn note_if_returned(&mut self, cx: &Context, member: NameHash, change: &Change) {
        let Some(before) = change.before else {
            // After a cut that outlasts the dead retention, the other side's members look new.
            if partition::may_have_expired(cx, member) {
                self.deferred.note_return(member, Absence::Long, cx.now);
            }
            return;
        };
        let after = change.after;
        let is_same_process = !change.is_new_process();

        if before.status == Status::Dead || before.forgotten {
            self.deferred.note_return(member, Absence::Long, cx.now);
            // The same process is back and was not evicted, so its death was false.
            if is_same_process && before.strikes == after.strikes && after.status.is_active() {
                self.flaps.survived(member, cx.now);
            }
        }

        let has_refuted = is_same_process && before.incarnation < after.incarnation;
        if has_refuted {
            self.deferred.note_return(member, Absence::Brief, cx.now);
        }
    }

    /// Forgets the ephemeral `member`, whose retention has ended. Only a node that is `Ready` may gossip that.
    ///
    /// The result is an ordinary tombstone. A member that was only cut off returns by itself.
    pub fn on_retention_timer(
        &mut self,
        cx: &mut Context,
        gossip: &mut Disseminator,
        prober: &mut Prober,
        member: NameHash,
    ) {
        if cx.run_state == RunState::Ready && cx.table.get(member).is_some_and(|entry| entry.listed)
        {
            self.declare_forgotten(cx, gossip, prober, member, None);
        }
    }
}

/// Sets the retention timer of `member` if it is ephemeral and has died or left, and cancels it otherwise.
fn arm_retention(cx: &mut Context, member: NameHash) {
    let entry = cx.table.get(member);
    let gone = entry.filter(|entry| !entry.record.claim.status.is_active());
    let remaining = gone.and_then(|entry| {
        let retention = entry.record.current_metadata()?.ephemeral_retention()?;
        let retention = retention.min(cx.table.retention());
        Some(retention.saturating_sub(cx.now.since(entry.since)))
    });

    match remaining {
        Some(wait) => cx.timers.set(Timer::Retention(member), cx.now, wait),
        None => cx.timers.cancel(Timer::Retention(member)),
    }
}

/// Replaces the state of this node and gossips it.
pub fn set_own_claim(
    cx: &mut Context,
    gossip: &mut Disseminator,
    claim: StatusClaim,
    form: Form,
) -> Option<Change> {
    cx.bump_version();
    let update = restated(cx.table.get(cx.local.hash)?, claim);
    let change = cx.merge(&update);
    gossip.publish(cx, cx.local.hash, form, Urgency::First);
    change
}

/// The dissemination priority of a change. Under congestion most suspicions are false, and pushing
/// them would add to it.
fn urgency(cx: &Context, member: NameHash, change: &Change) -> Urgency {
    let before = change.before.map(|before| before.status);
    let is_congested = cx.backoff.factor() > 1;
    match (before, change.after.status) {
        (_, Status::Suspect) if cx.has_exited(member) => Urgency::Verdict,
        (_, Status::Suspect) if is_congested => Urgency::PiggybackOnly,
        (_, Status::Suspect) => Urgency::Suspicion,
        (_, Status::Dead | Status::Left) => Urgency::Verdict,
        // A refutation must overtake the verdict that it answers.
        (Some(Status::Suspect | Status::Dead), Status::Alive) => Urgency::First,
        (_, Status::Alive) if change.is_routine && cx.loss.is_low() => Urgency::Routine,
        (_, Status::Alive) => Urgency::Normal,
    }
}
