//! The transition to the liveness phase.

use std::time::Duration;

use rumord::member::Generation;
use rumord::protocol::EventKind;

use super::fault::{Slot, name};
use super::run::Run;
use crate::engine::process::{Lateness, ProcessId};
use crate::engine::world::{GenerationChoice, Restart, World};
use crate::net::link::{Link, Loss};

/// The time an operator takes to restart a node.
const OPERATOR_TIME: Duration = Duration::from_millis(1100);
/// Generations that are further ahead of the true time are refused by all nodes.
const AHEAD_MAX: Duration = Duration::from_secs(24 * 3600);
/// Loss that stays after all faults have ended.
const CALM_LOSS: f64 = 0.05;

impl Run<'_> {
    /// Ends all faults, stops the nodes outside the core and starts those inside it. It also acts
    /// as the operator where the protocol cannot recover alone: it restarts nodes with a duplicate
    /// name, a forgotten generation or one spoiled by a wrong clock, and gives a live join address
    /// to nodes that know only stopped peers.
    pub(super) fn heal(&mut self) {
        self.history.end(self.world.now());
        self.world.set_usual_link(calm(self.plan.link));
        for (slot, twin) in std::mem::take(&mut self.twins) {
            self.world.crash(twin);
            self.stop(slot);
        }
        for slot in 0..self.slots.len() {
            if let Some(id) = self.slots[slot] {
                self.world.correct_wall_clock(id);
            }
            if !self.plan.core.contains(&slot) || self.must_restart(slot) {
                self.stop(slot);
            } else if let Some(id) = self.running(slot) {
                self.world.delay_timers(id, Lateness::None);
                self.world.resume(id);
            }
        }
        // Wait for the clock to yield a new generation.
        self.world.run_for(OPERATOR_TIME);
        for &slot in &self.plan.core {
            if self.running(slot).is_none() {
                let way = Restart {
                    generation: GenerationChoice::Exactly(self.fresh_generation(slot)),
                    ..Restart::default()
                };
                let restarted = self.restart(slot, way);
                debug_assert!(
                    restarted.is_some(),
                    "every slot is started before faults end"
                );
            }
        }
        self.join_islands();
    }

    /// Joins groups of core nodes that have no way to discover each other.
    fn join_islands(&mut self) {
        let core = self.plan.core.iter();
        let mut apart: Vec<_> = core.filter_map(|&slot| self.running(slot)).collect();
        let Some(first) = apart.pop() else {
            return;
        };
        let mut found = vec![first];
        while let Some(id) = found.pop() {
            let (met, rest) = apart
                .into_iter()
                .partition::<Vec<_>, _>(|&other| self.finds(id, other) || self.finds(other, id));
            found.extend(met);
            apart = rest;
            if let Some(lost) = apart.pop_if(|_| found.is_empty()) {
                self.world.join(lost, &[self.world.address(first)]);
                found.push(lost);
            }
        }
    }

    /// Whether a node will try an address at which the other listens.
    fn finds(&self, id: ProcessId, other: ProcessId) -> bool {
        let (process, other) = (self.world.process(id), self.world.process(other));
        let records = process.node.records();
        let mut described = records.filter_map(|record| record.metadata.as_ref());
        process.joins.contains(&other.address)
            || (other.node.state().ready && described.any(|it| it.address == other.address))
    }

    fn must_restart(&self, slot: Slot) -> bool {
        self.running(slot).is_some_and(|id| {
            let process = self.world.process(id);
            let state = process.node.state();
            let refused = |generation| generation > latest_accepted(&self.world);
            let mut held = process.node.records();
            let earlier = self.earlier_generation(slot, id);
            // The node has already used its one generation change.
            let raised = state.generation > process.generation;
            state.leaving
                || self.is_forgotten(id)
                || earlier > Some(state.generation)
                || (raised && earlier == Some(state.generation))
                || held.any(|record| refused(record.standing.generation))
        })
    }

    /// Whether any node has forgotten this generation.
    fn is_forgotten(&self, id: ProcessId) -> bool {
        let process = self.world.process(id);
        let generation = process.node.state().generation;
        self.world.news().any(|news| {
            news.event.kind == EventKind::MemberForgotten
                && news.event.member == process.name
                && news.event.generation >= generation
        })
    }

    /// The largest generation that others than `but` may remember of the name at a slot.
    fn earlier_generation(&self, slot: Slot, but: ProcessId) -> Option<Generation> {
        let name = name(slot);
        let of_name = self
            .world
            .processes()
            .filter(|process| process.id != but && process.name.as_str() == name);
        of_name
            .map(|process| process.node.state().generation)
            .filter(|&generation| generation <= latest_accepted(&self.world))
            .max()
    }

    /// The generation that an intact data directory yields once an impossible one is removed.
    fn fresh_generation(&self, slot: Slot) -> Generation {
        let clock = self.world.wall_clock(0).as_secs();
        let last = self.slots[slot].map(|id| self.world.process(id).node.state().generation);
        let last = last.filter(|&last| last <= latest_accepted(&self.world));
        let earlier = self.slots[slot].and_then(|id| self.earlier_generation(slot, id));
        let next = last.max(earlier).map_or(0, |generation| generation.0 + 1);
        Generation(clock.max(next))
    }

    fn stop(&mut self, slot: Slot) {
        if let Some(id) = self.slots[slot] {
            self.world.crash(id);
        }
    }
}

/// The last generation that a node with a right clock accepts.
pub(super) fn latest_accepted(world: &World) -> Generation {
    Generation((world.wall_clock(0) + AHEAD_MAX).as_secs())
}

/// The link after all faults have ended: as slow as before, and nearly as lossy.
fn calm(link: Link) -> Link {
    Link {
        loss: Loss::Independent(link.loss.share().min(CALM_LOSS)),
        corrupted: 0.0,
        ..link
    }
}
