//! Checks that user events reach the members that are owed them, and no newer members.
//!
//! - An at-least-once event is *owed* to every member that was ready when it was published.
//! - A *holder* is a member that has stored the event.
//! - A *gap* is a member's report that it has given up on some events.
//! - An origin may renumber an event. Its *identities* are all the numbers that it has had.
//! - The *survivors* are the nodes that run after all faults have ended.

use std::collections::BTreeSet;
use std::time::Duration;

use rumord::internals::situation;
use rumord::member::{Delivery, EventRef, NodeId, UserEvent};
use rumord::protocol::Event;
use rumord::time::Instant;

use super::liveness::latest_accepted_generation;
use crate::engine::process::{Process, ProcessId};
use crate::engine::world::World;
use crate::swarm::plan::events::DATAGRAM_PAYLOAD_BYTES;
use crate::swarm::plan::fault::Fault;
use crate::swarm::plan::script::{Script, Step};

/// The longest time for which an event is in transit without faults: the timeout of a fetch.
const TRANSIT_TIME: Duration = Duration::from_secs(5);
/// The hops that a broadcast is assumed to take.
const HOPS: u32 = 3;

/// At-least-once events and the membership at the time of publication.
#[derive(Clone, Debug)]
pub struct PublishedBatch {
    pub sender: ProcessId,
    pub events: Vec<EventRef>,
    at: Instant,
    /// The processes that were ready.
    ready: BTreeSet<ProcessId>,
    /// The nodes that another member listed.
    known: BTreeSet<NodeId>,
    /// The nodes that the sender listed.
    pub listed: BTreeSet<NodeId>,
}

impl PublishedBatch {
    /// Records that `sender` has just published `events`.
    #[must_use]
    pub fn now(world: &World, sender: ProcessId, events: Vec<EventRef>) -> Self {
        // A member that is down is owed the events too.
        let ready = world
            .processes()
            .filter(|process| process.node.state().ready);
        let is_known = |member: &&Process| {
            let others = world.others(member);
            let mut records = others.filter_map(|other| other.node.record_of(&member.name));
            records.any(|record| record.claim.node_id == member.node_id)
        };

        PublishedBatch {
            sender,
            events,
            at: world.now(),
            listed: world
                .process(sender)
                .node
                .records()
                .map(|record| record.claim.node_id)
                .collect(),
            known: world
                .processes()
                .filter(is_known)
                .map(|process| process.node_id)
                .collect(),
            ready: ready.map(|process| process.id).collect(),
        }
    }

    /// Whether `process`, or an earlier one with its data, was ready at the publication.
    pub fn is_owed_to(&self, process: &Process) -> bool {
        self.ready.iter().any(|&id| process.store.continues(id)) && !self.seems_to_predate(process)
    }

    /// Whether a revert has left no evidence that the node existed at the publication: no member
    /// had met it, and its own clock dates its first start later. It is then identical to a new
    /// member, which must skip the events.
    fn seems_to_predate(&self, process: &Process) -> bool {
        let first_start = Duration::from_millis(process.store.first_start_ms);
        !self.known.contains(&process.node_id)
            && self.at < Instant::ORIGIN + first_start + process.store.hidden_time
    }
}

/// Checks delivery among the survivors. If any node has an event, every node that was ready at
/// publication, or inherited such a node's data, must have it or a justified gap. The sender must
/// know which of the two each node has.
///
/// # Errors
/// Describes the unmet condition.
pub fn check_delivered(
    world: &World,
    survivors: &[ProcessId],
    sent: &[PublishedBatch],
) -> Result<(), String> {
    for batch in sent {
        for &first in &batch.events {
            let identities: Vec<_> = world.identities(first).collect();
            for event in &identities {
                let may_be_lost = may_be_lost(world, sent, batch, event);
                check_all_have(world, survivors, batch, event, may_be_lost)?;
            }
            check_sender_knows(world, survivors, batch, identities.last().unwrap_or(&first))?;
        }
    }
    Ok(())
}

