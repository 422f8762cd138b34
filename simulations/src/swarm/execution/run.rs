//! The state of a run in progress: the simulated world, the scheduled actions and the checks.
//!
//! A *slot* is one node's place in the cluster. It keeps its name while processes come and go.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use rumord::internals::wire::SealingMode;
use rumord::member::NodeId;
use rumord::time::Instant;

use crate::engine::process::{Condition, ProcessId};
use crate::engine::trace::Tracing;
use crate::engine::world::{
    Checking, InjectedBug, OnViolation, Options, Recording, Restart, World,
};
use crate::net::rules::RuleId;
use crate::swarm::checks::answers::Answers;
use crate::swarm::checks::catalog::Catalog;
use crate::swarm::checks::checkpoints::Checkpoints;
use crate::swarm::checks::claims::Claims;
use crate::swarm::checks::delivery::PublishedBatch;
use crate::swarm::checks::failure::Failure;
use crate::swarm::checks::history::FaultHistory;
use crate::swarm::checks::queries::Queries;
use crate::swarm::checks::subscribers::Subscribers;
use crate::swarm::checks::verdicts::VerdictChecker;
use crate::swarm::coverage::Coverage;
use crate::swarm::plan::fault::{Slot, name};
use crate::swarm::plan::script::Script;

/// The mean time between forged connection resets, which look like exits.
const FORGED_EXIT_INTERVAL: Duration = Duration::from_secs(3);
/// The interval between checks.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Options for running a script.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RunOptions {
    /// Whether to write a trace.
    pub tracing: Tracing,
    /// The injected bug, if any.
    pub injected_bug: InjectedBug,
}

impl RunOptions {
    /// No injected bug and no trace.
    pub const PLAIN: RunOptions = RunOptions {
        tracing: Tracing::Off,
        injected_bug: InjectedBug::None,
    };

    /// A run with this bug, and without a trace.
    #[must_use]
    pub fn with_injected_bug(injected_bug: InjectedBug) -> Self {
        RunOptions {
            injected_bug,
            ..Self::PLAIN
        }
    }
}

/// Something that the run does at a scheduled time.
pub(super) enum Action {
    /// The step of the script with this index.
    Step(usize),
    RemoveRules(Vec<RuleId>),
    /// Removes an added delay between sites.
    EndDetour(u64),
    Stop(ProcessId),
    /// Starts the next of this many short outages.
    RepeatOutage(Slot, u32),
    /// Ends the delay of a process's timers.
    TimersOnTime(ProcessId),
    /// Continues a rolling deployment at this slot, with this interval.
    Deploy(Slot, Duration, Restart),
    RestartIfDown(Slot, Restart),
    /// Reverts the slot to this earlier process.
    Revert(Slot, ProcessId),
}

/// The state of the applications.
#[derive(Default)]
pub(super) struct Application {
    pub catalog: Catalog,
    pub queries: Queries,
    pub subscribers: Subscribers,
    pub checkpoints: Checkpoints,
    /// The processes that wait for a refresh of coordinates.
    pub refreshing: BTreeSet<ProcessId>,
}

/// A run in progress.
pub(super) struct Run<'a> {
    pub(super) script: &'a Script,
    pub(super) world: World,
    /// The latest process of each slot.
    pub(super) slots: Vec<Option<ProcessId>>,
    /// The processes that run under another's name, such as clones.
    pub(super) duplicates: Vec<ProcessId>,
    /// The join addresses in the settings of each slot.
    pub(super) seeds: Vec<Vec<SocketAddr>>,
    pub(super) history: FaultHistory,
    pub(super) coverage: Coverage,
    pub(super) application: Application,
    /// The pending actions, by time and then in the order of scheduling.
    pub(super) agenda: BTreeMap<(Instant, u64), Action>,
    /// The number of actions scheduled so far.
    pub(super) scheduled: u64,
    pub(super) verdicts: VerdictChecker,
    pub(super) answers: Answers,
    pub(super) claims: Claims,
    /// The batches that were published with at-least-once delivery.
    pub(super) sent: Vec<PublishedBatch>,
    /// The nodes whose age a peer could not know.
    pub(super) taken_for_reverted: BTreeSet<NodeId>,
}

impl<'a> Run<'a> {
    pub(super) fn new(script: &'a Script, options: RunOptions) -> Self {
        let mut world = World::new(Options {
            seed: script.seed,
            config: script.config.clone(),
            link: script.link,
            tracing: options.tracing,
            recording: Recording::Events,
            checking: Checking::Everything,
            on_violation: OnViolation::Keep,
            injected_bug: options.injected_bug,
            sealing: SealingMode::Accept,
        });
        world.keep_output();
        world.set_disk_latency(script.disk_latency);
        if script.detects_exits {
            world.enable_watches();
            world.forge_exits(FORGED_EXIT_INTERVAL);
        }

        let mut run = Run {
            script,
            world,
            slots: vec![None; script.nodes],
            duplicates: Vec::new(),
            seeds: vec![Vec::new(); script.nodes],
            history: FaultHistory::default(),
            coverage: Coverage::default(),
            application: Application::default(),
            agenda: BTreeMap::new(),
            scheduled: 0,
            verdicts: VerdictChecker::default(),
            answers: Answers::default(),
            claims: Claims::default(),
            sent: Vec::new(),
            taken_for_reverted: BTreeSet::new(),
        };

        for &slot in script.settings.keys() {
            run.world.set_config(&name(slot), script.config_of(slot));
            run.coverage.count("fleet", "other-settings");
        }
        if script.has_zone_tags {
            for slot in 0..script.nodes {
                let zone = script.site_of(slot).to_string();
                run.world.set_zone(&name(slot), &zone);
            }
        }

        for (index, &(at, _)) in script.steps.iter().enumerate() {
            run.schedule(Instant::ORIGIN + at, Action::Step(index));
        }
        run
    }

    /// The process of a slot, if it is up, even if it is stalled.
    pub(super) fn running(&self, slot: Slot) -> Option<ProcessId> {
        self.slots[slot].filter(|&id| self.world.process(id).is_up())
    }

    /// The process of a slot, if it is running normally.
    pub(super) fn healthy(&self, slot: Slot) -> Option<ProcessId> {
        self.running(slot)
            .filter(|&id| self.world.process(id).condition == Condition::Running)
    }

    pub(super) fn schedule(&mut self, at: Instant, action: Action) {
        self.agenda.insert((at, self.scheduled), action);
        self.scheduled += 1;
    }

    /// Turns the error of a check into a violation of `invariant`.
    pub(super) fn require<T>(
        &self,
        invariant: &str,
        check: Result<T, String>,
    ) -> Result<T, Failure> {
        check.map_err(|detail| self.failed(invariant, detail))
    }

    /// A violation of `invariant` at the present time.
    pub(super) fn failed(&self, invariant: &str, detail: String) -> Failure {
        Failure {
            invariant: invariant.to_owned(),
            at: self.world.now(),
            detail,
        }
    }
}
