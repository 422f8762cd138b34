//! Subjects the converged core to one fault or command at a time.
//!
//! Overlapping faults can justify nearly every outcome. A trial is the only fault of its time, so
//! its checks can be as strict as the manual's promises.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::RngExt;
use rand::seq::IndexedRandom;
use rumord::member::Attribute;
use rumord::protocol::EventKind;

use super::application::CATALOG_INVARIANT;
use super::run::Run;
use crate::engine::process::{Process, ProcessId};
use crate::rng::{Consumer, fork};
use crate::swarm::checks::failure::Failure;
use crate::swarm::checks::liveness;
use crate::swarm::checks::liveness::Convergence;
use crate::swarm::plan::fault::{Slot, slot_of};
use crate::swarm::plan::operations::Edit;
use crate::swarm::plan::script::{Impairment, LinkFault, Trial};

/// The registrations of a deployment, and their interval. Peers get them in a batch after two
/// seconds.
const REGISTRATIONS: usize = 70;
const REGISTRATION_GAP: Duration = Duration::from_millis(30);
/// The registrations before the wait for a checkpoint begins.
const AWAITED_REGISTRATIONS: usize = 10;

impl Run<'_> {
    /// Runs the script's trials, and waits for agreement after each.
    pub(super) fn run_trials(&mut self, convergence: &Convergence) -> Result<(), Failure> {
        for &trial in &self.script.trials {
            match trial {
                Trial::ImpairLinks(fault) => self.try_bad_links(fault, convergence)?,
                Trial::Forget(slot, other) => self.try_forgetting(slot, other)?,
                Trial::Deploy(slot) => self.try_deployment(slot)?,
            }
            self.agree(convergence, self.world.now())?;
        }
        Ok(())
    }

    /// Impairs the links between sites. Checks that no site declares its own members dead, that no
    /// member blames its own link, and that the sites meet again without their seeds.
    fn try_bad_links(
        &mut self,
        fault: LinkFault,
        convergence: &Convergence,
    ) -> Result<(), Failure> {
        let seeds = Vec::from_iter(
            self.world
                .up()
                .map(|process| (process.id, process.joins.clone())),
        );
        for (id, _) in &seeds {
            self.world.set_seeds(*id, &[]);
        }

        let began = self.world.now();
        let marked_before = self.marked_members();
        self.impair_links(fault);
        self.run_agenda(began + fault.length)?;
        let newly_marked = &self.marked_members() - &marked_before;
        self.agree(convergence, self.world.now())?;
        self.advance(self.world.now() + liveness::steady_for(&self.script.config))?;
        for (id, list) in &seeds {
            self.world.set_seeds(*id, list);
        }

        let site = |name: &str| slot_of(name).map(|slot| self.script.site_of(slot));
        let site_of = |id: ProcessId| site(self.world.process(id).name.as_str());
        // A site of one looks like a bad host.
        let has_neighbour = |id| {
            convergence
                .core
                .iter()
                .any(|&other| other != id && site_of(other) == site_of(id))
        };
        if let Some(id) = newly_marked.into_iter().find(|&id| has_neighbour(id)) {
            return Err(self.failed("a-sound-link-is-not-marked", format!("{id} is marked")));
        }

        let is_partial = match fault.impairment {
            Impairment::Lose(share) => share < 1.0 || fault.other.is_some(),
            Impairment::Delay(_) => false,
        };
        if is_partial && !self.script.has_zone_tags {
            return Ok(());
        }
        for &id in convergence.core.iter().filter(|&&id| has_neighbour(id)) {
            let mut deaths = self
                .world
                .member_events_of(id, EventKind::MemberDead, began);
            if let Some(death) = deaths.find(|death| site_of(death.observer) == site_of(id)) {
                let detail = format!("{} at {:?}: {:?}", death.observer, death.at, death.event);
                return Err(self.failed("a-site-keeps-its-members", detail));
            }
        }
        Ok(())
    }

    /// The running members that have marked their own link as faulty.
    fn marked_members(&self) -> BTreeSet<ProcessId> {
        let is_marked = |process: &&Process| {
            let metadata = process.node.own_metadata();
            metadata.is_some_and(|own| own.attribute(Attribute::LinkFault).is_some())
        };
        let marked = self.world.up().filter(is_marked);
        marked.map(|process| process.id).collect()
    }

    /// Checks that a request to forget a running member does not remove it.
    fn try_forgetting(&mut self, slot: Slot, other: Slot) -> Result<(), Failure> {
        let Some((id, member)) = self.running(slot).zip(self.running(other)) else {
            return Ok(());
        };
        let name = self.world.process(member).name.clone();
        let began = self.world.now();
        self.world.forget(id, &name);
        self.advance(began + liveness::steady_for(&self.script.config))?;
        self.coverage.count("trial", "forget");

        match self
            .world
            .member_events_of(member, EventKind::MemberForgotten, began)
            .next()
        {
            Some(_) => Err(self.failed(
                "a-member-that-answers-stays",
                format!("{id} has removed {name}"),
            )),
            None => Ok(()),
        }
    }

    /// Waits for a checkpoint during a burst of registrations.
    fn try_deployment(&mut self, slot: Slot) -> Result<(), Failure> {
        let Some(id) = self.running(slot) else {
            return Ok(());
        };
        let rng = &mut fork(self.script.seed, Consumer::Scenario);
        for count in 1..=REGISTRATIONS {
            let edited = self
                .application
                .catalog
                .edit(&mut self.world, id, Edit::Register(1), rng);
            self.require(CATALOG_INVARIANT, edited)?;
            if count == AWAITED_REGISTRATIONS {
                self.application.checkpoints.start(&mut self.world, id);
            }
            self.advance(self.world.now() + REGISTRATION_GAP)?;
        }
        self.coverage.count("trial", "deployment");
        Ok(())
    }

    /// Clones a member of the converged core in some runs, and checks that nothing changes.
    pub(super) fn check_clone(&mut self, convergence: &Convergence) -> Result<(), Failure> {
        let rng = &mut fork(self.script.seed.rotate_left(16), Consumer::Scenario);
        let original = convergence.core.choose(rng);
        let Some(&original) = original.filter(|_| rng.random::<f64>() < self.script.clone_chance)
        else {
            return Ok(());
        };

        let join = self.world.process(original).joins.clone();
        let since = self.world.now();
        let clone = self.world.boot_clone(original, join);

        // A DNS name or a cloud inventory lists the clone as a join address.
        if let Some(&member) = convergence
            .core
            .choose(rng)
            .filter(|_| rng.random_bool(0.5))
        {
            self.advance(since + Duration::from_millis(1 << rng.random_range(0..12)))?;
            self.world.join(member, &[self.world.address(clone)]);
        }

        self.advance(self.world.now() + liveness::steady_for(&self.script.config))?;
        self.coverage.count("fleet", "calm-clone");
        let kept = convergence.check_name_is_kept(&self.world, original);
        self.require("the-original-keeps-its-name", kept)
    }
}
