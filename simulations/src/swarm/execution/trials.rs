//! Subjects the survivors, the nodes that run after all faults have ended, to one fault or command
//! at a time once they have converged.
//!
//! Overlapping faults can justify nearly every outcome. A trial is the only fault of its time, so
//! its checks can be as strict as the manual's promises.
//!
//! A *site* is a group of members, such as a data centre, whose links to other sites fail together.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::RngExt;
use rand::seq::IndexedRandom;
use rumord::internals::member::Attribute;
use rumord::protocol::EventKind;
use rumord::time::Instant;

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

/// The number of service instances that a deployment registers. A node passes a burst of changes
/// to its peers in one batch after two seconds, and 70 registrations 30 ms apart just outlast that.
const REGISTRATIONS: usize = 70;
const REGISTRATION_GAP: Duration = Duration::from_millis(30);
/// The number of registrations after which the wait for a checkpoint begins.
const REGISTRATIONS_BEFORE_WAIT: usize = 10;

/// Rotating the run's seed by this many bits gives the clone trial its own random stream.
const CLONE_SEED_ROTATION: u32 = 16;
/// The share of clone trials in which a member is told to join through the clone.
const CLONE_AS_SEED_SHARE: f64 = 0.5;
/// That join comes after two to one of these powers in milliseconds, so within about 2 s.
const JOIN_DELAY_LOG2_MS: std::ops::Range<i32> = 0..12;

impl Run<'_> {
    /// Runs the script's trials, and waits for agreement after each.
    pub(super) fn run_trials(&mut self, convergence: &Convergence) -> Result<(), Failure> {
        for &trial in &self.script.trials {
            match trial {
                Trial::ImpairLinks(fault) => self.try_bad_links(fault, convergence)?,
                Trial::Forget(asked, target) => self.try_forgetting(asked, target)?,
                Trial::Deploy(slot) => self.try_deployment(slot)?,
            }
            self.await_agreement(convergence, self.world.now())?;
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
        // The seeds are taken away until the end, so the sites must find each other by themselves.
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
        self.await_agreement(convergence, self.world.now())?;
        self.advance(self.world.now() + liveness::steady_for(&self.script.config))?;
        for (id, list) in &seeds {
            self.world.set_seeds(*id, list);
        }

        self.check_link_marks(newly_marked, &convergence.survivors)?;
        self.check_deaths_within_sites(fault, began, &convergence.survivors)
    }

    /// Checks that no member has taken the fault between the sites for one of its own link.
    fn check_link_marks(
        &self,
        newly_marked: BTreeSet<ProcessId>,
        survivors: &[ProcessId],
    ) -> Result<(), Failure> {
        let mut marked = newly_marked.into_iter();
        match marked.find(|&id| self.shares_site(id, survivors)) {
            Some(id) => Err(self.failed("a-sound-link-is-not-marked", format!("{id} is marked"))),
            None => Ok(()),
        }
    }

    /// Checks that no member has reported the death of one in its own site since `began`.
    fn check_deaths_within_sites(
        &self,
        fault: LinkFault,
        began: Instant,
        survivors: &[ProcessId],
    ) -> Result<(), Failure> {
        // A fault that loses only some packets, or spares a third site, lets verdicts from other
        // sites through. Only zone tags make a node verify those with its neighbour, so without
        // tags such a fault may cause deaths within a site.
        let lets_verdicts_through = match fault.impairment {
            Impairment::Lose(share) => share < 1.0 || fault.other.is_some(),
            Impairment::Delay(_) => false,
        };
        if lets_verdicts_through && !self.script.has_zone_tags {
            return Ok(());
        }

        for &id in survivors
            .iter()
            .filter(|&&id| self.shares_site(id, survivors))
        {
            let site = self.site_of(id);
            let mut deaths = self
                .world
                .member_events_of(id, EventKind::MemberDead, began);
            if let Some(death) = deaths.find(|death| self.site_of(death.observer) == site) {
                let detail = format!("{} at {:?}: {:?}", death.observer, death.at, death.event);
                return Err(self.failed("a-site-keeps-its-members", detail));
            }
        }
        Ok(())
    }

    /// Whether another survivor is in the site of `id`. The checks exempt a member that is alone in
    /// its site, because nobody can tell a fault of that site from a fault of the host.
    fn shares_site(&self, id: ProcessId, survivors: &[ProcessId]) -> bool {
        survivors
            .iter()
            .any(|&other| other != id && self.site_of(other) == self.site_of(id))
    }

    fn site_of(&self, id: ProcessId) -> Option<usize> {
        let slot = slot_of(self.world.process(id).name.as_str())?;
        Some(self.script.site_of(slot))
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

    /// Tells the node `asked` to forget the running member `target`, and checks that no node
    /// removes it.
    fn try_forgetting(&mut self, asked: Slot, target: Slot) -> Result<(), Failure> {
        let Some((id, member)) = self.running(asked).zip(self.running(target)) else {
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

    /// Registers a burst of service instances, and meanwhile makes the node wait until its peers
    /// have the first of them. When the node reports success, [`advance`](Self::advance) checks that
    /// they do.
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
            if count == REGISTRATIONS_BEFORE_WAIT {
                self.application.checkpoints.start(&mut self.world, id);
            }
            self.advance(self.world.now() + REGISTRATION_GAP)?;
        }
        self.coverage.count("trial", "deployment");
        Ok(())
    }

    /// In some runs, boots a copy of a survivor's disk, and checks that the original keeps its name.
    pub(super) fn check_clone(&mut self, convergence: &Convergence) -> Result<(), Failure> {
        let seed = self.script.seed.rotate_left(CLONE_SEED_ROTATION);
        let rng = &mut fork(seed, Consumer::Scenario);
        let Some(&original) = convergence.survivors.choose(rng) else {
            return Ok(());
        };
        let is_cloned = rng.random::<f64>() < self.script.clone_chance;
        if !is_cloned {
            return Ok(());
        }

        let join = self.world.process(original).joins.clone();
        let since = self.world.now();
        let clone = self.world.boot_clone(original, join);

        // A DNS name or a cloud inventory may list the clone as a join address.
        if let Some(&member) = convergence.survivors.choose(rng)
            && rng.random_bool(CLONE_AS_SEED_SHARE)
        {
            let delay = Duration::from_millis(1 << rng.random_range(JOIN_DELAY_LOG2_MS));
            self.advance(since + delay)?;
            self.world.join(member, &[self.world.address(clone)]);
        }

        self.advance(self.world.now() + liveness::steady_for(&self.script.config))?;
        self.coverage.count("fleet", "calm-clone");
        let kept = convergence.check_name_is_kept(&self.world, original);
        self.require("the-original-keeps-its-name", kept)
    }
}
