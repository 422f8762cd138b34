//! Ordinary acts of operators and their infrastructure: cleanup jobs, cloned and reverted hosts,
//! changing seeds, ephemeral members and settings that differ.

use std::net::SocketAddr;
use std::time::Duration;

use rand::seq::IndexedRandom;
use rand::{Rng, RngExt};
use rumord::member::{Attribute, Status};
use rumord::protocol::Command;

use super::failure::Failure;
use super::fault::Slot;
use super::liveness::{self, Convergence};
use super::run::{Action, Run};
use crate::engine::process::ProcessId;
use crate::engine::world::Restart;
use crate::rng::{Consumer, fork};

/// The longest life of a clone, and of the run that a revert discards.
const COPY_MS_MAX: u64 = 30_000;

#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Act {
    /// Forgets every member that the node shows as dead.
    Cleanup,
    /// Boots a copy of the node's disk at another address, for this long.
    Clone(Duration),
    /// Restarts the node, and after this time reverts its host to the moment before that.
    Revert(Duration),
    ChangeSeeds,
    BecomeEphemeral,
}

impl Act {
    pub const ALL: [Act; 5] = [
        Act::Cleanup,
        Act::Clone(Duration::ZERO),
        Act::Revert(Duration::ZERO),
        Act::ChangeSeeds,
        Act::BecomeEphemeral,
    ];

    /// The same act with a random length, if it has one.
    pub fn with_length(self, rng: &mut impl Rng) -> Act {
        let length = Duration::from_millis(rng.random_range(1..COPY_MS_MAX));
        match self {
            Act::Clone(_) => Act::Clone(length),
            Act::Revert(_) => Act::Revert(length),
            other => other,
        }
    }

    /// The coverage label.
    pub fn label(self) -> &'static str {
        match self {
            Act::Cleanup => "cleanup",
            Act::Clone(_) => "clone",
            Act::Revert(_) => "snapshot",
            Act::ChangeSeeds => "change-seeds",
            Act::BecomeEphemeral => "become-ephemeral",
        }
    }
}

impl Run<'_> {
    /// Performs `act` on the running process of `slot`.
    pub(super) fn perform(&mut self, act: Act, slot: Slot, id: ProcessId, rng: &mut impl Rng) {
        match act {
            Act::Cleanup => {
                let process = self.world.process(id);
                let members = process.node.members(process.clock.local(self.world.now()));
                let dead = members.filter(|it| it.status == Status::Dead && !it.local);
                for member in dead.map(|it| it.name).collect::<Vec<_>>() {
                    self.world.forget(id, &member);
                }
            }
            Act::Clone(length) => {
                let clone = self.world.boot_clone(id, self.seeds[slot].clone());
                self.twins.push(clone);
                self.plan_at(self.world.now() + length, Action::Stop(clone));
            }
            Act::Revert(length) => {
                self.restart(slot, Restart::default());
                self.plan_at(self.world.now() + length, Action::Revert(slot, id));
            }
            Act::ChangeSeeds => {
                let all = self.world.processes().map(|process| process.address);
                let all: Vec<SocketAddr> = all.collect();
                let count = rng.random_range(1..=3);
                self.seeds[slot] = all.sample(rng, count).copied().collect();
                self.world.set_seeds(id, &self.seeds[slot]);
            }
            Act::BecomeEphemeral => {
                let seconds = rng.random_range(1..30).to_string();
                let command = Command::SetAttribute(Attribute::Ephemeral, &seconds);
                self.world.command(id, command);
            }
        }
    }

    /// Reverts the host of `slot` to the end of its earlier process `snapshot`.
    pub(super) fn revert(&mut self, slot: Slot, snapshot: ProcessId) {
        self.stop(slot);
        if let Some(copy) = self.world.revert_to(snapshot) {
            self.application.catalog.inherit(copy, snapshot);
            self.application.queries.inherit(copy, snapshot);
            self.seeds[slot].clone_from(&self.world.process(copy).joins);
            self.slots[slot] = Some(copy);
            self.coverage.count("fleet", "revert");
        }
    }

    /// Clones a member of the converged core in some runs, and checks that nothing changes.
    pub(super) fn check_clone(&mut self, demand: &Convergence) -> Result<(), Failure> {
        let rng = &mut fork(self.script.seed.rotate_left(16), Consumer::Scenario);
        let original = demand.core.choose(rng);
        let Some(&original) = original.filter(|_| rng.random::<f64>() < self.script.clone_chance)
        else {
            return Ok(());
        };
        let join = self.world.process(original).joins.clone();
        let since = self.world.now();
        let clone = self.world.boot_clone(original, join);
        // A DNS name or a cloud inventory lists the clone as a join address.
        if let Some(&member) = demand.core.choose(rng).filter(|_| rng.random_bool(0.5)) {
            self.advance(since + Duration::from_millis(1 << rng.random_range(0..12)))?;
            self.world.join(member, &[self.world.address(clone)]);
        }
        self.advance(self.world.now() + liveness::steady_for(&self.script.config))?;
        self.coverage.count("fleet", "calm-clone");
        let kept = demand.keeps_name(&self.world, original);
        self.require("the-original-keeps-its-name", kept)
    }
}
