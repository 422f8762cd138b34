//! The user event workload and its delivery check.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use rand::RngExt;
use rumord::member::{Delivery, EVENT_PAYLOAD_BYTES_MAX, EventRef, NodeId};
use rumord::protocol::Event;
use rumord::situation;
use rumord::time::Instant;

use super::fault::{Fault, Slot, name};
use super::heal::latest_accepted;
use super::script::{Batch, Script, Step};
use crate::engine::process::{Process, ProcessId};
use crate::engine::world::World;
use crate::rng::{Consumer, fork};

/// Maximum batches per run.
const BATCHES_MAX: usize = 8;
/// The longest time for which an event is under way without faults: the timeout of a fetch.
const TRANSIT: Duration = Duration::from_secs(5);
/// A larger payload is fetched at each hop of its broadcast.
const DATAGRAM_PAYLOAD_BYTES: usize = 1200;
const HOPS: u32 = 3;
/// Maximum events per batch.
const EVENTS_MAX: usize = 6;

/// A batch of events to publish.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Sending {
    /// The time since the start of the run.
    pub at: Duration,
    /// The node that acts.
    pub slot: Slot,
    /// The delivery guarantee.
    pub delivery: Delivery,
    /// The number of events.
    pub events: usize,
    /// The payload size.
    pub bytes: usize,
}

impl Sending {
    /// All coverage labels.
    pub const WORDS: [&'static str; 4] = [
        "at-most-once",
        "large-at-most-once",
        "at-least-once",
        "large-at-least-once",
    ];

    /// The coverage label.
    #[must_use]
    pub fn word(&self) -> &'static str {
        self.batch().word()
    }

    /// Payloads that are distinct for each `number`.
    #[must_use]
    pub fn bodies(&self, number: usize) -> Vec<Vec<u8>> {
        self.batch().bodies(number)
    }

    pub(super) fn batch(&self) -> Batch {
        Batch {
            delivery: self.delivery,
            events: self.events,
            bytes: self.bytes,
        }
    }
}

impl Batch {
    pub fn word(self) -> &'static str {
        let large = usize::from(self.bytes > DATAGRAM_PAYLOAD_BYTES);
        let place = match self.delivery {
            Delivery::AtMostOnce => 0,
            Delivery::AtLeastOnce => 2,
        };
        Sending::WORDS[place + large]
    }

    pub fn bodies(self, number: usize) -> Vec<Vec<u8>> {
        let body = |event: usize| vec![(number * EVENTS_MAX + event) as u8; self.bytes];
        (0..self.events).map(body).collect()
    }
}

impl fmt::Display for Sending {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, word) = (name(self.slot), self.delivery.as_str());
        let (events, bytes) = (self.events, self.bytes);
        write!(f, "{name} is sent {events} events {word} of {bytes} bytes")
    }
}

/// Generates the workload up to `ends`, in time order.
#[must_use]
pub fn draw_event_batches(seed: u64, nodes: usize, ends: Duration) -> Vec<Sending> {
    let mut rng = fork(seed, Consumer::Sendings);
    let count = rng.random_range(0..=BATCHES_MAX);
    let mut sendings: Vec<_> = (0..count)
        .map(|_| Sending {
            at: ends.mul_f64(rng.random_range(0.05..1.0)),
            slot: rng.random_range(0..nodes),
            delivery: if rng.random_bool(0.7) {
                Delivery::AtLeastOnce
            } else {
                Delivery::AtMostOnce
            },
            events: rng.random_range(1..=EVENTS_MAX),
            bytes: match rng.random_range(0..10) {
                0..7 => rng.random_range(0..=300),
                7 | 8 => rng.random_range(300..=1300),
                _ => rng.random_range(1300..=EVENT_PAYLOAD_BYTES_MAX),
            },
        })
        .collect();
    sendings.sort_by_key(|sending| sending.at);
    sendings
}

/// At-least-once events and the membership at the time of publication.
#[derive(Clone, Debug)]
pub struct Sent {
    pub sender: ProcessId,
    pub events: Vec<EventRef>,
    at: Instant,
    ready: BTreeSet<ProcessId>,
    /// The nodes that another member listed.
    known: BTreeSet<NodeId>,
    /// The nodes that the sender listed.
    pub listed: BTreeSet<NodeId>,
}

