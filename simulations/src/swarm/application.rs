//! Acts as the application on every node: runs commands and checks their results.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::RngExt;
use rumord::protocol::{Command, Notification};

use super::catalog::Catalog;
use super::checkpoints::Checkpoints;
use super::failure::Failure;
use super::fault::Slot;
use super::operations::Kind;
use super::queries::Queries;
use super::run::{POLL_INTERVAL, Run};
use super::subscribers::Subscribers;
use crate::engine::process::ProcessId;
use crate::rng::{Consumer, fork};

/// The longest timeout of a query. It also bounds a refresh of coordinates.
const TIMEOUT_MAX: Duration = Duration::from_secs(10);
pub(super) const CATALOG_INVARIANT: &str = "catalogs-match-accepted-changes";
const SUBSCRIBER_INVARIANT: &str = "subscribers-get-the-latest-tags";
/// The share of changes after which their member waits for a checkpoint.
const AWAITED_SHARE: f64 = 0.1;

/// The state of the applications.
#[derive(Default)]
pub(super) struct Application {
    pub catalog: Catalog,
    pub queries: Queries,
    subscribers: Subscribers,
    pub checkpoints: Checkpoints,
    /// The processes that wait for a refresh of coordinates.
    refreshing: BTreeSet<ProcessId>,
}

impl Run<'_> {
    /// Runs a command if its node is running normally.
    pub(super) fn operate(&mut self, slot: Slot, kind: Kind, seed: u64) -> Result<(), Failure> {
        let Some(id) = self.healthy(slot) else {
            return Ok(());
        };
        let rng = &mut fork(seed, Consumer::Scenario);
        let (world, application) = (&mut self.world, &mut self.application);
        let applied = match kind {
            Kind::Edit(edit) => {
                let edited = application.catalog.edit(world, id, edit, rng);
                if rng.random_bool(AWAITED_SHARE) {
                    application.checkpoints.start(world, id);
                }
                self.require(CATALOG_INVARIANT, edited)?
            }
            Kind::Query => {
                let all = self.slots.iter().flatten().copied();
                let recipients: Vec<_> = all.filter(|_| rng.random_bool(0.8)).collect();
                let timeout = TIMEOUT_MAX / rng.random_range(1..30);
                application
                    .queries
                    .start(world, id, &recipients, timeout, rng)
            }
            Kind::RefreshCoordinates => {
                self.refresh_coordinates(id);
                true
            }
            Kind::ChangeAddress => {
                let ip = [10, 98, rng.random(), slot as u8 + 1];
                world.change_address(id, (ip, rng.random_range(1024..=u16::MAX)).into());
                true
            }
            Kind::ForceForget(slot) => match self.slots[slot] {
                Some(member) if member != id && world.process(id).node.state().ready => {
                    self.force_forget(id, member)?;
                    true
                }
                _ => false,
            },
            Kind::Act(act) => {
                self.perform(act, slot, id, rng);
                true
            }
        };
        if applied {
            self.coverage.count("command", kind.label());
        }
        Ok(())
    }

    fn refresh_coordinates(&mut self, id: ProcessId) {
        self.application.refreshing.insert(id);
        self.world.command(id, Command::RefreshCoordinates);
    }

    fn force_forget(&mut self, id: ProcessId, member: ProcessId) -> Result<(), Failure> {
        let name = self.world.process(member).name.clone();
        self.world.command(id, Command::ForceForget(&name));
        let status = self.world.status(id, member);
        let removed = status.map_or(Ok(()), |it| {
            Err(format!("{id} still shows {name} as {it:?}"))
        });
        self.require("forced-removal-is-immediate", removed)
    }

    /// Handles the notifications since the last call, and checks the copies of metadata.
    pub(super) fn poll_applications(&mut self) -> Result<(), Failure> {
        // Corrupted packets can forge results and metadata.
        let is_checked = !self.script.is_damaging();
        for (id, notification) in self.world.take_notifications() {
            self.coverage.take_notification(&notification);
            if notification == Notification::CoordinatesRefreshed {
                self.application.refreshing.remove(&id);
            }
            if let Notification::CheckpointReached(mark) = notification
                && is_checked
            {
                let reached = self
                    .application
                    .checkpoints
                    .on_reached(&self.world, id, mark);
                self.require("checkpoints-are-reached", reached)?;
            }
            let observed = self.application.queries.observe(id, notification);
            if is_checked {
                self.require("queries-have-one-result-per-member", observed)?;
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

    /// Checks the catalogs, watches, queries and coordinates of a `core` that has converged.
    pub(super) fn check_applications(&mut self, core: &[ProcessId]) -> Result<(), Failure> {
        let catalogs = self.application.catalog.check_model(&self.world, core);
        self.require(CATALOG_INVARIANT, catalogs)?;
        let copies = self.application.subscribers.check(&self.world, core);
        self.require(SUBSCRIBER_INVARIANT, copies)?;
        self.require("only-running-members-are-watched", self.check_watches())?;
        let Some(&origin) = core.first() else {
            return Ok(());
        };
        self.await_requests()?;
        let rng = &mut fork(self.script.seed, Consumer::Scenario);
        let queries = &mut self.application.queries;
        queries.missed = 0;
        let accepted = queries.start(&mut self.world, origin, core, TIMEOUT_MAX, rng);
        self.refresh_coordinates(origin);
        self.await_requests()?;
        if !accepted || self.application.queries.missed > 0 {
            let detail = format!("some members did not answer the last query of {origin}");
            return Err(self.failed("queries-reach-a-healthy-cluster", detail));
        }
        self.require("coordinates-are-fetched", self.check_coordinates(origin))
    }

    /// Waits until no running process has an open query or refresh.
    fn await_requests(&mut self) -> Result<(), Failure> {
        let end = self.world.now() + TIMEOUT_MAX + POLL_INTERVAL;
        while self.pending_requests().is_err() && self.world.now() < end {
            self.advance(self.world.now() + POLL_INTERVAL)?;
        }
        self.require("requests-finish", self.pending_requests())
    }

    fn pending_requests(&self) -> Result<(), String> {
        let refreshing = &self.application.refreshing;
        match self.world.up().find(|it| refreshing.contains(&it.id)) {
            Some(process) => Err(format!("{} still waits for coordinates", process.name)),
            None => self.application.queries.pending(&self.world),
        }
    }

    fn check_watches(&self) -> Result<(), String> {
        for watcher in self.world.up() {
            let mut watched = watcher.node.watched();
            if let Some(name) = watched.find(|name| self.world.up().all(|it| it.name != *name)) {
                return Err(format!("{} watches {name}, which is down", watcher.name));
            }
        }
        Ok(())
    }

    fn check_coordinates(&self, id: ProcessId) -> Result<(), String> {
        // A refresh gives up after three attempts, so it is complete only on a reliable link.
        let is_reliable = self.script.link.loss.share() == 0.0 && self.script.link.reordered == 0.0;
        let known = self.world.process(id).node.coordinates();
        match self.world.up().find(|it| known.get(&it.name).is_none()) {
            Some(member) if is_reliable => {
                Err(format!("{id} has no coordinate for {}", member.name))
            }
            _ => Ok(()),
        }
    }
}
