//! Records which node reached each verdict, so that every node can explain it. This *origin* of a suspect or dead
//! status names the deciding node, its phi and its witnesses, and whether it saw the process exit. It is gossiped along
//! with the status.
//!
//! A node that learned the status from a join or from anti-entropy may know only which peer sent it.

use crate::member::{NameHash, NodeName, Status, StatusClaim};
use crate::protocol::context::Context;
use crate::protocol::gossip::{Disseminator, Form, Urgency};
use crate::protocol::interface::effects::{Decision, Evidence};
use crate::wire::{Extension, Gossip, NameHashHigh, Update, VerdictOrigin};

/// Stores the origins in a message. Call this before merging its updates, whose events use them.
pub fn receive_origins(cx: &mut Context, gossip: &mut Disseminator, message: &Gossip) {
    let Some(origins) = message.extensions.iter().find_map(Extension::as_verdicts) else {
        return;
    };
    for (index, origin) in origins.into_vec() {
        let update = message.updates.get(usize::from(index));
        if let Some((member, claim)) = update.and_then(|update| current_verdict(cx, update)) {
            adopt(cx, gossip, member, claim, origin);
        }
    }
}

/// The subject and claim of `update`, if it is a verdict about a known peer and not outdated.
fn current_verdict(cx: &Context, update: &Update) -> Option<(NameHash, StatusClaim)> {
    let known = |member| cx.table.get(member).map(|entry| entry.record.claim);
    let (member, claim) = match update {
        Update::Record(update) => (update.record.name.hash(), update.record.claim),
        Update::Announced(update) => (update.name.hash(), update.claim),
        Update::Status(update) => (update.member, update.claim(&known(update.member)?)?),
    };
    let is_verdict = matches!(claim.status, Status::Suspect | Status::Dead);
    (is_verdict && member != cx.local.hash && claim >= known(member)?).then_some((member, claim))
}

/// Stores this node as the origin of `claim`.
pub fn record_own(
    cx: &mut Context,
    gossip: &mut Disseminator,
    member: NameHash,
    claim: StatusClaim,
    evidence: &Evidence,
) {
    let witnesses = evidence.report.iter().flat_map(|report| &report.witnesses);
    let origin = VerdictOrigin::new(
        cx.local.hash,
        evidence.phi,
        evidence.witnesses,
        witnesses.filter_map(|witness| Some(witness.name.as_ref()?.hash())),
        evidence.is_exit() || cx.has_exited(member),
    );
    adopt(cx, gossip, member, claim, origin);
}

/// Stores `origin`, unless the claim has one already. Only an origin that reports an exit replaces another.
fn adopt(
    cx: &mut Context,
    gossip: &mut Disseminator,
    member: NameHash,
    claim: StatusClaim,
    origin: VerdictOrigin,
) {
    // An exit is news even if the member was suspect already. The table does not change then, so nothing else would
    // gossip it.
    if cx.store_origin(member, claim, origin) && cx.is_suspect(member) && cx.has_exited(member) {
        gossip.publish(cx, member, Form::Status, Urgency::Verdict);
    }
}

/// Adds the deciding node's findings to the `evidence` of a received verdict.
pub(super) fn attribute(cx: &Context, member: NameHash, mut evidence: Evidence) -> Evidence {
    if let Some(origin) = cx.verdict_origin(member) {
        evidence.phi = origin.phi();
        evidence.witnesses = origin.witness_count.into();
        evidence.told_by = cx.name_of(origin.decider);
        if origin.exited() && cx.is_suspect(member) {
            evidence.rule = Evidence::EXITED.into();
        }
    }
    evidence
}

/// The origin of the current status of `name`, with names resolved.
pub fn decision(cx: &Context, name: &NodeName) -> Option<Decision> {
    let origin = cx.verdict_origin(name.hash())?;

    // An origin names its witnesses by only half of their name hash.
    let resolve = |half| {
        let mut members = cx.table.iter().map(|(member, _)| member);
        cx.name_of(members.find(|&member| NameHashHigh::of(member) == half)?)
    };
    Some(Decision {
        claim: cx.table.get(name.hash())?.record.claim,
        by: cx.name_of(origin.decider),
        exited: origin.exited(),
        phi: origin.phi(),
        witness_count: origin.witness_count.into(),
        witnesses: origin.witnesses().filter_map(resolve).collect(),
    })
}
