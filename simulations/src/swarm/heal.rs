//! The transition to the liveness phase.

use std::time::Duration;

use rumord::member::{Generation, Status};
use rumord::protocol::Event;

use super::failure::Failure;
use super::fault::{Slot, slot_of};
use super::run::Run;
use crate::engine::process::{Lateness, Process, ProcessId};
use crate::engine::world::{GenerationChoice, Restart, World};
use crate::net::link::{Link, Loss};

/// The time an operator takes to restart a node.
const OPERATOR_TIME: Duration = Duration::from_millis(1100);
/// Generations that are further ahead of the true time are refused by all nodes.
const AHEAD_MAX: Duration = Duration::from_secs(24 * 3600);
/// Loss that stays after all faults have ended.
const CALM_LOSS: f64 = 0.05;

impl Run<'_> {
    /// Ends all faults, stops second processes of a name and the nodes outside the core, and starts
    /// those inside it. Only a node that a wrong clock has spoiled is restarted.
    pub(super) fn heal(&mut self) -> Result<(), Failure> {
        self.history.end(self.world.now());
        self.world.set_usual_link(calm(self.script.link));
        for twin in std::mem::take(&mut self.twins) {
            self.world.crash(twin);
        }
        for slot in 0..self.slots.len() {
            if let Some(id) = self.slots[slot] {
                self.world.correct_wall_clock(id);
            }
            if self.script.down.contains(&slot) || self.must_restart(slot) {
                self.stop(slot);
            } else if let Some(id) = self.running(slot) {
                self.world.delay_timers(id, Lateness::None);
                self.world.resume_disk(id);
                self.world.resume(id);
            }
        }
        // Wait for the clock to yield a new generation.
        self.advance(self.world.now() + OPERATOR_TIME)?;
        for slot in self.script.core() {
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
        Ok(())
    }

    /// Joins groups of core nodes of which none knows a current address of another.
    pub(super) fn join_islands(&mut self) {
        let core = self.script.core().into_iter();
        let mut apart: Vec<_> = core.filter_map(|slot| self.running(slot)).collect();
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
                let mut seeds = self.world.process(lost).joins.clone();
                seeds.push(self.world.address(first));
                self.world.set_seeds(lost, &seeds);
                self.coverage.count("fleet", "operator-joins-islands");
                found.push(lost);
            }
        }
    }

    /// Whether a node must find the other without help. Its own state can add to this duty, but a node that
    /// has wrongly lost the address is not excused.
    fn finds(&self, id: ProcessId, other: ProcessId) -> bool {
        let (process, other) = (self.world.process(id), self.world.process(other));
        let node = &process.node;
        let record = node.record_of(&other.name);
        let record = record.filter(|it| it.standing.status != Status::Left);
        let listed = record.and_then(|it| Some(it.current_metadata()?.address));
        let mut cached = node.remembered(process.clock.local(self.world.now()));
        process.joins.contains(&other.address)
            || self.must_remember(process, other)
            || listed == Some(other.address)
            || cached.any(|it| it.name == other.name && it.address == other.address)
    }

    /// Whether `process` has reported `other` at its present address, and no step can have erased that.
    fn must_remember(&self, process: &Process, other: &Process) -> bool {
        let has_met = process.events.iter().any(|(at, event)| {
            matches!(event, Event::Member(it) if it.member == other.name
                && *at >= other.clock.started
                && it.to == Status::Alive
                && it.generation == other.node.state().generation
                && it.address == Some(other.address))
        });
        has_met && slot_of(other.name.as_str()).is_some_and(|it| !self.script.may_displace(it))
    }

    fn must_restart(&self, slot: Slot) -> bool {
        self.running(slot).is_some_and(|id| {
            let node = &self.world.process(id).node;
            let refused = |generation| generation > latest_accepted(&self.world);
            let mut held = node.records();
            node.state().leaving || held.any(|record| refused(record.standing.generation))
        })
    }

    /// The generation that an intact data directory yields once an impossible one is removed.
    fn fresh_generation(&self, slot: Slot) -> Generation {
        let clock = self.world.wall_clock(0).as_secs();
        let last = self.slots[slot].map(|id| self.world.process(id).node.state().generation);
        let last = last.filter(|&last| last <= latest_accepted(&self.world));
        Generation(clock.max(last.map_or(0, |generation| generation.0 + 1)))
    }

    pub(super) fn stop(&mut self, slot: Slot) {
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
