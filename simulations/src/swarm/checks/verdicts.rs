//! Checks that every dead verdict has a cause.
//!
//! A node may declare a running member dead only if faults have separated those two for about the
//! pause tolerance. Every other node that reports the death must have it from such a verdict.
//!
//! The file also checks that a member that a node has forgotten does not reappear there.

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

/// A fault can justify a verdict that comes up to this many pause tolerances later, plus
/// [`EVIDENCE_TIME`].
const EVIDENCE_TOLERANCES: u32 = 3;
/// See [`EVIDENCE_TOLERANCES`].
const EVIDENCE_TIME: Duration = Duration::from_secs(5);
/// A separation that adds up to this share of the pause tolerance justifies a verdict. Ordinary
/// packet loss can account for the rest.
const SEPARATED_SHARE: f64 = 0.8;
/// The resolution at which a separation is measured.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);
/// Two processes are taken to know each other once the path between them has worked at this many
/// samples. That allows for retries of a join.
const MEETING_SAMPLES: usize = 100;
/// The rule of a verdict that the observer received by gossip.
const RULE_RECEIVED: &str = "told";
/// The rule of an eviction for packet loss.
const RULE_DEGRADED: &str = "degraded";

/// The time for which a fault justifies a first-hand verdict.
pub(crate) fn evidence_time(config: &Config) -> Duration {
    EVIDENCE_TOLERANCES * config.pause_tolerance + EVIDENCE_TIME
}

/// The progress of the verdict checks.
#[derive(Debug, Default)]
pub struct VerdictChecker {
    /// The number of each process's events that have been checked.
    events_checked: BTreeMap<ProcessId, usize>,
    /// The justified verdicts.
    declared: BTreeSet<DeathClaim>,
    /// The members that were evicted as degraded.
    evicted: BTreeSet<(NodeName, Generation)>,
    removals: Removals,
}

/// The latest removal of each member, by observer and member.
#[derive(Debug, Default)]
struct Removals(BTreeMap<(ProcessId, NodeName), Removal>);

#[derive(Debug, Default)]
struct Removal {
    /// The member is forgotten up to this generation.
    generation: Generation,
    at: Instant,
}

impl Removals {
    /// Checks that a node never reports a forgotten generation again. A generation that still runs
    /// may return once its removal has expired.
    fn check_event(
        &mut self,
        world: &World,
        observer: &Process,
        at: Instant,
        event: &MemberEvent,
    ) -> Result<(), Failure> {
        let key = (observer.id, event.member.clone());
        let removal = self.0.entry(key).or_default();

        if event.kind == EventKind::MemberForgotten {
            removal.generation = event.generation.max(removal.generation);
            removal.at = at;
        } else if event.generation == removal.generation
            && at.since(removal.at) >= observer.config.dead_retention
            && running_process(world, event).is_some()
        {
            // The removal has expired, so only earlier generations stay forgotten.
            removal.generation = Generation(removal.generation.0.saturating_sub(1));
        } else if event.generation <= removal.generation && event.member != observer.name {
            return Err(Failure {
                invariant: "the-forgotten-stay-so".to_owned(),
                at,
                detail: format!("{} on {}: {event:?}", observer.name, observer.id),
            });
        }
        Ok(())
    }
}

/// What a dead verdict is about.
#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
struct DeathClaim {
    member: NodeName,
    generation: Generation,
    incarnation: Incarnation,
}

impl VerdictChecker {
    /// Checks the verdicts since the last call. A running, reachable member that has not recently
    /// stalled beyond the tolerance must not be declared dead.
    ///
    /// # Errors
    /// The first verdict that no fault justifies, or the return of a forgotten member.
    pub fn check(&mut self, world: &World, history: &FaultHistory) -> Result<(), Failure> {
        let mut verdicts = Vec::new();
        for observer in world.processes() {
            let checked = self
                .events_checked
                .insert(observer.id, observer.events.len());
            for &(at, ref event) in &observer.events[checked.unwrap_or(0)..] {
                let Event::Member(event) = event else {
                    continue;
                };
                self.removals.check_event(world, observer, at, event)?;
                if event.kind == EventKind::MemberDead {
                    verdicts.push(Verdict {
                        world,
                        history,
                        observer,
                        at,
                        event,
                    });
                }
            }
        }

        verdicts.sort_by_key(|verdict| verdict.at);
        for verdict in verdicts {
            let claim = death_claim(verdict.event);
            let instance = (claim.member.clone(), claim.generation);

            let repeats_justified_verdict = if verdict.observer.name == claim.member {
                // A member accepts its eviction in its current incarnation, which may be a later
                // one.
                self.evicted.contains(&instance)
            } else {
                verdict.rule() == RULE_RECEIVED && self.declared.contains(&claim)
            };
            if !repeats_justified_verdict && !verdict.is_justified() {
                return Err(verdict.failure());
            }

            self.declared.insert(claim);
            if verdict.rule() == RULE_DEGRADED {
                self.evicted.insert(instance);
            }
        }
        Ok(())
    }
}

