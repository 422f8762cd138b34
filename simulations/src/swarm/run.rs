//! Executes a script, checking safety during the faults and liveness afterwards.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use rumord::member::NodeId;
use rumord::time::Instant;
use rumord::wire::SealingMode;

use super::answers::Answers;
use super::application::Application;
use super::claims::Claims;
use super::coverage::Coverage;
use super::events::{self, Sent};
use super::failure::Failure;
use super::fault::{Slot, name};
use super::history::FaultHistory;
use super::liveness::{self, Convergence};
use super::plan::Plan;
use super::script::Script;
use super::verdicts::{self, Judge};
use super::{idempotency, key_changes};
use crate::engine::digest::Digest;
use crate::engine::process::{Lateness, ProcessId};
use crate::engine::trace::Tracing;
use crate::engine::world::{
    Checking, InjectedBug, OnViolation, Options, Recording, Restart, World,
};
use crate::net::rules::RuleId;

/// The mean time between forged signs of an exit.
const FORGED_EXIT_INTERVAL: Duration = Duration::from_secs(3);
/// The time after the last fault at which an operator looks for nodes that cannot find each other.
const OPERATOR_PATIENCE: Duration = Duration::from_secs(10);
/// The interval between checks.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The result of a run.
#[derive(Clone, PartialEq, Debug)]
pub struct Outcome {
    /// The failure, if any.
    pub failure: Option<Failure>,
    /// The time from the end of all faults to agreement; `None` if agreement was not required.
    pub agreed: Option<Duration>,
    /// Coverage counters.
    pub coverage: Coverage,
    /// The trace, empty unless one was wanted.
    pub trace: String,
}

/// Options for running a plan.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RunOptions {
    /// Whether to write a trace.
    pub tracing: Tracing,
    /// The injected bug, if any.
    pub tampering: InjectedBug,
}

impl RunOptions {
    /// The core as it is, without a trace.
    pub const PLAIN: RunOptions = RunOptions {
        tracing: Tracing::Off,
        tampering: InjectedBug::None,
    };
}

/// A scheduled event.
pub(super) enum Action {
    /// The step of the script with this index.
    Step(usize),
    Lift(Vec<RuleId>),
    EndDetour(u64),
    Stop(ProcessId),
    DeafSlots(Slot, u32),
    TimersOnTime(ProcessId),
    Deploy(Slot, Duration, Restart),
    Return(Slot, Restart),
    Revert(Slot, ProcessId),
}

/// A run in progress.
pub(super) struct Run<'a> {
    pub(super) script: &'a Script,
    pub(super) world: World,
    /// The latest process of each slot.
    pub(super) slots: Vec<Option<ProcessId>>,
    /// Second processes of a name.
    pub(super) twins: Vec<ProcessId>,
    /// The join addresses in the settings of each slot.
    pub(super) seeds: Vec<Vec<SocketAddr>>,
    pub(super) history: FaultHistory,
    pub(super) coverage: Coverage,
    pub(super) application: Application,
    agenda: BTreeMap<(Instant, u64), Action>,
    pub(super) planned: u64,
    judge: Judge,
    pub(super) answers: Answers,
    pub(super) claims: Claims,
    /// Events that were sent at least once.
    pub(super) sent: Vec<Sent>,
    /// The nodes whose age a peer could not know.
    taken_for_reverted: BTreeSet<NodeId>,
}

/// Carries out `script`.
#[must_use]
pub fn run(script: &Script, manner: RunOptions) -> Outcome {
    let mut run = Run::new(script, manner);
    let mut agreed = None;
    let end = run.run_faults().and_then(|()| run.heal_and_agree());
    let failure = match end {
        Ok(length) => {
            agreed = length;
            None
        }
        Err(failure) => Some(failure),
    };
    run.coverage.take_in(&run.world);
    Outcome {
        failure,
        agreed,
        coverage: run.coverage,
        trace: run.world.trace().to_owned(),
    }
}

/// Carries out `plan` and returns the digest of the run.
///
/// # Errors
/// The run broke an invariant.
pub fn digest(plan: &Plan) -> Result<Digest, Failure> {
    let script = plan.script();
    let mut run = Run::new(&script, RunOptions::PLAIN);
    run.world.digest = Some(Digest::default());
    run.run_faults()?;
    run.heal_and_agree()?;
    Ok(run.world.final_digest().unwrap_or_default())
}