/// Checks that a member gets no event from before its first start, whatever the wall clocks show.
///
/// The protocol delivers an event if it cannot know that the event is older than the member. The
/// check therefore excuses these cases:
///
/// - A member loses its own age when its host reboots or is reverted.
/// - A new member may start with a lower generation than the node that it replaces. To a peer it
///   then looks like an old member that was reverted. Such members are in `taken_for_reverted`.
/// - A restarted holder counts an event's age from when it stored it, or from the reboot.
/// - The time that an event spends in transit is not counted, even if a fault holds it up.
/// - An at-most-once event has no age. A large one is in transit while its hops keep fetching it.
///
/// # Errors
/// Names such an event.
pub fn check_no_old_events(
    world: &World,
    script: &Script,
    taken_for_reverted: &BTreeSet<NodeId>,
) -> Result<(), String> {
    for process in world
        .processes()
        .filter(|process| !process.store.has_lost_age)
    {
        let first_start = Duration::from_millis(process.store.first_start_ms);
        for (at, event) in &process.events {
            let Event::User(event) = event else { continue };
            let received = at.since(Instant::ORIGIN);
            let transit = TRANSIT_TIME * if is_large(event) { HOPS } else { 1 };
            let predates_member =
                |sent| sent + transit + fault_delay(script, sent, received) < first_start;

            situation::note_if("slow-broadcast-reaches-a-new-member", || {
                is_relayed_without_age(event)
                    && predates_member(Duration::from_millis(event.unix_ms))
            });
            let is_old = predates_member(apparent_time(world, event, first_start, *at));
            if taken_for_reverted.contains(&process.node_id) {
                situation::note_if("old-event-for-a-member-of-unknown-age", || is_old);
            } else if is_old {
                let name = &process.name;
                let event = event.event_ref();
                return Err(format!("{name}, new at {first_start:?}, has {event:?}"));
            }
        }
    }
    Ok(())
}

fn is_large(event: &UserEvent) -> bool {
    event.payload.len() > DATAGRAM_PAYLOAD_BYTES
}

fn is_relayed_without_age(event: &UserEvent) -> bool {
    is_large(event) && event.delivery == Delivery::AtMostOnce
}

/// The latest time at which `event` can seem to have been sent, to a member that was new at
/// `first_start`. The event is as young as the latest copy whose holder could not know its age.
fn apparent_time(
    world: &World,
    event: &UserEvent,
    first_start: Duration,
    received: Instant,
) -> Duration {
    let reference = event.event_ref();
    let undated_copies = world.processes().filter_map(|holder| {
        let stored = Duration::from_millis(*holder.store.stored_ms.get(&reference)?);
        let has_restarted = (Instant::ORIGIN + stored..=received).contains(&holder.clock.started);
        let is_earlier_hop = is_relayed_without_age(event) && stored < first_start;
        (has_restarted || is_earlier_hop).then_some(stored)
    });
    undated_copies.fold(Duration::from_millis(event.unix_ms), Duration::max)
}

/// Whether a peer mistakes `member` for a reverted node, and so for one that is older than the
/// simulation. That happens if `member` has had a lower generation than another node of its name.
///
/// The peer drops that age when it meets the next node of the name, so this must be observed during
/// the run.
pub fn is_taken_for_reverted(world: &World, member: &Process) -> bool {
    let generations = |process: &Process| [process.generation, process.node.state().generation];
    let own_runs = world
        .namesakes(member)
        .filter(|process| process.node_id == member.node_id);
    let other_runs = world
        .namesakes(member)
        .filter(|process| process.node_id != member.node_id);
    let lowest_own = own_runs.flat_map(generations).min();
    let highest_other = other_runs.flat_map(generations).max();
    let is_behind = highest_other.is_some_and(|other| lowest_own.is_none_or(|own| own < other));

    let overestimates = |peer: &Process| {
        let age = peer
            .node
            .peer_age(&member.name, peer.clock.local(world.now()));
        age.is_some_and(|age| age > 2 * world.now().since(Instant::ORIGIN))
    };
    is_behind && world.processes().any(overestimates)
}

