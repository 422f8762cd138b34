//! Checks that what a node reports about its events and its leave is true at the moment of the
//! report.
//!
//! - An *origin* publishes at-least-once events. It *owes* an event to a member until the member has
//!   acknowledged it. A member that cannot get an event reports a *gap* instead.
//! - A *holder* is any other member that has stored the event, and from which it can be fetched.
//! - A *leaver* is a node that leaves or announces a restart. It first *hands over* its events, by
//!   waiting for their acks, and then announces its departure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rumord::internals::member::{EventRange, EventRef, NodeName, Record, Status, StatusClaim};
use rumord::internals::protocol::{Event, EventCount};
use rumord::internals::situation;
use rumord::time::Instant;

use super::delivery::PublishedBatch;
use super::failure::Failure;
use crate::engine::process::{Process, ProcessId};
use crate::engine::world::World;

/// The progress of the checks.
#[derive(Default)]
pub struct Claims {
    /// The state of each origin at its last check.
    checked: BTreeMap<ProcessId, OriginState>,
    departures: BTreeMap<ProcessId, Departure>,
}

/// An origin's deliveries are checked again only when one of these has changed.
#[derive(Clone, Copy, PartialEq)]
struct OriginState {
    acks_received: u64,
    table_revision: u64,
    /// The batches that all nodes have published.
    batches: usize,
}

/// A leave or restart that has begun.
struct Departure {
    /// The end of its timeout, on the node's clock.
    timeout_at: Instant,
    /// The number of the node's events that have been searched for the completion.
    searched: usize,
    /// Whether the handover had ended at the last check.
    is_announced: bool,
    /// The members that have returned since then. Like absent ones, they fetch the events from a
    /// holder.
    latecomers: BTreeSet<NodeName>,
}

impl Claims {
    /// Call this before a node departs. A node that is not ready has nobody to wait for, so it may
    /// finish at once.
    pub fn expect_departure(&mut self, leaver: &Process, now: Instant, timeout: Duration) {
        let timeout = if leaver.node.state().ready {
            timeout
        } else {
            Duration::ZERO
        };
        self.departures.entry(leaver.id).or_insert(Departure {
            timeout_at: leaver.clock.local(now) + timeout,
            searched: leaver.events.len(),
            is_announced: false,
            latecomers: BTreeSet::new(),
        });
    }

    /// Checks the reports that are new. Call this after every event of the simulation that can
    /// change one.
    pub fn check(&mut self, world: &World, sent: &[PublishedBatch]) -> Result<(), Failure> {
        self.check_deliveries(world, sent)?;
        self.check_departures(world, sent)
    }

    /// Checks what each origin says about the delivery of its events.
    fn check_deliveries(&mut self, world: &World, sent: &[PublishedBatch]) -> Result<(), Failure> {
        for origin in world.up().filter(|process| process.store.has_published()) {
            let state = OriginState {
                acks_received: origin.node.stats().events.get(EventCount::Acks),
                table_revision: origin.node.revision(),
                batches: sent.len(),
            };
            let last_checked = self.checked.insert(origin.id, state);
            if last_checked != Some(state) {
                let mut own_batches = sent
                    .iter()
                    .filter(|batch| origin.store.continues(batch.sender));
                own_batches.try_for_each(|batch| check_delivery(world, origin, batch))?;
            }
        }
        Ok(())
    }