impl<'a> Run<'a> {
    fn new(script: &'a Script, manner: RunOptions) -> Self {
        let mut world = World::new(Options {
            seed: script.seed,
            config: script.config.clone(),
            link: script.link,
            tracing: manner.tracing,
            keeping: Recording::Events,
            checking: Checking::Everything,
            on_violation: OnViolation::Keep,
            tampering: manner.tampering,
            sealing: SealingMode::Accept,
        });
        world.keep_notifications();
        world.set_disk_latency(script.disk_latency);
        if script.detects_exits {
            world.enable_watches();
            world.forge_exits(FORGED_EXIT_INTERVAL);
        }
        let mut run = Run {
            script,
            world,
            slots: vec![None; script.nodes],
            twins: Vec::new(),
            seeds: vec![Vec::new(); script.nodes],
            history: FaultHistory::default(),
            coverage: Coverage::default(),
            application: Application::default(),
            agenda: BTreeMap::new(),
            planned: 0,
            judge: Judge::default(),
            answers: Answers::default(),
            claims: Claims::default(),
            sent: Vec::new(),
            taken_for_reverted: BTreeSet::new(),
        };
        for &slot in script.settings.keys() {
            run.world.set_config(&name(slot), script.config_of(slot));
            run.coverage.count("fleet", "other-settings");
        }
        for slot in (0..script.nodes).filter(|_| script.has_zone_tags) {
            run.world
                .set_zone(&name(slot), &script.site_of(slot).to_string());
        }
        for (index, &(at, _)) in script.steps.iter().enumerate() {
            run.plan_at(Instant::ORIGIN + at, Action::Step(index));
        }
        run
    }

    pub(super) fn plan_at(&mut self, at: Instant, action: Action) {
        self.agenda.insert((at, self.planned), action);
        self.planned += 1;
    }

    /// Faults, with every invariant after every event.
    fn run_faults(&mut self) -> Result<(), Failure> {
        self.run_agenda(Instant::ORIGIN + self.script.ends)
    }

    /// Carries out the planned actions up to `end`.
    pub(super) fn run_agenda(&mut self, end: Instant) -> Result<(), Failure> {
        while let Some((&(at, _), _)) = self.agenda.first_key_value() {
            if at > end {
                break;
            }
            self.advance(at)?;
            if let Some((_, action)) = self.agenda.pop_first() {
                self.act(action)?;
            }
        }
        self.advance(end)
    }

    fn act(&mut self, action: Action) -> Result<(), Failure> {
        match action {
            Action::Step(index) => self.take_step(index)?,
            Action::Lift(rules) => rules
                .into_iter()
                .for_each(|rule| self.world.remove_rule(rule)),
            Action::EndDetour(id) => _ = self.world.network.topology.detours.remove(&id),
            Action::Stop(id) => self.world.exit(id),
            Action::DeafSlots(slot, left) => self.deafen_again(slot, left),
            Action::TimersOnTime(id) => self.world.delay_timers(id, Lateness::None),
            Action::Deploy(slot, gap, way) => self.deploy(slot, gap, way),
            Action::Return(slot, way) => self.come_back(slot, way),
            Action::Revert(slot, snapshot) => self.revert(slot, snapshot),
        }
        Ok(())
    }

    /// Runs until `end` or the first violation.
    pub(super) fn advance(&mut self, end: Instant) -> Result<(), Failure> {
        while self.world.now() < end {
            let step = end.since(self.world.now()).min(POLL_INTERVAL);
            let mut claims = Ok(());
            self.world.run_until(step, |world| {
                if !self.script.is_damaging() {
                    claims = self.claims.check(world, &self.sent);
                }
                claims.is_err()
            });
            self.look().and(claims)?;
        }
        Ok(())
    }

