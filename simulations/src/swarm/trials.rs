//! Subjects the converged core to one fault or command at a time.
//!
//! Among overlapping faults, nearly every outcome has some excuse. Here the only one is the trial itself,
//! so the checks can be as strict as the manual's promises.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::RngExt;
use rand::seq::SliceRandom;
use rumord::member::Attribute;
use rumord::protocol::EventKind;

use super::application::CATALOG_INVARIANT;
use super::failure::Failure;
use super::fault::{Slot, slot_of};
use super::liveness::{self, Convergence};
use super::operations::Edit;
use super::run::Run;
use super::script::{Damage, LinkFault, Script, Trial};
use crate::engine::process::{Process, ProcessId};
use crate::rng::{Consumer, fork};

/// The share of runs with each of the two commands.
const SHARE: f64 = 0.15;
/// The registrations of a deployment, and their interval. Peers get them in a batch after two seconds.
const REGISTRATIONS: usize = 70;
const REGISTRATION_GAP: Duration = Duration::from_millis(30);
/// The registrations before the wait for a checkpoint begins.
const AWAITED_REGISTRATIONS: usize = 10;

/// Adds the trials of commands to some scripts.
pub(super) fn append(script: &mut Script) {
    let rng = &mut fork(script.seed.rotate_left(40), Consumer::Scenario);
    let mut core = Vec::from_iter(script.core());
    core.shuffle(rng);
    if let [one, other, ..] = core[..] {
        let trials = [Trial::Forget(one, other), Trial::Deploy(one)].into_iter();
        script
            .trials
            .extend(trials.filter(|_| rng.random_bool(SHARE)));
    }
}

impl Run<'_> {
    pub(super) fn run_trials(&mut self, demand: &Convergence) -> Result<(), Failure> {
        for &trial in &self.script.trials {
            match trial {
                Trial::ImpairLinks(fault) => self.try_bad_links(fault, demand)?,
                Trial::Forget(slot, other) => self.try_forgetting(slot, other)?,
                Trial::Deploy(slot) => self.try_deployment(slot)?,
            }
            self.agree(demand, self.world.now())?;
        }
        Ok(())
    }

    /// Checks that no site buries or marks its own members, and that the sites meet again without their seeds.
    fn try_bad_links(&mut self, fault: LinkFault, demand: &Convergence) -> Result<(), Failure> {
        let seeds = Vec::from_iter(self.world.up().map(|it| (it.id, it.joins.clone())));
        seeds
            .iter()
            .for_each(|(id, _)| self.world.set_seeds(*id, &[]));
        let began = self.world.now();
        let marked_before = self.marked_members();
        self.impair_links(fault);
        self.run_agenda(began + fault.length)?;
        let newly_marked = &self.marked_members() - &marked_before;
        self.agree(demand, self.world.now())?;
        self.advance(self.world.now() + liveness::steady_for(&self.script.config))?;
        seeds
            .iter()
            .for_each(|(id, list)| self.world.set_seeds(*id, list));

        let site = |name: &str| slot_of(name).map(|it| self.script.site_of(it));
        let site_of = |id: ProcessId| site(self.world.process(id).name.as_str());
        // A site of one looks like a bad host.
        let has_neighbour = |id| {
            demand
                .core
                .iter()
                .any(|&it| it != id && site_of(it) == site_of(id))
        };
        if let Some(id) = newly_marked.into_iter().find(|&id| has_neighbour(id)) {
            return Err(self.failed("a-sound-link-is-not-marked", format!("{id} is marked")));
        }

        let is_partial = match fault.damage {
            Damage::Lose(share) => share < 1.0 || fault.other.is_some(),
            Damage::Delay(_) => false,
        };
        if is_partial && !self.script.has_zone_tags {
            return Ok(());
        }
        for &id in demand.core.iter().filter(|&&it| has_neighbour(it)) {
            let mut deaths = self
                .world
                .member_events_of(id, EventKind::MemberDead, began);
            if let Some(death) = deaths.find(|it| site_of(it.observer) == site_of(id)) {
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

    fn try_forgetting(&mut self, slot: Slot, other: Slot) -> Result<(), Failure> {
        let Some((id, member)) = self.running(slot).zip(self.running(other)) else {
            return Ok(());
        };
        let (name, began) = (self.world.process(member).name.clone(), self.world.now());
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
}
