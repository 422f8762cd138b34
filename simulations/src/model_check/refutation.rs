//! Checks that a node refutes the claims that call it suspect or dead, and raises its incarnation
//! for no other reason.
//!
//! A claim is a [`StatusClaim`] in a message, and an accusation is one that calls its receiver suspect
//! or dead. A node refutes it by raising its incarnation just past the accusation's.

use rumord::internals::member::{NameHash, Status, StatusClaim};
use rumord::internals::wire::{self, Carrier, ClusterTag, Gossip, Message, RecordUpdate, Update};
use rumord::protocol::Input;

use super::snapshot::{CLUSTER, NodeSnapshot, Own, rank};
use super::violation::Violation;

/// Checks one step of a node, in which it may have handled an `input`.
pub fn check(
    before: &NodeSnapshot,
    after: &NodeSnapshot,
    input: Option<Input<'_>>,
) -> Result<(), Violation> {
    let (Some(old), Some(new)) = (before.own(), after.own()) else {
        return Ok(());
    };
    // Incarnations of different generations or node ids cannot be compared.
    if old.process() != new.process() {
        return Ok(());
    }

    let message = input.and_then(decode);
    let strongest = message
        .as_ref()
        .and_then(|message| strongest_accusation(message, old));

    let has_raised = old.claim.incarnation != new.claim.incarnation;
    let is_just_past = |claim: StatusClaim| new.claim.incarnation == claim.incarnation.past();
    if has_raised && !strongest.is_some_and(is_just_past) {
        let detail = format!("{:?} to {:?} after {strongest:?}", old.claim, new.claim);
        return Err(Violation::new("refutation-is-one-jump", detail));
    }

    // A node need not refute while it is leaving or knows of another process with its name.
    let must_refute =
        !new.apart && message.is_some_and(|message| is_always_processed(&message, old));
    if must_refute
        && let Some(claim) = strongest
        && rank(&new.claim) < rank(&claim)
    {
        let detail = format!("{claim:?} left {:?}", new.claim);
        return Err(Violation::new("the-accused-refutes", detail));
    }
    Ok(())
}

/// The message that `input` carries, if any.
fn decode(input: Input<'_>) -> Option<Message> {
    let (bytes, carrier) = match input {
        Input::Datagram { payload, .. } => (payload, Carrier::Datagram),
        Input::Request { frame, .. } | Input::Reply { frame, .. } => (frame, Carrier::Stream),
        _ => return None,
    };
    wire::decode(ClusterTag::of(CLUSTER), bytes, carrier).ok()
}

/// Whether an active node always processes this message: gossip, or a ping addressed to it.
fn is_always_processed(message: &Message, own: &Own) -> bool {
    match message {
        Message::News(_) => true,
        Message::Ping(ping) => {
            ping.target.member == own.member && ping.target.generation == own.claim.generation
        }
        _ => false,
    }
}

/// The highest claim in `message` that calls this node suspect or dead and outranks its own.
fn strongest_accusation(message: &Message, own: &Own) -> Option<StatusClaim> {
    let is_accusation = |claim: &StatusClaim| {
        claim.process() == own.claim.process()
            && claim.strikes == own.claim.strikes
            && matches!(claim.status, Status::Suspect | Status::Dead)
            && rank(claim) > rank(&own.claim)
    };
    claims_in_message(message, own)
        .into_iter()
        .filter(is_accusation)
        .max()
}

/// All claims that `message` makes about this node.
fn claims_in_message(message: &Message, own: &Own) -> Vec<StatusClaim> {
    match message {
        Message::Ping(ping) => claims_in_gossip(&ping.gossip, own),
        Message::Ack(ack) => claims_in_gossip(&ack.gossip, own),
        Message::PingReq(request) => claims_in_gossip(&request.gossip, own),
        Message::News(news) => claims_in_gossip(&news.gossip, own),
        Message::WrongTarget(answer) => claims_in_updates(answer.updates.iter(), own),
        Message::Table(table) => claims_in_records(&table.records, own.member),
        Message::Difference(difference) => claims_in_records(&difference.records, own.member),
        Message::Delta(delta) => claims_in_records(&delta.records, own.member),
        Message::Values(values) => claims_in_records(&values.records, own.member),
        Message::Refused(refused) => claims_in_records(&refused.holder, own.member),
        _ => Vec::new(),
    }
}

fn claims_in_gossip(gossip: &Gossip, own: &Own) -> Vec<StatusClaim> {
    claims_in_updates(gossip.updates.iter(), own)
}

fn claims_in_updates<'a>(updates: impl Iterator<Item = &'a Update>, own: &Own) -> Vec<StatusClaim> {
    let claim = |update: &Update| match update {
        Update::Record(update) => {
            (update.record.name.hash() == own.member).then_some(update.record.claim)
        }
        Update::Status(update) if update.member == own.member => update.claim(&own.claim),
        Update::Status(_) => None,
        Update::Announced(update) => (update.name.hash() == own.member).then_some(update.claim),
    };
    updates.filter_map(claim).collect()
}

fn claims_in_records(updates: &[RecordUpdate], member: NameHash) -> Vec<StatusClaim> {
    updates
        .iter()
        .filter(|update| update.record.name.hash() == member)
        .map(|update| update.record.claim)
        .collect()
}
