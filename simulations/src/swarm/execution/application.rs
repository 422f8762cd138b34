//! Acts as the application on every node: runs commands and checks their results.

use std::time::Duration;

use rand::RngExt;
use rumord::protocol::{Command, Event};

use super::run::Run;
use crate::engine::process::ProcessId;
use crate::rng::{Consumer, fork};
use crate::swarm::checks::failure::Failure;
use crate::swarm::plan::fault::Slot;
use crate::swarm::plan::operations::OperationKind;

/// The longest timeout of a query. It also bounds a refresh of coordinates.
pub(super) const TIMEOUT_MAX: Duration = Duration::from_secs(10);
pub(super) const CATALOG_INVARIANT: &str = "catalogs-match-accepted-changes";
pub(super) const SUBSCRIBER_INVARIANT: &str = "subscribers-get-the-latest-tags";
/// The share of changes after which their member waits for a checkpoint.
const CHECKPOINT_SHARE: f64 = 0.1;
/// The chance of each member to be among the recipients of a query.
const RECIPIENT_SHARE: f64 = 0.8;
const QUERY_INVARIANT: &str = "queries-have-one-result-per-member";

impl Run<'_> {
    /// Runs a command if its node is running normally.
    pub(super) fn operate(
        &mut self,
        slot: Slot,
        kind: OperationKind,
        seed: u64,
    ) -> Result<(), Failure> {
        let Some(id) = self.healthy(slot) else {
            return Ok(());
        };
        let rng = &mut fork(seed, Consumer::Scenario);
        let world = &mut self.world;
        let application = &mut self.application;

        let applied = match kind {
            OperationKind::Edit(edit) => {
                let edited = application.catalog.edit(world, id, edit, rng);
                if rng.random_bool(CHECKPOINT_SHARE) {
                    application.checkpoints.start(world, id);
                }
                self.require(CATALOG_INVARIANT, edited)?
            }
            OperationKind::Query => {
                let mut recipients = Vec::new();
                for &member in self.slots.iter().flatten() {
                    if rng.random_bool(RECIPIENT_SHARE) {
                        recipients.push(member);
                    }
                }
                let timeout = TIMEOUT_MAX / rng.random_range(1..30);
                application
                    .queries
                    .start(world, id, &recipients, timeout, rng)
            }
            OperationKind::RefreshCoordinates => {
                self.refresh_coordinates(id);
                true
            }
            OperationKind::ChangeAddress => {
                // Nodes start in 10.99.0.0/24, and the last byte keeps the slots apart.
                let ip = [10, 98, rng.random(), slot as u8 + 1];
                world.change_address(id, (ip, rng.random_range(1024..=u16::MAX)).into());
                true
            }
            OperationKind::ForceForget(slot) => match self.slots[slot] {
                Some(member) if member != id && world.process(id).node.state().ready => {
                    self.force_forget(id, member)?;
                    true
                }
                _ => false,
            },
            OperationKind::Fleet(operation) => {
                self.perform(operation, slot, id, rng);
                true
            }
        };

        if applied {
            self.coverage.count("command", kind.label());
        }
        Ok(())
    }

    pub(super) fn refresh_coordinates(&mut self, id: ProcessId) {
        self.application.refreshing.insert(id);
        self.world.command(id, Command::RefreshCoordinates);
    }

    /// Makes `id` remove `member` by force, and checks that it is gone from that table at once.
    fn force_forget(&mut self, id: ProcessId, member: ProcessId) -> Result<(), Failure> {
        let name = self.world.process(member).name.clone();
        self.world.command(id, Command::ForceForget(&name));
        let status = self.world.status(id, member);
        let removed = status.map_or(Ok(()), |status| {
            Err(format!("{id} still shows {name} as {status:?}"))
        });
        self.require("forced-removal-is-immediate", removed)
    }

    /// Handles the events and queries since the last call, and checks the copies of metadata.
    pub(super) fn poll_applications(&mut self) -> Result<(), Failure> {
        // Corrupted packets can forge results and metadata.
        let is_checked = !self.script.corrupts_packets();

        for (id, query) in self.world.take_queries() {
            let received = self.application.queries.receive(id, query);
            if is_checked {
                self.require(QUERY_INVARIANT, received)?;
            }
        }

        for (id, event) in self.world.take_events() {
            self.coverage.count_measurement(&event);
            if event == Event::CoordinatesRefreshed {
                self.application.refreshing.remove(&id);
            }
            if let Event::CheckpointReached(mark) = event
                && is_checked
            {
                let reached = self
                    .application
                    .checkpoints
                    .on_reached(&self.world, id, mark);
                self.require("checkpoints-are-reached", reached)?;
            }

            let observed = self.application.queries.observe(id, &event);
            if is_checked {
                self.require(QUERY_INVARIANT, observed)?;
            }
        }

        self.application.queries.answer(&mut self.world);
        if is_checked {
            let copies = self.application.catalog.check_copies(&self.world);
            self.require("metadata-equals-its-owners", copies)?;
            let reads = self.application.subscribers.poll(&self.world);
            self.require(SUBSCRIBER_INVARIANT, reads)?;
        }
        Ok(())
    }
}
