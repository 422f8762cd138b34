//! Checks that every dead verdict was justified by an injected fault.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rumord::member::{Generation, Incarnation, NodeName};
use rumord::protocol::{Config, Event, EventKind, MemberEvent};
use rumord::time::Instant;

use super::failure::Failure;
use super::fault::slot_of;
use super::history::{FaultHistory, Interval};
use crate::engine::process::{Process, ProcessId};
use crate::engine::world::World;

/// Faults justify a verdict for this many pause tolerances plus [`EVIDENCE_TIME`].
const EVIDENCE_TOLERANCES: u32 = 3;
/// See [`EVIDENCE_TOLERANCES`].
const EVIDENCE_TIME: Duration = Duration::from_secs(5);
/// Maximum age of a gossiped verdict, which may have waited behind a cut or a stall.
const GOSSIP_AGE_MAX: Duration = Duration::from_secs(300);

/// The time for which a fault justifies a first-hand verdict.
pub(super) fn evidence_time(config: &Config) -> Duration {
    EVIDENCE_TOLERANCES * config.pause_tolerance + EVIDENCE_TIME
}

/// The progress of the verdict checks.
#[derive(Debug, Default)]
pub struct Judge {
    heard: BTreeMap<ProcessId, usize>,
    /// Deaths declared, excusably, by nodes that had nobody to ask.
    alone: BTreeSet<Claim>,
    removals: Removals,
}

/// Up to which generation an observer has forgotten a member.
#[derive(Debug, Default)]
struct Removals(BTreeMap<(ProcessId, NodeName), Generation>);

impl Removals {
    /// Checks that a node never reports a forgotten generation again.
    fn note(
        &mut self,
        observer: &Process,
        at: Instant,
        event: &MemberEvent,
    ) -> Result<(), Failure> {
        let of_member = (observer.id, event.member.clone());
        let fence = self.0.entry(of_member).or_default();
        if event.kind == EventKind::MemberForgotten {
            *fence = event.generation.max(*fence);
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
        config: &Config,
    ) -> Result<(), Failure> {
        let mut told = Vec::new();
        for observer in world.processes() {
            let heard = self.heard.entry(observer.id).or_insert(0);
            let news = &observer.events[*heard..];
            *heard = observer.events.len();
            for (at, event) in news {
                let Event::Member(event) = event else {
                    continue;
                };
                self.removals.note(observer, *at, event)?;
                if event.kind != EventKind::MemberDead {
                    continue;
                }
                let verdict = Verdict {
                    world,
                    history,
                    config,
                    observer,
                    at: *at,
                    event,
                };
                if verdict.is_excused() {
                    if verdict.is_alone() {
                        self.alone.insert(claim(event));
                    }
                } else {
                    told.push(verdict);
                }
            }
        }
        let own = |verdict: &Verdict<'_>| {
            verdict.rule() != "told" || !self.alone.contains(&claim(verdict.event))
        };
        match told.into_iter().find(own) {
            Some(verdict) => Err(verdict.failure()),
            None => Ok(()),
        }
    }
}

fn claim(event: &MemberEvent) -> Claim {
    (event.member.clone(), event.generation, event.incarnation)
}

/// A verdict reported by one node.
struct Verdict<'a> {
    world: &'a World,
    history: &'a FaultHistory,
    config: &'a Config,
    observer: &'a Process,
    at: Instant,
    event: &'a MemberEvent,
}

impl Verdict<'_> {
    fn is_excused(&self) -> bool {
        let Some(slot) = slot_of(self.event.member.as_str()) else {
            return true;
        };
        if !lives(self.world, self.event) {
            return true;
        }
        let tolerance = self.config.pause_tolerance;
        let back = match self.rule() {
            "told" => GOSSIP_AGE_MAX,
            _ => evidence_time(self.config),
        };
        let window = Interval {
            since: self.at.before(back),
            until: self.at,
        };
        let nodes: BTreeSet<_> = self
            .world
            .processes()
            .map(|process| &process.name)
            .collect();
        let mut slots = vec![slot];
        if self.is_alone() {
            match slot_of(self.observer.name.as_str()) {
                Some(own) => slots.push(own),
                None => return true,
            }
        }
        self.history.excuse(&slots, &window, nodes.len(), tolerance)
    }

    /// Whether the verdict is unconfirmed. A node without other peers cannot tell its own fault
    /// from the subject's.
    fn is_alone(&self) -> bool {
        self.event.evidence.as_ref().is_some_and(|evidence| {
            let own = evidence.rule == "own" && evidence.witnesses == 0;
            // The staleness limit forces a verdict, whatever was witnessed before the isolation.
            let is_forced = evidence.rule == "own"
                && evidence.report.as_ref().is_some_and(|it| {
                    it.reachable == 0 && it.began > self.config.dead_retention / 2
                });
            own || is_forced || evidence.rule == "isolated"
        })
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

/// Whether the event's generation is still running.
fn lives(world: &World, event: &MemberEvent) -> bool {
    world.up().any(|process| {
        let state = process.node.state();
        process.name == event.member
            && state.generation == event.generation
            && event
                .address
                .is_none_or(|address| address == process.address)
            && !state.leaving
    })
}
