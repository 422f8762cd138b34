//! Checks that what a node reports about its events and its leave is true at the moment of the report.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rumord::member::{EventRange, EventRef, NodeName, Record, Status};
use rumord::protocol::{Event, EventCount};
use rumord::situation;
use rumord::time::Instant;

use super::events::Sent;
use super::failure::Failure;
use crate::engine::process::{Process, ProcessId};
use crate::engine::world::World;

/// The progress of the checks.
#[derive(Default)]
pub struct Claims {
    /// For each origin, its received acks, its table revision and the batches sent at its last check.
    checked: BTreeMap<ProcessId, (u64, u64, usize)>,
    departures: BTreeMap<ProcessId, Departure>,
}

/// A leave or restart that has begun.
struct Departure {
    /// The end of its timeout, on the node's clock.
    timeout_at: Instant,
    /// The number of the node's events that have been searched for the completion.
    searched: usize,
    /// Whether the handover had ended at the last check.
    is_announced: bool,
    /// The members that have returned since then. Like absent ones, they fetch the events from a holder.
    latecomers: BTreeSet<NodeName>,
}

impl Claims {
    /// Call this before a node departs. One that is not ready has nobody to wait for.
    pub fn expect_departure(&mut self, leaver: &Process, now: Instant, timeout: Duration) {
        let timeout = timeout * u32::from(leaver.node.state().ready);
        self.departures.entry(leaver.id).or_insert(Departure {
            timeout_at: leaver.clock.local(now) + timeout,
            searched: leaver.events.len(),
            is_announced: false,
            latecomers: BTreeSet::new(),
        });
    }

    /// Checks the reports that are new. Call this after every event of the simulation that can change
    /// one.
    pub fn check(&mut self, world: &World, sent: &[Sent]) -> Result<(), Failure> {
        for origin in world.up().filter(|it| it.store.has_published()) {
            let acks = origin.node.stats().events.get(EventCount::Acks);
            let state = (acks, origin.node.revision(), sent.len());
            if self.checked.insert(origin.id, state) != Some(state) {
                let mut own = sent.iter().filter(|it| origin.store.continues(it.sender));
                own.try_for_each(|batch| check_delivery(world, origin, batch))?;
            }
        }
        for (&id, departure) in &mut self.departures {
            let leaver = world.process(id);
            let searched = std::mem::replace(&mut departure.searched, leaver.events.len());
            let is_announced = leaver.node.view() != leaver.node.lookup_view();
            let was_announced = std::mem::replace(&mut departure.is_announced, is_announced);

            for (_, event) in &leaver.events[searched..] {
                if let Event::Member(change) = event
                    && was_announced
                    && !change.from.is_some_and(Status::is_active)
                    && change.to.is_active()
                {
                    situation::note("member-returns-after-the-handover");
                    departure.latecomers.insert(change.member.clone());
                }
                if let Event::LeaveCompleted { acknowledged, .. } = *event {
                    let early = departure.timeout_at.since(leaver.clock.local(world.now()));
                    check_handover(world, leaver, early, &departure.latecomers, sent)?;
                    check_announcement(world, leaver, early, acknowledged)?;
                }
            }
        }
        Ok(())
    }
}

fn failure(world: &World, invariant: &str, detail: String) -> Failure {
    Failure {
        invariant: invariant.to_owned(),
        at: world.now(),
        detail,
    }
}

/// Whether `observer` lists this very process, and not as having left. Clones share a node id, but
/// not their events.
fn lists(observer: &Process, member: &Process) -> bool {
    let standing = observer.node.record_of(&member.name).map(|it| it.standing);
    standing.is_some_and(|it| {
        member.name != observer.name
            && it.node_id == member.node_id
            && it.status != Status::Left
            && (member.generation..=member.node.state().generation).contains(&it.generation)
            && observer.node.status_of(&member.name).is_some()
    })
}

/// A member that is no longer `owed` an event has stored it, joined after it, or reported its loss.
/// Acks are cumulative, so the ends of a batch and of its gaps stand for all of it.
fn check_delivery(world: &World, origin: &Process, batch: &Sent) -> Result<(), Failure> {
    let (Some(&first), Some(&last)) = (batch.events.first(), batch.events.last()) else {
        return Ok(());
    };
    let gaps = world.processes().flat_map(|it| it.store.gaps());
    let lost = gaps
        .map(EventRange::last_event)
        .filter(|it| (first..last).contains(it));
    for event in BTreeSet::from_iter(lost.chain([first, last])) {
        let event = world.identities(event).last().unwrap_or(event);
        let Some(state) = origin.node.delivery(&event) else {
            continue;
        };
        let is_true_of = |member: &Process| match member.disk.write_of(&event) {
            _ if !state.delivered.contains(&member.name) && has_missed(world, member, event) => {
                true
            }
            Some(_) => false,
            None if member.store.has_lost(&event) || member.store.rejected.contains(&event) => {
                !state.delivered.contains(&member.name)
            }
            None => member.store.has(&event) || !batch.is_owed_to(member),
        };
        // After a revert, two processes have the listed generation, and either may have answered.
        let is_false = |member: &&Process| {
            let mut copies = world.processes().filter(|it| it.name == member.name);
            !state.owed.contains(&member.name)
                && lists(origin, member)
                && !is_true_of(member)
                && !copies.any(|it| lists(origin, it) && is_true_of(it))
        };
        if let Some(member) = world.processes().find(is_false) {
            let (origin, member) = (&origin.name, &member.name);
            let detail = format!("{member} has not stored {event:?}, but {origin} says {state:?}");
            return Err(failure(world, "reported-deliveries-are-true", detail));
        }
    }
    Ok(())
}