fn death_claim(event: &MemberEvent) -> DeathClaim {
    DeathClaim {
        member: event.member.clone(),
        generation: event.generation,
        incarnation: event.incarnation,
    }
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
    /// Whether the member is really down, or faults explain why the observer thinks so.
    fn is_justified(&self) -> bool {
        let Some(member) = running_process(self.world, self.event) else {
            return true;
        };

        let observer = self.observer.address;
        let relays = self.relays();
        let separated = self.recent().filter(|&at| {
            self.history
                .separates(observer, member.address, &relays, at)
        });
        let separated = Vec::from_iter(separated);
        let tolerance = self.observer.config.pause_tolerance;
        let is_long =
            SAMPLE_INTERVAL * separated.len() as u32 >= tolerance.mul_f64(SEPARATED_SHARE);

        let is_enough = match self.rule() {
            // Gossip is justified only by an earlier first-hand verdict, which the caller looks for.
            RULE_RECEIVED => false,
            // Packet loss leads to an eviction before the tolerance has passed, but a pause must
            // not.
            RULE_DEGRADED => {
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
        let count = length.div_duration_f64(SAMPLE_INTERVAL) as u32;
        (0..=count).map(|index| self.at.before(SAMPLE_INTERVAL * index))
    }

    /// Whether a third node could have confirmed that `member` does not answer.
    fn has_witness(&self, member: &Process) -> bool {
        let is_third =
            |process: &&Process| process.name != member.name && process.name != self.observer.name;
        let others = Vec::from_iter(
            self.world
                .processes()
                .filter(is_third)
                .map(|process| process.address),
        );
        self.recent()
            .any(|at| self.history.has_witness(member.address, &others, at))
    }

    /// One entry for each other process that has run recently: its address if the observer could
    /// use it as a relay, or else `None`. A usable relay still runs, could meet the observer before
    /// the suspicion, and is active in the observer's table.
    fn relays(&self) -> Vec<Option<SocketAddr>> {
        let since = self.at.before(evidence_time(&self.observer.config));
        let others = self.world.processes().filter(|process| {
            process.name != self.observer.name
                && process.name != self.event.member
                && process.ended_at.is_none_or(|at| at > since)
        });

        let suspected_at = self.at.before(self.observer.config.pause_tolerance);
        let has_met = |relay: &Process| {
            let times = (0..).map(|index| relay.clock.started + SAMPLE_INTERVAL * index);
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
            .map(|relay| is_usable(relay).then_some(relay.address))
            .collect()
    }

    /// Whether the observer listed `other` as active at the time of the verdict. A death that is
    /// learned during a join has no event, so the status is taken from the next event about
    /// `other`.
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

    /// Whether faults lasted for about half the dead retention. After so long a silence, a node
    /// declares a member dead even without a witness.
    fn is_forced(&self, member: &Process) -> bool {
        let limit = self.observer.config.dead_retention / 2;
        let samples = self.samples(limit.min(self.at.since(Instant::ORIGIN)));
        let broken = samples.filter(|&at| {
            self.history
                .is_broken(self.observer.address, member.address, at)
        });
        SAMPLE_INTERVAL * broken.count() as u32 >= limit.mul_f64(SEPARATED_SHARE)
    }

    /// The name of the rule by which the observer decided.
    fn rule(&self) -> &str {
        let evidence = self.event.evidence.as_ref();
        evidence.map_or(RULE_RECEIVED, |evidence| &evidence.rule)
    }

    fn failure(&self) -> Failure {
        let observer = self.observer;
        let event = self.event;
        Failure {
            invariant: "nobody-alive-is-buried".to_owned(),
            at: self.at,
            detail: format!("{} on {}: {event:?}", observer.name, observer.id),
        }
    }
}

/// The process of the event's generation, if it is still running.
fn running_process<'a>(world: &'a World, event: &MemberEvent) -> Option<&'a Process> {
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
