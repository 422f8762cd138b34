//! Ends all faults, does what an operator would do afterwards, and waits for agreement.
//!
//! The *survivors* are the nodes that the script chooses to run from then on. All others are stopped.
//! An *island* is a group of survivors that has no way to find the rest without an operator.

use std::time::Duration;

use rumord::internals::situation;
use rumord::member::{Generation, Status};
use rumord::protocol::{Command, Event};
use rumord::time::Instant;

use super::run::{POLL_INTERVAL, Run};
use crate::engine::process::{Lateness, Process, ProcessId};
use crate::engine::world::{GenerationChoice, Restart};
use crate::net::link::{Link, Loss};
use crate::swarm::checks::failure::Failure;
use crate::swarm::checks::liveness::{Convergence, latest_accepted_generation};
use crate::swarm::checks::{delivery, liveness};
use crate::swarm::plan::fault::{Slot, slot_of};

/// The time an operator takes to restart a node.
const OPERATOR_TIME: Duration = Duration::from_millis(1100);
/// The highest packet loss after all faults have ended.
const HEALED_LOSS_MAX: f64 = 0.05;
/// The time after the last fault at which an operator looks for nodes that cannot find each other.
const OPERATOR_TIMEOUT: Duration = Duration::from_secs(10);
/// The time after which an operator gives up on the missing hosts. Any other search has ended by then.
const MAJORITY_TIMEOUT: Duration = Duration::from_secs(60);

