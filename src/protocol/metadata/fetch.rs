//! Fetches announced metadata over TCP.
//!
//! Metadata that is too large for a datagram is gossiped as an *announcement*: a record with only a digest of it. The
//! announcement names a *holder*, a member that has the metadata. A fetch sends a `Pull` to one holder after another,
//! and is *overdue* if none has delivered after a whole probe period.
//!
//! `cx.announced` holds the announcements whose metadata has not arrived. A *process* is one run of a member,
//! identified by its generation and node ID.

use std::time::Duration;

use super::fragments::RETRIES_PER_PERIOD;
use crate::member::{Metadata, NameHash, Record, SharedTags, WireRange, is_advertisable};
use crate::protocol::context::{Announcements, Context, Exchange};
use crate::protocol::gossip::{Disseminator, Form, Urgency};
use crate::protocol::interface::effects::ExchangeId;
use crate::protocol::stats::{Queue, Rejection};
use crate::util::situation;
use crate::wire;
use crate::wire::{Announcement, Message, Pull, RecordUpdate, Update};

/// The maximum number of concurrent fetches. Further ones wait, so that a burst of changes does not open a stream for
/// each.
const PULLS_MAX: usize = 8;
/// The timeout of a fetch. The next holder is asked then.
const PULL_TIMEOUT: Duration = Duration::from_secs(5);

/// Abandons all pending fetches.
pub fn reset(cx: &mut Context) {
    cx.announced = Announcements::default();
}

/// Retries the overdue fetches over UDP, and abandons those whose process is no longer active. Runs once per period.
pub fn sweep_fetches(cx: &mut Context, gossip: &mut Disseminator) {
    // The table that a join is downloading brings the same records.
    if cx.is_downloading() {
        return;
    }
    start_fetches(cx);
    let overdue = cx.announced.sweep(|member, process| {
        let listed = cx.table.get(member).map(|entry| entry.record.claim);
        listed.is_some_and(|claim| claim.process() == process && claim.status.is_active())
    });

    // Readers can see whether a member's metadata is overdue, so they need a new revision.
    if overdue.iter().any(|&member| cx.lacks_metadata(member)) {
        cx.table.note_seen_change();
    }
    for member in cx.announced.take_retries(RETRIES_PER_PERIOD) {
        super::fragments::request(cx, member);
        // Only the announcement has this member's address, and anti-entropy does not carry announcements. It is
        // gossiped again, because peers need the address to confirm a failure.
        if is_only_announced(cx, member) {
            situation::note("active-member-lacks-metadata");
            gossip.publish(cx, member, Form::Record, Urgency::Normal);
        }
    }
}

/// Whether `member` is active, and its record has no address.
fn is_only_announced(cx: &Context, member: NameHash) -> bool {
    cx.table.is_active(member)
        && cx
            .table
            .get(member)
            .is_some_and(|entry| entry.record.current_metadata().is_none())
}

/// The announcements that a joiner needs in addition to the records.
pub fn announcements_for_joiner(cx: &Context) -> impl Iterator<Item = Update> {
    let members = cx
        .announced
        .members()
        .filter(|&member| is_only_announced(cx, member));
    members.filter_map(|member| Some(cx.datagram_update(member, cx.table.get(member)?)))
}

/// Validates an announcement. Returns the record to merge and whether new metadata is now
/// awaited. Call [`finish_announcement`] after the merge.
pub fn accept_announcement(
    cx: &mut Context,
    incoming: &Announcement,
) -> Option<(RecordUpdate, bool)> {
    let own = incoming.name.hash() == cx.local.hash;
    let record = Record {
        name: incoming.name.clone(),
        claim: incoming.claim,
        // A record under this node's own name keeps its address, because only that tells a clone from this process.
        metadata: own.then(|| bare_metadata(incoming).into()),
    };
    let refused = if is_advertisable(incoming.address) {
        cx.check_record(&record).err()
    } else {
        Some(Rejection::Metadata)
    };
    if let Some(reason) = refused {
        cx.reject(reason);
        return None;
    }
    let wanted = register_holder(cx, incoming);
    let update = RecordUpdate {
        record: record.into(),
        version: incoming.version,
        age: incoming.age,
        window_left: Duration::ZERO,
    };
    Some((update, wanted))
}

