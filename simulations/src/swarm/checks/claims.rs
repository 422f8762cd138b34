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

        let is_report_true = |member: &Process| {
            let counts_as_delivered = state.delivered.contains(&member.name);
            let store = &member.store;
            if !counts_as_delivered && has_missed(world, member, event) {
                true
            } else if member.disk.write_of(&event).is_some() {
                // A write that is not synced yet must not have been acknowledged.
                false
            } else if store.has_lost(&event) || store.rejected.contains(&event) {
                // A gap or a rejection settles the event, but must not count as a delivery.
                !counts_as_delivered
            } else {
                store.has(&event) || !batch.is_owed_to(member)
            }
        };

        // After a revert, two processes have the listed generation, and either may have answered.
        let is_misreported = |member: &&Process| {
            let mut listed = world.namesakes(member).filter(|it| lists(origin, it));
            !state.owed.contains(&member.name)
                && lists(origin, member)
                && !listed.any(is_report_true)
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
    let covers_event = |(_, report): &(Instant, Event)| match *report {
        Event::UserMissed { first, last } => {
            let mut end = first;
            end.sequence = last;
            (first..=end).contains(&event)
        }
        _ => false,
    };
    let mut runs = world.namesakes(member);
    runs.any(|run| run.store.rejected.contains(&event) || run.events.iter().any(covers_event))
}

/// Whether `process` has stored `event` under any of the numbers that it has had.
fn has_stored(world: &World, process: &Process, event: EventRef) -> bool {
    let mut identities = world.identities(event);
    identities.any(|identity| process.store.has(&identity))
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
    let lost = count_lost_events(world, leaver, latecomers, sent);
    let name = &leaver.name;
    let store = &leaver.store;
    let reported = store.not_handed_over + store.partly_handed_over;
    if lost > reported {
        let detail = format!("{name} lost {lost} events and reported {reported}");
        return Err(failure(world, "leaving-hands-over-events", detail));
    }
    if reported > 0 && !time_left.is_zero() && !has_holder_left(world, leaver, sent) {
        let detail = format!("{name} gave up {reported} events {time_left:?} before its timeout");
        return Err(failure(world, "leaving-waits-for-events", detail));
    }
    Ok(())
}

/// The number of a leaver's events that are really lost, according to the stores of all processes.
fn count_lost_events(
    world: &World,
    leaver: &Process,
    latecomers: &BTreeSet<NodeName>,
    sent: &[PublishedBatch],
) -> usize {
    let listed = || world.others(leaver).filter(|member| lists(leaver, member));
    let is_awaited = |member: &&Process| {
        let status = leaver.node.status_of(&member.name);
        status.is_some_and(Status::is_active) && !latecomers.contains(&member.name)
    };

    let (owed, owed_to_nobody): (Vec<_>, Vec<_>) = sent
        .iter()
        .filter(|batch| batch.sender == leaver.id)
        .partition(|batch| listed().any(|member| batch.is_owed_to(member)));
    situation::note_if("leaver-owes-its-events-to-nobody", || {
        !owed_to_nobody.is_empty()
    });

    let mut lost = 0;
    for batch in owed {
        for &event in batch
            .events
            .iter()
            .filter(|event| !world.has_expired(event))
        {
            let has_holder = world
                .others(leaver)
                .any(|other| has_stored(world, other, event));
            let mut awaited = listed().filter(is_awaited);
            if !has_holder || awaited.any(|member| !is_settled(world, leaver, member, batch, event))
            {
                lost += 1;
            }
        }
    }
    lost
}

/// Whether the leaver has no reason to wait until `member` acknowledges this event of `batch`.
fn is_settled(
    world: &World,
    leaver: &Process,
    member: &Process,
    batch: &PublishedBatch,
    event: EventRef,
) -> bool {
    let is_excused = |run: &Process| {
        !batch.is_owed_to(run)
            || !batch.listed.contains(&run.node_id)
            || world.identities(event).any(|it| has_missed(world, run, it))
    };
    // An ack stays valid when its sender restarts, so every process of the name counts.
    let mut runs = world.namesakes(member);
    runs.any(|run| has_stored(world, run, event) || (lists(leaver, run) && is_excused(run)))
}

/// Whether the leaver lists a member as left that has stored or missed an event of any of its runs.
fn has_holder_left(world: &World, leaver: &Process, sent: &[PublishedBatch]) -> bool {
    let has_left = |peer: &&Process| leaver.node.status_of(&peer.name) == Some(Status::Left);
    let is_own = |batch: &&PublishedBatch| world.process(batch.sender).name == leaver.name;
    world.others(leaver).filter(has_left).any(|peer| {
        let mut events = sent.iter().filter(is_own).flat_map(|batch| &batch.events);
        events.any(|&event| has_stored(world, peer, event) || has_missed(world, peer, event))
    })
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

    let has_exited = |member: &Record| {
        let decision = leaver.node.decision(&member.name);
        decision.is_some_and(|decision| decision.exited)
    };
    // A member can learn of the leave from the others only if one of them has acknowledged it.
    let can_learn_later = |member: &Record| {
        acknowledged > 0
            && (is_restarting(world, member) || is_down_for_maintenance(world, leaver, member))
    };
    let mut must_know = leaver
        .node
        .records()
        .filter(|record| record.claim.status.is_active())
        .filter(|record| !has_exited(record) && !can_learn_later(record));

    let overcounts = acknowledged > informed.len();
    let ends_early =
        !time_left.is_zero() && must_know.any(|record| !informed.contains(&record.name));
    if overcounts || ends_early {
        let detail = format!(
            "{name} left {time_left:?} early with {acknowledged} acks, but only {informed:?} know"
        );
        return Err(failure(world, "reported-leaves-are-true", detail));
    }
    Ok(())
}

/// Whether the process that `member` describes is departing without a leave. After its restart, it
/// fetches the table from another member.
fn is_restarting(world: &World, member: &Record) -> bool {
    world.processes().any(|process| {
        let state = process.node.state();
        process.name == member.name
            && state.leaving
            && state.generation == member.claim.generation
            && process.node.status_of(&process.name) != Some(Status::Left)
    })
}

/// Whether `observer` has suspected `member`, which is in maintenance, for the whole pause tolerance.
fn is_down_for_maintenance(world: &World, observer: &Process, member: &Record) -> bool {
    let now = observer.clock.local(world.now());
    let state = observer.node.member(member.name.hash(), now);
    let is_down = member.claim.status == Status::Suspect
        && state.is_some_and(|state| {
            state.maintenance_ends.is_some()
                && now.since(state.since) >= observer.config.pause_tolerance
        });
    situation::note_if("leave-ends-while-a-host-is-down-for-maintenance", || {
        is_down
    });
    is_down
}
