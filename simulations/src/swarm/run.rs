//! Executes a plan, checking safety during the faults and liveness afterwards.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use rumord::member::{Delivery, NodeId};
use rumord::time::Instant;
use rumord::wire::SealingMode;

use super::application::{Application, CATALOG_INVARIANT};
use super::coverage::Coverage;
use super::events::{self, Sent};
use super::failure::Failure;
use super::fault::{Fault, Slot, name};
use super::history::FaultHistory;
use super::key_changes;
use super::liveness::{self, Convergence};
use super::operations::Operation;
use super::plan::{Plan, StartPlan};
use super::verdicts::{self, Judge};
use crate::engine::digest::Digest;
use crate::engine::process::{Lateness, ProcessId};
use crate::engine::trace::Tracing;
use crate::engine::world::{
    Checking, Keeping, OnViolation, Options, Restart, Start, Tampering, World,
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
pub struct Manner {
    /// Whether to write a trace.
    pub tracing: Tracing,
    /// The injected bug, if any.
    pub tampering: Tampering,
}

impl Manner {
    /// The core as it is, without a trace.
    pub const PLAIN: Manner = Manner {
        tracing: Tracing::Off,
        tampering: Tampering::None,
    };
}

/// A scheduled event.
pub(super) enum Action {
    Start(Slot),
    Begin(usize),
    AnnounceRestart(Slot),
    Say(usize),
    Send(usize),
    Rekey(usize),
    Report(usize),
    Operate(Operation),
    Lift(Vec<RuleId>),
    Stop(ProcessId),
    DeafSlots(Slot, u32),
    TimersOnTime(ProcessId),
    Deploy(Slot, Duration, Restart),
    Return(Slot, Restart),
    Revert(Slot, ProcessId),
}

/// A run in progress.
pub(super) struct Run<'a> {
    pub(super) plan: &'a Plan,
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
    planned: u64,
    judge: Judge,
    /// Events that were sent at least once.
    sent: Vec<Sent>,
    /// The nodes whose age a peer could not know.
    taken_for_reverted: BTreeSet<NodeId>,
}

/// Carries out `plan`.
#[must_use]
pub fn run(plan: &Plan, operations: Vec<Operation>, manner: Manner) -> Outcome {
    let mut run = Run::new(plan, operations, manner);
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
    let mut run = Run::new(plan, plan.operations(), Manner::PLAIN);
    run.world.digest = Some(Digest::default());
    run.run_faults()?;
    run.heal_and_agree()?;
    Ok(run.world.final_digest().unwrap_or_default())
}

impl<'a> Run<'a> {
    fn new(plan: &'a Plan, operations: Vec<Operation>, manner: Manner) -> Self {
        let mut world = World::new(Options {
            seed: plan.seed,
            config: plan.config.clone(),
            link: plan.link,
            tracing: manner.tracing,
            keeping: Keeping::Events,
            checking: Checking::Everything,
            on_violation: OnViolation::Keep,
            tampering: manner.tampering,
            sealing: SealingMode::Accept,
        });
        world.keep_notifications();
        // Every other run detects exits, on a network that also forges them.
        if plan.seed.is_multiple_of(2) {
            world.enable_watches();
            world.forge_exits(FORGED_EXIT_INTERVAL);
        }
        let seeds = |start: &StartPlan| start.join.iter().copied().map(first_address).collect();
        let mut run = Run {
            plan,
            world,
            slots: vec![None; plan.starts.len()],
            twins: Vec::new(),
            seeds: plan.starts.iter().map(seeds).collect(),
            history: FaultHistory::default(),
            coverage: Coverage::default(),
            application: Application::default(),
            agenda: BTreeMap::new(),
            planned: 0,
            judge: Judge::default(),
            sent: Vec::new(),
            taken_for_reverted: BTreeSet::new(),
        };
        run.vary_settings();
        for (slot, start) in plan.starts.iter().enumerate() {
            run.plan_at(Instant::ORIGIN + start.at, Action::Start(slot));
        }
        for (number, planned) in plan.faults.iter().enumerate() {
            run.plan_at(Instant::ORIGIN + planned.at, Action::Begin(number));
            run.plan_announcement(planned);
        }
        for (number, saying) in plan.sayings.iter().enumerate() {
            run.plan_at(Instant::ORIGIN + saying.at, Action::Say(number));
        }
        for (number, sending) in plan.sendings.iter().enumerate() {
            run.plan_at(Instant::ORIGIN + sending.at, Action::Send(number));
        }
        for (number, rekeying) in plan.rekeyings.iter().enumerate() {
            run.plan_at(Instant::ORIGIN + rekeying.at, Action::Rekey(number));
        }
        for (number, reporting) in plan.reportings.iter().enumerate() {
            run.plan_at(Instant::ORIGIN + reporting.at, Action::Report(number));
        }
        for operation in operations {
            run.plan_at(Instant::ORIGIN + operation.at, Action::Operate(operation));
        }
        run
    }

    pub(super) fn plan_at(&mut self, at: Instant, action: Action) {
        self.agenda.insert((at, self.planned), action);
        self.planned += 1;
    }