/// Starts the fetch for an announcement that has been merged. If it was new (`wanted`), it is also gossiped on, unless
/// the broadcast tree for large metadata already spreads it.
pub fn finish_announcement(
    cx: &mut Context,
    gossip: &mut Disseminator,
    member: NameHash,
    wanted: bool,
) {
    drop_obsolete_fetch(cx, member);
    if wanted && cx.announced.wanted(member).is_some() && !gossip.continue_broadcast(cx, member) {
        gossip.publish(cx, member, Form::Record, Urgency::Normal);
    }
    start_fetches(cx);
}

/// Records the holder of announced metadata that this node lacks. Returns whether the
/// announcement is new.
fn register_holder(cx: &mut Context, incoming: &Announcement) -> bool {
    let member = incoming.name.hash();
    let process = incoming.claim.process();
    let entry = cx.table.get(member);
    // Nothing is fetched for a process that a different one under the same name outranks.
    let another_wins = entry.is_some_and(|entry| {
        entry.record.claim.process() != process && entry.record.claim > incoming.claim
    });
    if member == cx.local.hash || another_wins {
        return false;
    }
    let held = entry.and_then(|entry| entry.record.current_metadata());
    let held = held.filter(|held| (held.generation, held.node_id) == process);
    let lacks = held.is_none_or(|held| {
        // Different content under one version is fetched too, so that the merge can decide.
        held.version < incoming.digest.version
            || (held.version == incoming.digest.version
                && cx.metadata_digest(member, held) != incoming.digest)
    });
    if lacks && cx.announced.is_full_for(member) {
        cx.count_dropped(Queue::MetadataPulls);
    }
    let from = (incoming.address, incoming.holder);
    lacks
        && cx
            .announced
            .announced(member, process, incoming.digest, from)
}

/// Cancels the fetch for a record that has expired or was superseded.
fn drop_obsolete_fetch(cx: &mut Context, member: NameHash) {
    let Some((process, _)) = cx.announced.wanted(member) else {
        return;
    };
    let entry = cx.table.get(member).filter(|entry| entry.listed);
    if entry.is_none_or(|entry| entry.record.claim.process() != process) {
        cx.announced.drop(member);
    }
}

/// Starts pending fetches up to the concurrency limit.
pub fn start_fetches(cx: &mut Context) {
    while running_fetches(cx) < PULLS_MAX && !cx.is_downloading() {
        let Some((member, source, (generation, node_id), digest)) = cx.announced.next() else {
            return;
        };
        // An owner that has moved answers only at the address that it announces.
        let announced = cx.announced.address(member, (generation, node_id));
        let to = match announced {
            Some(address) if source == member => Some(address),
            _ => cx.address_of(source),
        };
        // A holder is skipped if its address is unknown, or if it is this node.
        let Some(to) = to else {
            continue;
        };
        if source == cx.local.hash {
            continue;
        }
        let pull = Pull {
            sender: cx.sender(),
            member,
            generation,
            node_id,
            digest,
        };
        let exchange = cx.new_exchange_id();
        cx.announced.started(member, exchange);
        let purpose = Exchange::Pull { member };
        let request = [Message::Pull(pull)];
        cx.open_exchange(exchange, purpose, to, &request, PULL_TIMEOUT);
    }
}

fn running_fetches(cx: &Context) -> usize {
    let pull = |purpose: &&Exchange| matches!(purpose, Exchange::Pull { .. });
    cx.open_exchanges().filter(pull).count()
}

/// Whether `record` belongs to `member` and does not contradict the announcement. Only metadata of the announced
/// process and version can do that, by having another digest.
pub fn is_as_announced(cx: &Context, member: NameHash, record: &Record) -> bool {
    let Some(metadata) = record.current_metadata() else {
        return false;
    };
    let process = (metadata.generation, metadata.node_id);
    let differs = cx.announced.wanted(member).is_some_and(|(wanted, digest)| {
        (wanted, digest.version) == (process, metadata.version)
            && wire::metadata_digest(metadata) != digest
    });
    record.name.hash() == member && !differs
}

/// Ends a fetch. If the metadata is still missing, the next holder is asked.
pub fn on_fetch_ended(cx: &mut Context, exchange: ExchangeId, member: NameHash) {
    cx.announced.ended(member, exchange);
    start_fetches(cx);
}

/// The part of the metadata that an announcement contains.
fn bare_metadata(incoming: &Announcement) -> Metadata {
    let (generation, node_id) = incoming.claim.process();
    Metadata {
        generation,
        node_id,
        version: incoming.digest.version,
        address: incoming.address,
        tags: SharedTags::default(),
        services: Vec::new(),
        wire: WireRange::CURRENT,
        maintenance: None,
    }
}