    fn look(&mut self) -> Result<(), Failure> {
        if let Some(violation) = self.world.violations().first() {
            return Err(Failure {
                invariant: violation.invariant.to_owned(),
                at: violation.at,
                detail: violation.to_string(),
            });
        }
        self.poll_applications()?;
        if self.script.is_damaging() {
            return Ok(());
        }
        for process in self.world.processes() {
            if events::is_taken_for_reverted(&self.world, process) {
                self.taken_for_reverted.insert(process.node_id);
            }
        }
        let answers = self.answers.check(&self.world, &self.history);
        answers.map_err(|(invariant, detail)| self.failed(invariant, detail))?;
        self.judge
            .invariant_nobody_alive_is_buried(&self.world, &self.history)
    }

    /// Ends all faults and checks that the core reaches and keeps agreement.
    fn heal_and_agree(&mut self) -> Result<Option<Duration>, Failure> {
        for (_, action) in std::mem::take(&mut self.agenda) {
            if let Action::Lift(_) | Action::EndDetour(_) = action {
                self.act(action)?;
            }
        }
        self.heal()?;
        let healed = self.world.now();
        if self.script.is_damaging() {
            self.advance(healed + liveness::WITHIN)?;
            return Ok(None);
        }
        let mut demand = Convergence {
            core: self
                .script
                .core()
                .iter()
                .filter_map(|&slot| self.slots[slot])
                .collect(),
        };
        if self.script.awaits_convergence
            && let Some(&waiter) = demand.core.first()
        {
            let pause = Duration::from_millis(200);
            self.world.await_agreement(waiter, liveness::WITHIN, pause);
        }
        let mut agreed = self.agree(&demand, healed)?;
        self.advance(agreed + liveness::steady_for(&self.script.config))?;
        let death = demand.last_death(&self.world, agreed);
        if death
            .is_some_and(|(at, _)| at.since(healed) < verdicts::evidence_time(&self.script.config))
        {
            // Evidence from the last faults can still cause a death, which is then refuted.
            agreed = self.agree(&demand, healed)?;
            self.advance(agreed + liveness::steady_for(&self.script.config))?;
        }
        let watched = self.world.now();
        while let Err(reason) = demand.steady(&self.world, agreed) {
            // The dead are not retired by all at the same instant.
            if self.world.now().since(watched) >= liveness::RETIRING {
                return Err(self.failed("agreement-lasts", reason));
            }
            self.advance(self.world.now() + POLL_INTERVAL)?;
        }
        self.check_applications(&demand.core)?;
        let replays =
            events::none_predates_a_member(&self.world, self.script, &self.taken_for_reverted);
        self.require("new-members-get-no-old-events", replays)?;
        let winners = idempotency::check_winners(&self.world, &demand.core);
        self.require("a-key-has-one-winner", winners)?;
        self.run_trials(&demand)?;
        self.check_snapshot(&mut demand)?;
        self.check_clone(&demand)?;
        Ok(Some(agreed.since(healed)))
    }

    /// Waits until the core agrees, and all that was published has come.
    pub(super) fn agree(
        &mut self,
        demand: &Convergence,
        healed: Instant,
    ) -> Result<Instant, Failure> {
        let pending = |run: &Self| {
            demand.pending_knowledge(&run.world)?;
            key_changes::pending(&run.world, &demand.core)?;
            events::pending(&run.world, &demand.core, &run.sent)
        };
        let mut due = healed + liveness::WITHIN;
        while let Err(reason) = pending(self) {
            due = due.max(demand.last_quarantine(&self.world) + liveness::WITHIN);
            if self.world.now() >= due {
                return Err(self.failed("the-core-agrees", reason));
            }
            if self.world.now().since(healed) >= OPERATOR_PATIENCE {
                self.join_islands();
            }
            self.advance(self.world.now() + POLL_INTERVAL)?;
        }
        Ok(self.world.now())
    }

    /// Turns the error of a check into a violation of `invariant`.
    pub(super) fn require<T>(
        &self,
        invariant: &str,
        check: Result<T, String>,
    ) -> Result<T, Failure> {
        check.map_err(|detail| self.failed(invariant, detail))
    }

    pub(super) fn failed(&self, invariant: &str, detail: String) -> Failure {
        Failure {
            invariant: invariant.to_owned(),
            at: self.world.now(),
            detail,
        }
    }
}

/// The address of a slot's first process.
pub(super) fn first_address(slot: Slot) -> SocketAddr {
    ([10, 99, 0, slot as u8 + 1], 7480).into()
}