impl Sent {
    /// `events` were sent through `sender` just now.
    #[must_use]
    pub fn now(world: &World, sender: ProcessId, events: Vec<EventRef>) -> Self {
        // A member that is down is owed the events too.
        let ready = world
            .processes()
            .filter(|process| process.node.state().ready);
        let is_known = |member: &&Process| {
            let others = world.processes().filter(|it| it.name != member.name);
            let mut records = others.filter_map(|it| it.node.record_of(&member.name));
            records.any(|it| it.standing.node_id == member.node_id)
        };
        Sent {
            sender,
            events,
            at: world.now(),
            listed: world
                .process(sender)
                .node
                .records()
                .map(|it| it.standing.node_id)
                .collect(),
            known: world
                .processes()
                .filter(is_known)
                .map(|it| it.node_id)
                .collect(),
            ready: ready.map(|process| process.id).collect(),
        }
    }

    /// Whether `process`, or an earlier one with its data, was ready at the publication.
    pub fn is_owed_to(&self, process: &Process) -> bool {
        self.ready.iter().any(|&id| process.store.continues(id)) && !self.seems_to_predate(process)
    }

    /// Whether a revert has left no evidence that the node existed at the publication: no member had
    /// met it, and its own clock dates its first start later. It is then identical to a new member,
    /// which must skip the events.
    fn seems_to_predate(&self, process: &Process) -> bool {
        let first_start = Duration::from_millis(process.store.first_start_ms);
        !self.known.contains(&process.node_id)
            && self.at < Instant::ORIGIN + first_start + process.store.hidden_time
    }
}

/// Checks delivery within the core. If any node has an event, every node that was ready at
/// publication, or inherited such a node's data, must have it or a justified gap. The sender must
/// know which of the two.
///
/// # Errors
/// Describes the unmet condition.
pub fn pending(world: &World, core: &[ProcessId], sent: &[Sent]) -> Result<(), String> {
    for sending in sent {
        for &first in &sending.events {
            let identities: Vec<_> = world.identities(first).collect();
            for event in &identities {
                let may_be_lost = may_be_lost(world, sent, sending, event);
                all_have(world, core, sending, event, may_be_lost)?;
            }
            sender_knows(world, core, sending, identities.last().unwrap_or(&first))?;
        }
    }
    Ok(())
}

/// Checks that a member gets no event from before its first start, whatever the wall clocks show.
/// An event whose age cannot be known is delivered:
///
/// - A member loses its own age when its host reboots or is reverted.
/// - A peer cannot tell a member whose generation precedes that of the node it replaces from a
///   reverted one. Such members are in `taken_for_reverted`.
/// - A restarted holder counts an event's age from when it stored it, or from the reboot.
/// - The time that an event spends in transit is not counted, even if a fault holds it up.
/// - An at-most-once event has no age. A large one is in transit while its hops keep fetching it.
///
/// # Errors
/// Names such an event.
pub fn none_predates_a_member(
    world: &World,
    script: &Script,
    taken_for_reverted: &BTreeSet<NodeId>,
) -> Result<(), String> {
    for process in world.processes().filter(|it| !it.store.has_lost_age) {
        let first_start = Duration::from_millis(process.store.first_start_ms);
        for (at, event) in &process.events {
            let Event::User(event) = event else { continue };
            let reference = event.event_ref();
            let is_large = event.payload.len() > DATAGRAM_PAYLOAD_BYTES;
            let is_relayed = is_large && event.delivery == Delivery::AtMostOnce;
            let copies = world.processes().filter_map(|holder| {
                let stored = Duration::from_millis(*holder.store.stored_ms.get(&reference)?);
                let started = holder.clock.started;
                let has_restarted = Instant::ORIGIN + stored <= started && started <= *at;
                (has_restarted || (is_relayed && stored < first_start)).then_some(stored)
            });
            let dated = copies.fold(Duration::from_millis(event.unix_ms), Duration::max);
            let transit = TRANSIT * if is_large { HOPS } else { 1 };
            let predates = |sent| {
                sent + transit + held_up(script, sent, at.since(Instant::ORIGIN)) < first_start
            };
            situation::note_if("slow-broadcast-reaches-a-new-member", || {
                is_relayed && predates(Duration::from_millis(event.unix_ms))
            });
            if taken_for_reverted.contains(&process.node_id) {
                situation::note_if("old-event-for-a-member-of-unknown-age", || predates(dated));
            } else if predates(dated) {
                let name = &process.name;
                return Err(format!("{name}, new at {first_start:?}, has {reference:?}"));
            }
        }
    }
    Ok(())
}

