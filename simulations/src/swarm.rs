//! Random faults against random clusters, each run drawn from one seed.
//!
//! A run has two phases, as in TigerBeetle's simulator. The safety phase injects faults and checks
//! every invariant after every event. In the liveness phase, faults stop for a core of nodes, the
//! rest stay down, and the core must converge within a time limit. The converged core then
//! faces single faults, for which nothing else can be an excuse.

mod answers;
mod application;
mod catalog;
mod checkpoints;
mod claims;
mod coverage;
mod crash_loop;
mod events;
mod expand;
mod failure;
mod fault;
mod fleet;
mod generate;
mod grammar;
mod heal;
mod history;
mod idempotency;
mod inject;
mod key_changes;
mod liveness;
mod metadata;
mod operations;
mod outages;
mod phrase;
mod plan;
mod queries;
mod reports;
mod run;
mod script;
mod shrink;
mod sites;
mod snapshot;
mod stalls;
mod steps;
mod storage;
mod subscribers;
mod trials;
mod turnover;
mod verdicts;

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

use rumord::situation;
use rumord::time::Instant;

pub use crate::compat::swarm::*;
pub use coverage::Coverage;
pub use failure::Failure;
pub use fault::{Fault, Planned, Slot};
pub use plan::{Plan, StartPlan};
pub use run::{Outcome, RunOptions, digest};
pub use script::Script;
pub use shrink::shrink;

/// A swarm with this many seeds must cover every kind of fault and event.
pub const COVERING_SEEDS: usize = 60;

/// Runs a plan and the commands drawn from its seed. A panic of the core counts as a failure.
#[must_use]
pub fn attempt(plan: &Plan, manner: RunOptions) -> Outcome {
    plan.script().run(manner)
}

/// Like [`attempt`], but runs only what the plan's fields describe: no service changes, tag edits,
/// address changes, forced removals, clones, reverts or load on the stores, and no queries during the
/// faults.
#[must_use]
pub fn attempt_without_commands(plan: &Plan, manner: RunOptions) -> Outcome {
    plan.script_without_commands().run(manner)
}

impl Script {
    /// Runs the script. A panic of the core counts as a failure.
    #[must_use]
    pub fn run(&self, manner: RunOptions) -> Outcome {
        let (mut outcome, situations) = situation::record(|| run_caught(self, manner));
        for label in situations {
            outcome.coverage.count("situation", label);
        }
        outcome
    }

    /// The first expected situation that did not arise in a run.
    #[must_use]
    pub fn missed(&self, outcome: &Outcome) -> Option<&str> {
        let mut expected = self.expected.iter().map(String::as_str);
        expected.find(|label| outcome.coverage.amount("situation", label) == 0)
    }
}

fn run_caught(script: &Script, manner: RunOptions) -> Outcome {
    let outcome = catch_unwind(AssertUnwindSafe(|| run::run(script, manner)));
    outcome.unwrap_or_else(|payload| Outcome {
        failure: Some(Failure {
            invariant: "no-panic".to_owned(),
            at: Instant::ORIGIN,
            detail: panic_text(payload.as_ref()),
        }),
        agreed: None,
        coverage: Coverage::default(),
        trace: String::new(),
    })
}

fn panic_text(payload: &(dyn std::any::Any + Send)) -> String {
    let text = payload
        .downcast_ref::<&str>()
        .map(|text| (*text).to_owned());
    let text = text.or_else(|| payload.downcast_ref::<String>().cloned());
    text.unwrap_or_else(|| "a panic without a message".to_owned())
}

/// The result for one seed.
#[derive(Clone, Debug)]
pub struct Report {
    /// The fault schedule.
    pub plan: Plan,
    /// The result of the run.
    pub outcome: Outcome,
    /// A minimal set of faults that reproduces the failure; `None` if the run passed.
    pub enough: Option<BTreeSet<usize>>,
}

/// Draws, runs, and shrinks on failure.
#[must_use]
pub fn try_seed(seed: u64, manner: RunOptions) -> Report {
    let plan = Plan::draw(seed);
    let outcome = attempt(&plan, manner);
    let enough = outcome
        .failure
        .as_ref()
        .map(|failure| shrink(&plan, manner, &failure.invariant));
    Report {
        plan,
        outcome,
        enough,
    }
}
