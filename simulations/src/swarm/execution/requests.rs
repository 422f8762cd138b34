//! Checks the applications once the cluster has converged, and sends a last query and coordinate
//! refresh, which must now succeed.
//!
//! The *survivors* are the nodes that run after all faults have ended.

use super::application::{CATALOG_INVARIANT, SUBSCRIBER_INVARIANT, TIMEOUT_MAX};
use super::run::{POLL_INTERVAL, Run};
use crate::engine::process::ProcessId;
use crate::rng::{Consumer, fork};
use crate::swarm::checks::failure::Failure;

impl Run<'_> {
    /// Checks the catalogs, watches, queries and coordinates of the converged `survivors`.
    pub(super) fn check_applications(&mut self, survivors: &[ProcessId]) -> Result<(), Failure> {
        let catalogs = self.application.catalog.check_model(&self.world, survivors);
        self.require(CATALOG_INVARIANT, catalogs)?;
        let copies = self.application.subscribers.check(&self.world, survivors);
        self.require(SUBSCRIBER_INVARIANT, copies)?;
        self.require("only-running-members-are-watched", self.check_watches())?;

        let Some(&origin) = survivors.first() else {
            return Ok(());
        };

        // Earlier queries may rightly miss members, so they must finish before the count is reset.
        self.await_requests()?;
        let rng = &mut fork(self.script.seed, Consumer::Scenario);
        let queries = &mut self.application.queries;
        queries.missed = 0;
        let accepted = queries.start(&mut self.world, origin, survivors, TIMEOUT_MAX, rng);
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
        while self.check_requests_finished().is_err() && self.world.now() < end {
            self.advance(self.world.now() + POLL_INTERVAL)?;
        }
        self.require("requests-finish", self.check_requests_finished())
    }

    fn check_requests_finished(&self) -> Result<(), String> {
        let refreshing = &self.application.refreshing;
        match self
            .world
            .up()
            .find(|process| refreshing.contains(&process.id))
        {
            Some(process) => Err(format!("{} still waits for coordinates", process.name)),
            None => self.application.queries.check_finished(&self.world),
        }
    }

    /// Checks that no node still watches for the exit of a member that is down.
    fn check_watches(&self) -> Result<(), String> {
        for watcher in self.world.up() {
            let mut watched = watcher.node.watched();
            if let Some(name) =
                watched.find(|name| self.world.up().all(|process| process.name != *name))
            {
                return Err(format!("{} watches {name}, which is down", watcher.name));
            }
        }
        Ok(())
    }

    /// Checks that `id` has the network coordinate of every running member after its refresh.
    fn check_coordinates(&self, id: ProcessId) -> Result<(), String> {
        // A refresh gives up after three attempts, so it is complete only on a reliable link.
        let is_reliable = self.script.link.loss.share() == 0.0 && self.script.link.reordered == 0.0;
        let known = self.world.process(id).node.coordinates();
        match self
            .world
            .up()
            .find(|member| known.get(&member.name).is_none())
        {
            Some(member) if is_reliable => {
                Err(format!("{id} has no coordinate for {}", member.name))
            }
            _ => Ok(()),
        }
    }
}
