//! Checks that every dead verdict has a cause.
//!
//! A node may declare a running member dead only if faults have separated those two for about the
//! pause tolerance. Every other node that reports the death must have it from such a verdict.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use rumord::member::{Generation, Incarnation, NodeName, Status};
use rumord::protocol::{Config, Event, EventKind, MemberEvent};
use rumord::time::Instant;

use super::failure::Failure;
use super::history::FaultHistory;
use crate::engine::process::{Process, ProcessId};
use crate::engine::world::World;

/// Faults justify a verdict for this many pause tolerances plus [`EVIDENCE_TIME`].
const EVIDENCE_TOLERANCES: u32 = 3;
/// See [`EVIDENCE_TOLERANCES`].
const EVIDENCE_TIME: Duration = Duration::from_secs(5);
/// A separation that adds up to this share of the pause tolerance justifies a verdict. Ordinary packet
/// loss can account for the rest.
const SEPARATED_SHARE: f64 = 0.8;
/// The resolution at which a separation is measured.
const SAMPLE: Duration = Duration::from_millis(20);
/// The samples that two processes need to learn of each other, which allows for retries of a join.
const MEETING_SAMPLES: usize = 100;

/// The time for which a fault justifies a first-hand verdict.
pub(super) fn evidence_time(config: &Config) -> Duration {
    EVIDENCE_TOLERANCES * config.pause_tolerance + EVIDENCE_TIME
}

/// The progress of the verdict checks.
#[derive(Debug, Default)]
pub struct Judge {
    heard: BTreeMap<ProcessId, usize>,
    /// The justified verdicts.
    declared: BTreeSet<Claim>,
    evicted: BTreeSet<(NodeName, Generation)>,
    removals: Removals,
}

/// Up to which generation an observer has forgotten a member, and when.
#[derive(Debug, Default)]
struct Removals(BTreeMap<(ProcessId, NodeName), (Generation, Instant)>);

impl Removals {
    /// Checks that a node never reports a forgotten generation again. A generation that still runs may
    /// return once its removal has expired.
    fn note(
        &mut self,
        world: &World,
        observer: &Process,
        at: Instant,
        event: &MemberEvent,
    ) -> Result<(), Failure> {
        let of_member = (observer.id, event.member.clone());
        let (fence, removed_at) = self.0.entry(of_member).or_default();
        if event.kind == EventKind::MemberForgotten {
            (*fence, *removed_at) = (event.generation.max(*fence), at);
        } else if event.generation == *fence
            && at.since(*removed_at) >= observer.config.dead_retention
            && running(world, event).is_some()
        {
            *fence = Generation(fence.0.saturating_sub(1));
        } else if event.generation <= *fence && event.member != observer.name {
            return Err(Failure {
                invariant: "the-forgotten-stay-so".to_owned(),
                at,
                detail: format!("{} on {}: {event:?}", observer.name, observer.id),
            });
        }
        Ok(())
    }
}

/// The generation and incarnation declared dead.
type Claim = (NodeName, Generation, Incarnation);

impl Judge {
    /// A running, reachable member that has not recently stalled beyond the tolerance is never
    /// declared dead.
    ///
    /// # Errors
    /// The first verdict that nothing excuses.
    pub fn invariant_nobody_alive_is_buried(
        &mut self,
        world: &World,
        history: &FaultHistory,
    ) -> Result<(), Failure> {
        let mut news = Vec::new();
        for observer in world.processes() {
            let heard = self.heard.insert(observer.id, observer.events.len());
            for &(at, ref event) in &observer.events[heard.unwrap_or(0)..] {
                let Event::Member(event) = event else {
                    continue;
                };
                self.removals.note(world, observer, at, event)?;
                if event.kind == EventKind::MemberDead {
                    news.push(Verdict {
                        world,
                        history,
                        observer,
                        at,
                        event,
                    });
                }
            }
        }
        news.sort_by_key(|verdict| verdict.at);
        for verdict in news {
            let (name, generation, _) = claim(verdict.event);
            // A member accepts its eviction in its current incarnation, which may be a later one.
            let is_repeated = match verdict.observer.name == name {
                true => self.evicted.contains(&(name.clone(), generation)),
                false => verdict.rule() == "told" && self.declared.contains(&claim(verdict.event)),
            };
            if !is_repeated && !verdict.is_justified() {
                return Err(verdict.failure());
            }
            self.declared.insert(claim(verdict.event));
            if verdict.rule() == "degraded" {
                self.evicted.insert((name, generation));
            }
        }
        Ok(())
    }
}

fn claim(event: &MemberEvent) -> Claim {
    (event.member.clone(), event.generation, event.incarnation)
}

/// A verdict reported by one node.
struct Verdict<'a> {
    world: &'a World,
    history: &'a FaultHistory,
    observer: &'a Process,
    at: Instant,
    event: &'a MemberEvent,
}