/// Whether a process of this name has reported `event` as missed. The report outlives a crash and a wipe.
fn has_missed(world: &World, member: &Process, event: EventRef) -> bool {
    let runs = || world.processes().filter(|it| it.name == member.name);
    runs().any(|it| it.store.rejected.contains(&event))
        || runs().flat_map(|it| &it.events).any(|(_, it)| match *it {
            Event::UserMissed { first, last } => {
                let mut end = first;
                end.sequence = last;
                (first..=end).contains(&event)
            }
            _ => false,
        })
}

/// A leaver reports every event that an active member lacks, or that one of its members is owed and no
/// other process has stored. It gives events up `early` only if a holder has left with it.
fn check_handover(
    world: &World,
    leaver: &Process,
    early: Duration,
    latecomers: &BTreeSet<NodeName>,
    sent: &[Sent],
) -> Result<(), Failure> {
    let others = || world.processes().filter(|it| it.name != leaver.name);
    let is_owed = |batch: &&Sent| others().any(|it| lists(leaver, it) && batch.is_owed_to(it));
    let own = sent.iter().filter(|it| it.sender == leaver.id);
    situation::note_if("leaver-owes-its-events-to-nobody", || {
        !own.clone().all(|it| is_owed(&it))
    });
    let has = |member: &Process, event| world.identities(event).any(|it| member.store.has(&it));
    let status = |member: &Process| leaver.node.status_of(&member.name);
    let is_lost = |batch: &Sent, event| {
        let is_settled = |it: &Process| {
            has(it, event)
                || !batch.is_owed_to(it)
                || !batch.listed.contains(&it.node_id)
                || world
                    .identities(event)
                    .any(|event| has_missed(world, it, event))
        };
        // An ack stays valid when its sender restarts.
        let lacks = |member: &Process| {
            lists(leaver, member)
                && status(member).is_some_and(Status::is_active)
                && !latecomers.contains(&member.name)
                && !others().any(|it| {
                    it.name == member.name
                        && (has(it, event) || (lists(leaver, it) && is_settled(it)))
                })
        };
        !world.has_expired(&event) && (!others().any(|it| has(it, event)) || others().any(lacks))
    };
    let count_lost = |batch: &Sent| {
        batch
            .events
            .iter()
            .filter(|&&it| is_lost(batch, it))
            .count()
    };
    let lost: usize = own.filter(is_owed).map(count_lost).sum();
    let of_any_run = sent
        .iter()
        .filter(|it| world.process(it.sender).name == leaver.name);
    let has_company = others()
        .filter(|it| status(it) == Some(Status::Left))
        .any(|peer| {
            let mut events = of_any_run.clone().flat_map(|it| &it.events);
            events.any(|&it| has(peer, it) || has_missed(world, peer, it))
        });
    let (name, store) = (&leaver.name, &leaver.store);
    let reported = store.not_handed_over + store.partly_handed_over;
    if lost > reported {
        let detail = format!("{name} lost {lost} events and reported {reported}");
        return Err(failure(world, "leaving-hands-over-events", detail));
    }
    if reported > 0 && !early.is_zero() && !has_company {
        let detail = format!("{name} gave up {reported} events {early:?} before its timeout");
        return Err(failure(world, "leaving-waits-for-events", detail));
    }
    Ok(())
}

/// The members that a leaver counts as having `acknowledged` no longer list it as active. If it
/// completes `early`, those include all of its active members that it has not seen exit. A member that
/// restarts or is down for maintenance may learn of the leave from them.
fn check_announcement(
    world: &World,
    leaver: &Process,
    early: Duration,
    acknowledged: usize,
) -> Result<(), Failure> {
    let name = &leaver.name;
    let standing_at = |it: &Process| it.node.record_of(name).map(|it| it.standing);
    let Some(left) = standing_at(leaver).filter(|it| it.status == Status::Left) else {
        return Ok(());
    };
    let is_informed = |it: &&Process| {
        it.name != *name
            && !standing_at(it)
                .is_some_and(|it| it.instance() == left.instance() && it.status.is_active())
    };
    let informed = BTreeSet::from_iter(world.processes().filter(is_informed).map(|it| &it.name));
    let is_restarting = |member: &Record| {
        let mut departing = world.processes().filter(|it| it.node.state().leaving);
        departing.any(|it| {
            it.name == member.name
                && it.node.state().generation == member.standing.generation
                && it.node.status_of(&it.name) != Some(Status::Left)
        })
    };
    let now = leaver.clock.local(world.now());
    let is_down_for_maintenance = |member: &Record| {
        let state = leaver.node.member(member.name.hash(), now);
        let is_down = member.standing.status == Status::Suspect
            && state.is_some_and(|state| {
                state.maintenance_ends.is_some()
                    && now.since(state.since) >= leaver.config.pause_tolerance
            });
        situation::note_if("leave-ends-while-a-host-is-down-for-maintenance", || {
            is_down
        });
        is_down
    };

    let mut active = leaver
        .node
        .records()
        .filter(|it| it.standing.status.is_active())
        .filter(|it| !leaver.node.decision(&it.name).is_some_and(|it| it.exited))
        .filter(|it| acknowledged == 0 || !(is_restarting(it) || is_down_for_maintenance(it)));
    if acknowledged > informed.len()
        || (!early.is_zero() && active.any(|it| !informed.contains(&it.name)))
    {
        let detail = format!(
            "{name} left {early:?} early with {acknowledged} acks, but only {informed:?} know"
        );
        return Err(failure(world, "reported-leaves-are-true", detail));
    }
    Ok(())
}
