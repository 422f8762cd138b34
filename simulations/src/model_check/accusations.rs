//! Invariants of refutation.

use rumord::member::{NameHash, Standing, Status};
use rumord::protocol::Input;
use rumord::wire::{self, Carrier, ClusterTag, Gossip, Message, RecordUpdate, Update};

use super::snapshot::{CLUSTER, Own, Seen, rank};
use super::violation::Violation;

/// Checks that the incarnation rises only to refute, in one step, and that no suspicion is ignored.
pub fn check(before: &Seen, after: &Seen, input: Input<'_>) -> Result<(), Violation> {
    let (Some(was), Some(is)) = (before.own(), after.own()) else {
        return Ok(());
    };
    let same = was.life() == is.life();
    let message = message_of(input).filter(|_| same);
    let accusations = message.as_ref().map(|message| accusing(message, was));
    let strongest = accusations.unwrap_or_default().into_iter().max();
    let rose = same && was.standing.incarnation != is.standing.incarnation;
    let answers = |claim: Standing| is.standing.incarnation == claim.incarnation.past();
    if rose && !strongest.is_some_and(answers) {
        let detail = format!(
            "{:?} to {:?} after {strongest:?}",
            was.standing, is.standing
        );
        return Err(Violation::new("refutation-is-one-jump", detail));
    }
    let heard = message
        .as_ref()
        .is_some_and(|message| is_heard(message, was))
        && !is.apart;
    match strongest.filter(|_| heard) {
        Some(claim) if rank(&is.standing) < rank(&claim) => {
            let detail = format!("{claim:?} left {:?}", is.standing);
            Err(Violation::new("the-accused-refutes", detail))
        }
        _ => Ok(()),
    }
}

fn message_of(input: Input<'_>) -> Option<Message> {
    let (bytes, carrier) = match input {
        Input::Datagram { payload, .. } => (payload, Carrier::Datagram),
        Input::Request { frame, .. } | Input::Reply { frame, .. } => (frame, Carrier::Stream),
        _ => return None,
    };
    wire::decode(ClusterTag::of(CLUSTER), bytes, carrier).ok()
}

/// Whether an active node always processes this message: gossip, or a ping addressed to it.
fn is_heard(message: &Message, own: &Own) -> bool {
    match message {
        Message::News(_) => true,
        Message::Ping(ping) => {
            let (member, generation, _) = own.life();
            (ping.target.member, ping.target.generation) == (member, generation)
        }
        _ => false,
    }
}

/// The claims in `message` that call this node suspect or dead.
fn accusing(message: &Message, own: &Own) -> Vec<Standing> {
    let mut claims = claims(message, own);
    claims.retain(|claim| {
        claim.instance() == own.standing.instance()
            && claim.strikes == own.standing.strikes
            && matches!(claim.status, Status::Suspect | Status::Dead)
            && rank(claim) > rank(&own.standing)
    });
    claims
}

fn claims(message: &Message, own: &Own) -> Vec<Standing> {
    match message {
        Message::Ping(ping) => told(&ping.gossip, own),
        Message::Ack(ack) => told(&ack.gossip, own),
        Message::PingReq(request) => told(&request.gossip, own),
        Message::News(news) => told(&news.gossip, own),
        Message::WrongTarget(answer) => updates(answer.updates.iter(), own),
        Message::Table(table) => records(&table.records, own.member),
        Message::Difference(told) => records(&told.records, own.member),
        Message::Delta(told) => records(&told.records, own.member),
        Message::Values(values) => records(&values.records, own.member),
        Message::Refused(refused) => records(&refused.holder, own.member),
        _ => Vec::new(),
    }
}

fn told(gossip: &Gossip, own: &Own) -> Vec<Standing> {
    updates(gossip.updates.iter(), own)
}

fn updates<'a>(all: impl Iterator<Item = &'a Update>, own: &Own) -> Vec<Standing> {
    let claim = |update: &Update| match update {
        Update::Record(told) => {
            (told.record.name.hash() == own.member).then_some(told.record.standing)
        }
        Update::Status(told) if told.member == own.member => told.standing(&own.standing),
        Update::Status(_) => None,
        Update::Announced(told) => (told.name.hash() == own.member).then_some(told.standing),
    };
    all.filter_map(claim).collect()
}

fn records(all: &[RecordUpdate], member: NameHash) -> Vec<Standing> {
    let about = all.iter().filter(|it| it.record.name.hash() == member);
    about.map(|it| it.record.standing).collect()
}