/// Whether the node of `member` has run with a generation before that of another node of its name,
/// and a peer therefore takes it to be older than the simulation. The peer drops that age when it
/// meets the next node of the name, so this must be observed during the run.
pub fn is_taken_for_reverted(world: &World, member: &Process) -> bool {
    let generations = |is_own: bool| {
        let namesakes = world.processes().filter(|it| it.name == member.name);
        namesakes
            .filter(move |it| (it.node_id == member.node_id) == is_own)
            .flat_map(|it| [it.generation, it.node.state().generation])
    };
    let overestimates = |peer: &Process| {
        let age = peer
            .node
            .peer_age(&member.name, peer.clock.local(world.now()));
        age > Some(2 * world.now().since(Instant::ORIGIN))
    };
    generations(true).min() < generations(false).max() && world.processes().any(overestimates)
}

/// The longest that faults can have delayed messages between `from` and `to`.
fn held_up(script: &Script, from: Duration, to: Duration) -> Duration {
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
fn may_be_lost(world: &World, sent: &[Sent], sending: &Sent, event: &EventRef) -> bool {
    let overtakes = |other: &Sent| {
        let later = |it: &EventRef| it.origin == event.origin && it.generation > event.generation;
        other.events.first().is_some_and(later)
            && !world.process(other.sender).store.continues(sending.sender)
    };
    sent.iter().any(overtakes)
}

fn all_have(
    world: &World,
    core: &[ProcessId],
    sending: &Sent,
    event: &EventRef,
    may_be_lost: bool,
) -> Result<(), String> {
    let origin = &world.process(sending.sender).name;
    let core = || core.iter().map(|&id| world.process(id));
    let Some(holder) = core().find(|process| process.store.has(event)) else {
        return Ok(());
    };
    let is_retained = !world.has_expired(event) && event.generation <= latest_accepted(world);
    for process in core() {
        let obliged = sending.is_owed_to(process);
        let accepts = |process: &Process| match process.node.record_of(origin) {
            Some(record) if record.standing.generation >= event.generation => true,
            _ => is_retained,
        };
        let lost = process.store.has_lost(event);
        // A member cannot tell that it has the event under the number that replaced this one.
        let has_renumbered = || world.identities(*event).any(|it| process.store.has(&it));
        let justified =
            may_be_lost || (lost && has_renumbered()) || process.store.unobtainable.contains(event);
        situation::note_if("gap-for-a-renumbered-event", || lost && has_renumbered());
        let covered = process.store.has(event) || (lost && justified);
        if obliged && accepts(process) && accepts(holder) && !covered {
            let verb = if lost { "gave up on" } else { "lacks" };
            return Err(format!(
                "{} {verb} {event:?} of {origin}, which {} has",
                process.name, holder.name
            ));
        }
    }
    Ok(())
}

fn sender_knows(
    world: &World,
    core: &[ProcessId],
    sending: &Sent,
    event: &EventRef,
) -> Result<(), String> {
    let core = || core.iter().map(|&id| world.process(id));
    let Some(sender) = core().find(|process| process.store.continues(sending.sender)) else {
        return Ok(());
    };
    // Its clock was days ahead and has been corrected. Events of future generations are rejected.
    if sender.node.state().generation < event.generation {
        return Ok(());
    }
    let name = &sender.name;
    let Some(state) = sender.node.delivery(event) else {
        return Err(format!("{name} knows nothing of its {event:?}"));
    };
    if let Some(process) =
        core().find(|it| it.store.has_lost(event) && state.delivered.contains(&it.name))
    {
        return Err(format!(
            "{name} does not know that {} lost {event:?}",
            process.name
        ));
    }
    match core().find(|process| state.owed.contains(&process.name)) {
        Some(owed) => Err(format!(
            "{name} does not know that {} has {event:?}",
            owed.name
        )),
        None => Ok(()),
    }
}