    /// Faults, with every invariant after every event.
    fn run_faults(&mut self) -> Result<(), Failure> {
        let end = Instant::ORIGIN + self.plan.ends;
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
            Action::Start(slot) => self.start(slot),
            Action::Begin(number) => {
                let fault: &Fault = &self.plan.faults[number].fault;
                self.begin(fault);
            }
            Action::AnnounceRestart(slot) => self.announce_restart(slot),
            Action::Say(number) => self.say(number)?,
            Action::Operate(operation) => self.operate(operation)?,
            Action::Send(number) => self.send(number),
            Action::Rekey(number) => self.rekey(number),
            Action::Report(number) => self.report(number),
            Action::Lift(rules) => rules.into_iter().for_each(|rule| self.world.lift(rule)),
            Action::Stop(id) => self.world.exit(id),
            Action::DeafSlots(slot, left) => self.deafen_again(slot, left),
            Action::TimersOnTime(id) => self.world.delay_timers(id, Lateness::None),
            Action::Deploy(slot, gap, way) => self.deploy(slot, gap, way),
            Action::Return(slot, way) => self.come_back(slot, way),
            Action::Revert(slot, snapshot) => self.revert(slot, snapshot),
        }
        Ok(())
    }

    fn start(&mut self, slot: Slot) {
        let start = &self.plan.starts[slot];
        let id = self.world.start(Start {
            address: Some(first_address(slot)),
            drift_ppm: start.drift_ppm,
            ..Start::named(&name(slot)).joining(self.seeds[slot].clone())
        });
        self.slots[slot] = Some(id);
    }

    /// Applies a metadata change on a running node.
    fn say(&mut self, number: usize) -> Result<(), Failure> {
        let saying = &self.plan.sayings[number];
        if let Some(id) = self.healthy(saying.slot) {
            let catalog = &mut self.application.catalog;
            let changed = catalog.describe(&mut self.world, id, saying.change(number));
            self.require(CATALOG_INVARIANT, changed)?;
            self.coverage.count("saying", saying.what.word());
        }
        Ok(())
    }

    /// A client sends events through a node that runs and takes part.
    fn send(&mut self, number: usize) {
        let sending = &self.plan.sendings[number];
        let Some(id) = self.healthy(sending.slot) else {
            return;
        };
        if !self.world.process(id).node.state().ready {
            return;
        }
        let (delivery, bodies) = (sending.delivery, sending.bodies(number));
        let events = self.world.publish(id, delivery, bodies);
        if delivery == Delivery::AtLeastOnce {
            self.sent.push(Sent::now(&self.world, id, events));
        }
        self.coverage.count("sending", sending.word());
    }

    /// Applies a key change on a running node.
    fn rekey(&mut self, number: usize) {
        let rekeying = self.plan.rekeyings[number];
        let Some(id) = self.healthy(rekeying.slot) else {
            return;
        };
        match rekeying.what.change() {
            Some(change) => self.world.change_keyring(id, &change),
            None => self.world.poll_keyrings(id),
        }
        self.coverage.count("rekeying", rekeying.what.word());
    }

    /// Submits an application report on a running node.
    fn report(&mut self, number: usize) {
        let reporting = self.plan.reportings[number];
        let about = self.slots[reporting.about];
        let (Some(id), Some(about)) = (self.healthy(reporting.slot), about) else {
            return;
        };
        let answered = u32::from(reporting.answered);
        self.world.report_traffic(id, about, answered, 1 - answered);
        self.coverage.count("reporting", reporting.word());
    }

    /// Runs until `end` or the first violation.
    pub(super) fn advance(&mut self, end: Instant) -> Result<(), Failure> {
        while self.world.now() < end {
            let step = end.since(self.world.now()).min(POLL_INTERVAL);
            self.world.run_for(step);
            self.look()?;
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
        if self.plan.is_damaging() {
            return Ok(());
        }
        for process in self.world.processes() {
            if events::is_taken_for_reverted(&self.world, process) {
                self.taken_for_reverted.insert(process.node_id);
            }
        }
        self.judge
            .invariant_nobody_alive_is_buried(&self.world, &self.history, &self.plan.config)
    }

    /// Ends all faults and checks that the core reaches and keeps agreement.
    fn heal_and_agree(&mut self) -> Result<Option<Duration>, Failure> {
        for (_, action) in std::mem::take(&mut self.agenda) {
            if let Action::Lift(rules) = action {
                rules.into_iter().for_each(|rule| self.world.lift(rule));
            }
        }
        self.heal();
        let healed = self.world.now();
        if self.plan.is_damaging() {
            self.advance(healed + liveness::WITHIN)?;
            return Ok(None);
        }
        let mut demand = Convergence {
            core: self
                .plan
                .core
                .iter()
                .filter_map(|&slot| self.slots[slot])
                .collect(),
        };
        // Half of the runs wait for convergence explicitly. The rest rely on piggybacking.
        if let Some(&waiter) = demand
            .core
            .first()
            .filter(|_| self.plan.seed.is_multiple_of(2))
        {
            let pause = Duration::from_millis(200);
            self.world.await_agreement(waiter, liveness::WITHIN, pause);
        }
        let mut agreed = self.agree(&demand, healed)?;
        self.advance(agreed + liveness::steady_for(&self.plan.config))?;
        let death = demand.last_death(&self.world, agreed);
        if death
            .is_some_and(|(at, _)| at.since(healed) < verdicts::evidence_time(&self.plan.config))
        {
            // Evidence from the last faults can still cause a death, which is then refuted.
            agreed = self.agree(&demand, healed)?;
            self.advance(agreed + liveness::steady_for(&self.plan.config))?;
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
        let replays = events::none_predates_a_member(
            &self.world,
            &self.plan.faults,
            &self.taken_for_reverted,
        );
        self.require("new-members-get-no-old-events", replays)?;
        let handed_over = events::leavers_hand_over(&self.world, &self.sent);
        self.require("leaving-hands-over-events", handed_over)?;
        self.check_snapshot(&mut demand)?;
        self.check_clone(&demand)?;
        Ok(Some(agreed.since(healed)))
    }

    /// Waits until the core agrees, and all that was published has come.
    fn agree(&mut self, demand: &Convergence, healed: Instant) -> Result<Instant, Failure> {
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