impl Verdict<'_> {
    fn is_justified(&self) -> bool {
        let Some(member) = running(self.world, self.event) else {
            return true;
        };
        let (observer, relays) = (self.observer.address, self.relays());
        let separated = self.recent().filter(|&at| {
            self.history
                .separates(observer, member.address, &relays, at)
        });
        let separated = Vec::from_iter(separated);
        let tolerance = self.observer.config.pause_tolerance;
        let is_long = SAMPLE * separated.len() as u32 >= tolerance.mul_f64(SEPARATED_SHARE);
        let is_enough = match self.rule() {
            "told" => false,
            // Packet loss leads to an eviction before the tolerance has passed, but a pause must not.
            "degraded" => {
                is_long
                    || separated
                        .iter()
                        .any(|&at| self.history.is_cut(observer, member.address, at))
            }
            _ => is_long,
        };
        // A node without other peers cannot tell its own fault from the member's.
        let is_alone = relays.iter().all(Option::is_none);
        is_enough && (is_alone || self.is_forced(member) || self.has_witness(member))
    }

    /// The sampled times at which a fault can have contributed to the verdict.
    fn recent(&self) -> impl Iterator<Item = Instant> {
        self.samples(evidence_time(&self.observer.config))
    }

    /// Evenly spaced times within `length` before the verdict.
    fn samples(&self, length: Duration) -> impl Iterator<Item = Instant> {
        let count = length.div_duration_f64(SAMPLE) as u32;
        (0..=count).map(|it| self.at.before(SAMPLE * it))
    }

    fn has_witness(&self, member: &Process) -> bool {
        let is_third = |it: &&Process| it.name != member.name && it.name != self.observer.name;
        let others = Vec::from_iter(self.world.processes().filter(is_third).map(|it| it.address));
        self.recent()
            .any(|at| self.history.has_witness(member.address, &others, at))
    }

    /// The other processes that have run recently. Only those have an address that still run, that could
    /// meet the observer before the suspicion, and that it lists as active.
    fn relays(&self) -> Vec<Option<SocketAddr>> {
        let since = self.at.before(evidence_time(&self.observer.config));
        let others = self.world.processes().filter(|it| {
            it.name != self.observer.name
                && it.name != self.event.member
                && it.ended_at.is_none_or(|at| at > since)
        });
        let suspected_at = self.at.before(self.observer.config.pause_tolerance);
        let has_met = |relay: &Process| {
            let times = (0..).map(|it| relay.clock.started + SAMPLE * it);
            let earlier = times.take_while(|&at| at <= suspected_at);
            let is_open = |at: &Instant| {
                !self
                    .history
                    .is_broken(self.observer.address, relay.address, *at)
            };
            earlier.filter(is_open).nth(MEETING_SAMPLES).is_some()
        };
        let is_usable = |relay: &Process| {
            relay.ended_at.is_none() && has_met(relay) && self.lists_active(relay)
        };
        others
            .map(|it| is_usable(it).then_some(it.address))
            .collect()
    }

    /// Whether the observer listed `other` as active at the time of the verdict. A death that came with the table
    /// of a join has no event, so the next change tells.
    fn lists_active(&self, other: &Process) -> bool {
        let next_change = self
            .observer
            .events
            .iter()
            .find_map(|(at, event)| match event {
                Event::Member(event) if *at >= self.at && event.member == other.name => {
                    Some(event.from)
                }
                _ => None,
            });
        let status = next_change.unwrap_or_else(|| self.world.status(self.observer.id, other.id));
        status.is_some_and(Status::is_active)
    }

    /// Whether faults lasted until the staleness limit, which forces a verdict without a witness.
    fn is_forced(&self, member: &Process) -> bool {
        let limit = self.observer.config.dead_retention / 2;
        let samples = self.samples(limit.min(self.at.since(Instant::ORIGIN)));
        let broken = samples.filter(|&at| {
            self.history
                .is_broken(self.observer.address, member.address, at)
        });
        SAMPLE * broken.count() as u32 >= limit.mul_f64(SEPARATED_SHARE)
    }

    fn rule(&self) -> &str {
        let evidence = self.event.evidence.as_ref();
        evidence.map_or("told", |evidence| &evidence.rule)
    }

    fn failure(&self) -> Failure {
        let (observer, event) = (self.observer, self.event);
        Failure {
            invariant: "nobody-alive-is-buried".to_owned(),
            at: self.at,
            detail: format!("{} on {}: {event:?}", observer.name, observer.id),
        }
    }
}

/// The process of the event's generation, if it is still running.
fn running<'a>(world: &'a World, event: &MemberEvent) -> Option<&'a Process> {
    world.up().find(|process| {
        let state = process.node.state();
        process.name == event.member
            && state.generation == event.generation
            && event
                .address
                .is_none_or(|address| address == process.address)
            && !state.leaving
    })
}