/// The longest that faults can have delayed messages between `from` and `to`.
fn fault_delay(script: &Script, from: Duration, to: Duration) -> Duration {
    let delays = script
        .steps
        .iter()
        .filter_map(|&(at, ref step)| match *step {
            Step::Fault(
                Fault::Pause(_, length)
                | Fault::Outage(_, length)
                | Fault::BlockIo(_, length)
                | Fault::Starve(_, length)
                | Fault::SlowTimers(_, _, length)
                | Fault::Hold(_, _, length),
            ) => (at <= to && from <= at + length).then_some(length),
            _ => None,
        });
    delays.sum()
}

/// Whether a gap may stand in for `event` although an alive member retains it: its origin
/// lost its data directory and went on to send events that can overtake it.
fn may_be_lost(
    world: &World,
    sent: &[PublishedBatch],
    batch: &PublishedBatch,
    event: &EventRef,
) -> bool {
    let overtakes = |other: &PublishedBatch| {
        let later =
            |first: &EventRef| first.origin == event.origin && first.generation > event.generation;
        other.events.first().is_some_and(later)
            && !world.process(other.sender).store.continues(batch.sender)
    };
    sent.iter().any(overtakes)
}

/// Checks that if one survivor has `event`, all to which it is owed have it or a justified gap.
fn check_all_have(
    world: &World,
    survivors: &[ProcessId],
    batch: &PublishedBatch,
    event: &EventRef,
    may_be_lost: bool,
) -> Result<(), String> {
    let origin = &world.process(batch.sender).name;
    let survivors = || survivors.iter().map(|&id| world.process(id));
    let Some(holder) = survivors().find(|process| process.store.has(event)) else {
        return Ok(());
    };

    let is_retained =
        !world.has_expired(event) && event.generation <= latest_accepted_generation(world);
    for process in survivors() {
        let is_owed = batch.is_owed_to(process);
        // A node that lists this or a later generation of the origin must take the event. Any other
        // node must take it only if it has not expired and its generation is not from the future.
        let accepts = |process: &Process| match process.node.record_of(origin) {
            Some(record) if record.claim.generation >= event.generation => true,
            _ => is_retained,
        };

        let lost = process.store.has_lost(event);
        // A member that has the event under another number cannot tell that it is the same one, so
        // it may report a gap for this number.
        let has_renumbered = || {
            world
                .identities(*event)
                .any(|identity| process.store.has(&identity))
        };
        let justified =
            may_be_lost || (lost && has_renumbered()) || process.store.unobtainable.contains(event);
        situation::note_if("gap-for-a-renumbered-event", || lost && has_renumbered());

        let covered = process.store.has(event) || (lost && justified);
        if is_owed && accepts(process) && accepts(holder) && !covered {
            let verb = if lost { "gave up on" } else { "lacks" };
            return Err(format!(
                "{} {verb} {event:?} of {origin}, which {} has",
                process.name, holder.name
            ));
        }
    }
    Ok(())
}

/// Checks that the sender no longer owes `event` to a survivor, and counts no lost copy as
/// delivered.
fn check_sender_knows(
    world: &World,
    survivors: &[ProcessId],
    batch: &PublishedBatch,
    event: &EventRef,
) -> Result<(), String> {
    let survivors = || survivors.iter().map(|&id| world.process(id));
    let Some(sender) = survivors().find(|process| process.store.continues(batch.sender)) else {
        return Ok(());
    };

    // The sender's clock was days ahead and has been corrected. Events of future generations are
    // rejected.
    if sender.node.state().generation < event.generation {
        return Ok(());
    }

    let name = &sender.name;
    let Some(state) = sender.node.delivery(event) else {
        return Err(format!("{name} knows nothing of its {event:?}"));
    };
    if let Some(process) = survivors()
        .find(|process| process.store.has_lost(event) && state.delivered.contains(&process.name))
    {
        return Err(format!(
            "{name} does not know that {} lost {event:?}",
            process.name
        ));
    }

    match survivors().find(|process| state.owed.contains(&process.name)) {
        Some(owed) => Err(format!(
            "{name} does not know that {} has {event:?}",
            owed.name
        )),
        None => Ok(()),
    }
}