impl Run<'_> {
    /// Ends all faults, and leaves exactly the survivors running. A running survivor is restarted
    /// only if [`must_restart`](Self::must_restart) says so.
    pub(super) fn heal(&mut self) -> Result<(), Failure> {
        self.history.end(self.world.now());
        self.world.set_usual_link(healed_link(self.script.link));
        for duplicate in std::mem::take(&mut self.duplicates) {
            self.world.crash(duplicate);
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

        // Generations come from the clock in whole seconds, so the wait yields a new one.
        self.advance(self.world.now() + OPERATOR_TIME)?;
        for slot in self.script.survivors() {
            if self.running(slot).is_none() {
                let restart = Restart {
                    generation: GenerationChoice::Exactly(self.fresh_generation(slot)),
                    ..Restart::default()
                };
                let restarted = self.restart(slot, restart);
                debug_assert!(
                    restarted.is_some(),
                    "every slot is started before faults end"
                );
            }
        }
        Ok(())
    }

    /// Connects the islands, by adding a seed to one node of each. They are found by a graph search.
    pub(super) fn join_islands(&mut self) {
        let survivors = self.script.survivors().into_iter();
        let mut unreached: Vec<_> = survivors.filter_map(|slot| self.running(slot)).collect();
        let Some(first) = unreached.pop() else {
            return;
        };

        let mut frontier = vec![first];
        while let Some(id) = frontier.pop() {
            let (met, rest) = unreached.into_iter().partition::<Vec<_>, _>(|&other| {
                self.must_find(id, other) || self.must_find(other, id)
            });
            frontier.extend(met);
            unreached = rest;

            // The search has exhausted one island, so any node that remains is on another.
            if frontier.is_empty()
                && let Some(isolated) = unreached.pop()
            {
                let mut seeds = self.world.process(isolated).joins.clone();
                seeds.push(self.world.address(first));
                self.world.set_seeds(isolated, &seeds);
                self.coverage.count("fleet", "operator-joins-islands");
                frontier.push(isolated);
            }
        }
    }

    /// Forgets the stopped members on each survivor that still waits for them, if they outnumber the survivors. The
    /// manual asks for that when most hosts stay off after a restart.
    fn forget_missing_majority(&mut self, survivors: &[ProcessId]) {
        for &id in survivors {
            let process = self.world.process(id);
            let now = process.clock.local(self.world.now());
            let names = process.node.remembered(now).map(|peer| peer.name);
            let missing = Vec::from_iter(names.filter(|name| {
                let has_name = |&other: &ProcessId| self.world.process(other).name == *name;
                !survivors.iter().any(has_name)
            }));
            if !process.node.is_returning() || missing.len() <= survivors.len() {
                continue;
            }

            situation::note("operator-forgets-the-majority");
            self.answers.told_to_forget.insert(id);
            for name in &missing {
                self.world.command(id, Command::ForceForget(name));
            }
        }
    }

    /// Whether `id` must find `other` without an operator's help: it has the address, or must have
    /// kept it. A node that has wrongly lost the address is therefore not excused.
    fn must_find(&self, id: ProcessId, other: ProcessId) -> bool {
        let process = self.world.process(id);
        let other = self.world.process(other);
        let node = &process.node;
        let record = node.record_of(&other.name);
        let record = record.filter(|record| record.claim.status != Status::Left);
        let listed = record.and_then(|record| Some(record.current_metadata()?.address));
        let mut cached = node.remembered(process.clock.local(self.world.now()));

        process.joins.contains(&other.address)
            || self.must_remember(process, other)
            || listed == Some(other.address)
            || cached.any(|peer| peer.name == other.name && peer.address == other.address)
    }

    /// Whether `process` has reported `other` at its present address, and no step can have erased
    /// that.
    fn must_remember(&self, process: &Process, other: &Process) -> bool {
        let has_met = process.events.iter().any(|(at, event)| {
            matches!(event, Event::Member(change) if change.member == other.name
                && *at >= other.clock.started
                && change.to == Status::Alive
                && change.generation == other.node.state().generation
                && change.address == Some(other.address))
        });
        has_met && slot_of(other.name.as_str()).is_some_and(|slot| !self.script.may_displace(slot))
    }

    /// Whether the node is leaving, or its table has a generation from a clock that was far ahead,
    /// which nodes with a correct clock refuse.
    fn must_restart(&self, slot: Slot) -> bool {
        self.running(slot).is_some_and(|id| {
            let node = &self.world.process(id).node;
            let refused = |generation| generation > latest_accepted_generation(&self.world);
            let mut records = node.records();
            node.state().leaving || records.any(|record| refused(record.claim.generation))
        })
    }

    /// The generation of a survivor that is restarted: the true time, or one more than its last if
    /// that is higher. A last generation that peers would refuse is ignored.
    fn fresh_generation(&self, slot: Slot) -> Generation {
        let clock = self.world.wall_clock(0).as_secs();
        let last = self.slots[slot].map(|id| self.world.process(id).node.state().generation);
        let last = last.filter(|&last| last <= latest_accepted_generation(&self.world));
        Generation(clock.max(last.map_or(0, |generation| generation.0 + 1)))
    }

    /// Waits until the survivors agree on the membership and the keyring, and have all events.
    /// Returns the time at which they do.
    pub(super) fn await_agreement(
        &mut self,
        convergence: &Convergence,
        healed: Instant,
    ) -> Result<Instant, Failure> {
        let check = |run: &Self| {
            convergence.check_known_agreement(&run.world)?;
            liveness::check_keyrings(&run.world, &convergence.survivors)?;
            delivery::check_delivered(&run.world, &convergence.survivors, &run.sent)
        };

        let mut deadline = healed + liveness::CONVERGENCE_TIMEOUT;
        while let Err(reason) = check(self) {
            // A node cannot converge while it is in quarantine, so the time limit starts after that.
            deadline = deadline
                .max(convergence.last_quarantine(&self.world) + liveness::CONVERGENCE_TIMEOUT);
            if self.world.now() >= deadline {
                return Err(self.failed("the-core-agrees", reason));
            }
            if self.world.now().since(healed) >= OPERATOR_TIMEOUT {
                self.join_islands();
            }
            if self.world.now().since(healed) >= MAJORITY_TIMEOUT {
                self.forget_missing_majority(&convergence.survivors);
            }
            self.advance(self.world.now() + POLL_INTERVAL)?;
        }
        Ok(self.world.now())
    }
}

/// The link after all faults have ended: as slow as before, with limited loss and no corruption.
fn healed_link(link: Link) -> Link {
    Link {
        loss: Loss::Independent(link.loss.share().min(HEALED_LOSS_MAX)),
        corrupted: 0.0,
        ..link
    }
}