    /// Checks the leaves and announced restarts that have completed since the last call.
    fn check_departures(&mut self, world: &World, sent: &[PublishedBatch]) -> Result<(), Failure> {
        for (&id, departure) in &mut self.departures {
            let leaver = world.process(id);
            let searched = std::mem::replace(&mut departure.searched, leaver.events.len());
            // The two views differ only while a node announces its departure.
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
                    let time_left = departure.timeout_at.since(leaver.clock.local(world.now()));
                    check_handover(world, leaver, time_left, &departure.latecomers, sent)?;
                    check_announcement(world, leaver, time_left, acknowledged)?;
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
    let claim = observer
        .node
        .record_of(&member.name)
        .map(|record| record.claim);
    claim.is_some_and(|claim| {
        member.name != observer.name
            && claim.node_id == member.node_id
            && claim.status != Status::Left
            && (member.generation..=member.node.state().generation).contains(&claim.generation)
            && observer.node.status_of(&member.name).is_some()
    })
}

/// Checks that a member that is no longer `owed` an event has stored it, joined after it, or
/// reported its loss.
///
/// An ack covers all earlier events too. So it is enough to check the first and last event of the
/// batch, and the last event of each gap within it.
fn check_delivery(world: &World, origin: &Process, batch: &PublishedBatch) -> Result<(), Failure> {
    let (Some(&first), Some(&last)) = (batch.events.first(), batch.events.last()) else {
        return Ok(());
    };

    let gaps = world.processes().flat_map(|process| process.store.gaps());
    let lost = gaps
        .map(EventRange::last_event)
        .filter(|end| (first..last).contains(end));
    for event in BTreeSet::from_iter(lost.chain([first, last])) {
        // If the origin has renumbered the event, it tracks the delivery under the latest number.
        let event = world.identities(event).last().unwrap_or(event);
        let Some(state) = origin.node.delivery(&event) else {
            continue;
        };

        let is_report_true = |member: &Process| match member.disk.write_of(&event) {
            // The member has reported the loss, and the origin does not claim a delivery.
            _ if !state.delivered.contains(&member.name) && has_missed(world, member, event) => {
                true
            }
            // A write that is not synced yet must not have been acknowledged.
            Some(_) => false,
            // A gap or a rejection settles the event, but must not count as a delivery.
            None if member.store.has_lost(&event) || member.store.rejected.contains(&event) => {
                !state.delivered.contains(&member.name)
            }
            None => member.store.has(&event) || !batch.is_owed_to(member),
        };

        // After a revert, two processes have the listed generation, and either may have answered.
        let is_misreported = |member: &&Process| {
            let mut copies = world
                .processes()
                .filter(|process| process.name == member.name);
            !state.owed.contains(&member.name)
                && lists(origin, member)
                && !is_report_true(member)
                && !copies.any(|copy| lists(origin, copy) && is_report_true(copy))
        };
        if let Some(member) = world.processes().find(is_misreported) {
            let origin = &origin.name;
            let member = &member.name;
            let detail = format!("{member} has not stored {event:?}, but {origin} says {state:?}");
            return Err(failure(world, "reported-deliveries-are-true", detail));
        }
    }
    Ok(())
}

/// Whether a process of this name has reported `event` as missed. The report outlives a crash and a
/// wipe.
fn has_missed(world: &World, member: &Process, event: EventRef) -> bool {
    let runs = || {
        world
            .processes()
            .filter(|process| process.name == member.name)
    };
    runs().any(|run| run.store.rejected.contains(&event))
        || runs()
            .flat_map(|run| &run.events)
            .any(|(_, report)| match *report {
                Event::UserMissed { first, last } => {
                    let mut end = first;
                    end.sequence = last;
                    (first..=end).contains(&event)
                }
                _ => false,
            })
}

/// Checks that a leaver reports the events that it has not handed over: those that an active member
/// lacks, and those that a member is owed and no other process has stored.
///
/// It may give up events with `time_left` until its timeout only if a holder has left as well.
fn check_handover(
    world: &World,
    leaver: &Process,
    time_left: Duration,
    latecomers: &BTreeSet<NodeName>,
    sent: &[PublishedBatch],
) -> Result<(), Failure> {
    let others = || {
        world
            .processes()
            .filter(|process| process.name != leaver.name)
    };
    let is_owed = |batch: &&PublishedBatch| {
        others().any(|member| lists(leaver, member) && batch.is_owed_to(member))
    };
    let own_batches = sent.iter().filter(|batch| batch.sender == leaver.id);
    situation::note_if("leaver-owes-its-events-to-nobody", || {
        !own_batches.clone().all(|batch| is_owed(&batch))
    });

    // First count the events that are really lost, from the stores of all processes.
    let has = |member: &Process, event| {
        world
            .identities(event)
            .any(|identity| member.store.has(&identity))
    };
    let status = |member: &Process| leaver.node.status_of(&member.name);
    let is_lost = |batch: &PublishedBatch, event| {
        // Whether the leaver has no reason to wait for this process.
        let is_settled = |candidate: &Process| {
            has(candidate, event)
                || !batch.is_owed_to(candidate)
                || !batch.listed.contains(&candidate.node_id)
                || world
                    .identities(event)
                    .any(|event| has_missed(world, candidate, event))
        };
        // An ack stays valid when its sender restarts, so every process of the name counts.
        let lacks = |member: &Process| {
            lists(leaver, member)
                && status(member).is_some_and(Status::is_active)
                && !latecomers.contains(&member.name)
                && !others().any(|namesake| {
                    namesake.name == member.name
                        && (has(namesake, event)
                            || (lists(leaver, namesake) && is_settled(namesake)))
                })
        };
        !world.has_expired(&event)
            && (!others().any(|other| has(other, event)) || others().any(lacks))
    };

    let count_lost = |batch: &PublishedBatch| {
        batch
            .events
            .iter()
            .filter(|&&event| is_lost(batch, event))
            .count()
    };
    let lost: usize = own_batches.filter(is_owed).map(count_lost).sum();

    // Then look for the one excuse for giving up early.
    let batches_of_any_run = sent
        .iter()
        .filter(|batch| world.process(batch.sender).name == leaver.name);
    let has_holder_left = others()
        .filter(|peer| status(peer) == Some(Status::Left))
        .any(|peer| {
            let mut events = batches_of_any_run.clone().flat_map(|batch| &batch.events);
            events.any(|&event| has(peer, event) || has_missed(world, peer, event))
        });

    let name = &leaver.name;
    let store = &leaver.store;
    let reported = store.not_handed_over + store.partly_handed_over;
    if lost > reported {
        let detail = format!("{name} lost {lost} events and reported {reported}");
        return Err(failure(world, "leaving-hands-over-events", detail));
    }
    if reported > 0 && !time_left.is_zero() && !has_holder_left {
        let detail = format!("{name} gave up {reported} events {time_left:?} before its timeout");
        return Err(failure(world, "leaving-waits-for-events", detail));
    }
    Ok(())
}

/// Checks that the members that a leaver counts as having `acknowledged` no longer list it as
/// active.
///
/// If it completes with `time_left`, every active member must know, unless the leaver has seen it
/// exit. A member that restarts or is down for maintenance may instead learn of the leave from the
/// others.
fn check_announcement(
    world: &World,
    leaver: &Process,
    time_left: Duration,
    acknowledged: usize,
) -> Result<(), Failure> {
    let name = &leaver.name;
    let claim_at = |process: &Process| process.node.record_of(name).map(|record| record.claim);
    let Some(left) = claim_at(leaver).filter(|claim| claim.status == Status::Left) else {
        return Ok(());
    };

    let is_informed = |peer: &&Process| {
        let lists_as_active =
            |claim: StatusClaim| claim.process() == left.process() && claim.status.is_active();
        peer.name != *name && !claim_at(peer).is_some_and(lists_as_active)
    };
    let informed =
        BTreeSet::from_iter(world.processes().filter(is_informed).map(|peer| &peer.name));

    // Such a member fetches its table from one that has acknowledged the leave.
    let is_restarting = |member: &Record| {
        let mut departing = world
            .processes()
            .filter(|process| process.node.state().leaving);
        departing.any(|process| {
            process.name == member.name
                && process.node.state().generation == member.claim.generation
                && process.node.status_of(&process.name) != Some(Status::Left)
        })
    };
    let now = leaver.clock.local(world.now());
    let is_down_for_maintenance = |member: &Record| {
        let state = leaver.node.member(member.name.hash(), now);
        let is_down = member.claim.status == Status::Suspect
            && state.is_some_and(|state| {
                state.maintenance_ends.is_some()
                    && now.since(state.since) >= leaver.config.pause_tolerance
            });
        situation::note_if("leave-ends-while-a-host-is-down-for-maintenance", || {
            is_down
        });
        is_down
    };

    let has_exited = |member: &Record| {
        let decision = leaver.node.decision(&member.name);
        decision.is_some_and(|decision| decision.exited)
    };
    // A member can learn of the leave from the others only if one of them has acknowledged it.
    let can_learn_later = |member: &Record| {
        acknowledged > 0 && (is_restarting(member) || is_down_for_maintenance(member))
    };
    let mut must_know = leaver
        .node
        .records()
        .filter(|record| record.claim.status.is_active())
        .filter(|record| !has_exited(record) && !can_learn_later(record));

    if acknowledged > informed.len()
        || (!time_left.is_zero() && must_know.any(|record| !informed.contains(&record.name)))
    {
        let detail = format!(
            "{name} left {time_left:?} early with {acknowledged} acks, but only {informed:?} know"
        );
        return Err(failure(world, "reported-leaves-are-true", detail));
    }
    Ok(())
}
