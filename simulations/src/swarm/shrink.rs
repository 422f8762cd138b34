//! Shrinks a failing run by removing its parts while it still fails.

use std::collections::BTreeSet;

use super::execution::phases::{Outcome, attempt};
use super::execution::run::RunOptions;
use super::plan::definition::Plan;
use super::plan::script::Script;

/// The most runs that are spent on shrinking one plan.
const PLAN_ATTEMPTS: usize = 150;
/// The most runs that are spent on shrinking one script.
const SCRIPT_ATTEMPTS: usize = 600;

/// The indices of a minimal set of faults with which `plan` still breaks `invariant`.
#[must_use]
pub fn shrink(plan: &Plan, options: RunOptions, invariant: &str) -> BTreeSet<usize> {
    minimise(plan.faults.len(), PLAN_ATTEMPTS, |kept| {
        breaks(&attempt(&plan.keeping(kept), options), invariant)
    })
}

impl Script {
    /// A copy without the statements that are not needed to break `invariant`.
    pub(crate) fn shrunk(&self, options: RunOptions, invariant: &str) -> Script {
        let all = self.statements();
        // A subset goes through the parser, which rejects statements that no longer make a run.
        let keeping = |kept: &BTreeSet<usize>| {
            let lines = kept.iter().map(|&index| format!("{}\n", all[index]));
            String::from_iter(lines).parse::<Script>()
        };

        let kept = minimise(all.len(), SCRIPT_ATTEMPTS, |kept| {
            keeping(kept).is_ok_and(|script| breaks(&script.run(options), invariant))
        });
        let shrunk = keeping(&kept).unwrap_or_else(|_| self.clone());
        Script {
            expected: self.expected.clone(),
            ..shrunk
        }
    }
}

fn breaks(outcome: &Outcome, invariant: &str) -> bool {
    outcome
        .failure
        .as_ref()
        .is_some_and(|failure| failure.invariant == invariant)
}

/// Delta debugging: removes ever smaller chunks of the indices below `count` while the rest still
/// `fails`.
fn minimise(
    count: usize,
    mut attempts: usize,
    fails: impl Fn(&BTreeSet<usize>) -> bool,
) -> BTreeSet<usize> {
    let mut kept: BTreeSet<usize> = (0..count).collect();
    let mut chunk_size = count.div_ceil(2);

    while chunk_size > 0 {
        let before: Vec<usize> = kept.iter().copied().collect();
        for dropped in before.chunks(chunk_size).take(attempts) {
            attempts -= 1;
            let mut rest = kept.clone();
            rest.retain(|index| !dropped.contains(index));
            if fails(&rest) {
                kept = rest;
            }
        }

        // Single indices are tried again until a pass removes none.
        if chunk_size > 1 || kept.len() == before.len() {
            chunk_size /= 2;
        }
    }
    kept
}
