//! Shrinks a failing run by removing its parts while it still fails.

use std::collections::BTreeSet;

use super::attempt;
use super::plan::Plan;
use super::run::{Outcome, RunOptions};
use super::script::Script;

/// Runs spent on one plan at most, and on one script.
const PLAN_ATTEMPTS: usize = 150;
const SCRIPT_ATTEMPTS: usize = 600;

/// The numbers of the faults without which `plan` does not fail by `invariant`.
#[must_use]
pub fn shrink(plan: &Plan, manner: RunOptions, invariant: &str) -> BTreeSet<usize> {
    minimise(plan.faults.len(), PLAN_ATTEMPTS, |kept| {
        breaks(&attempt(&plan.keeping(kept), manner), invariant)
    })
}

impl Script {
    /// A copy without the statements that are not needed to break `invariant`.
    pub(crate) fn shrunk(&self, manner: RunOptions, invariant: &str) -> Script {
        let all = self.statements();
        let keeping = |kept: &BTreeSet<usize>| {
            let lines = kept.iter().map(|&index| format!("{}\n", all[index]));
            String::from_iter(lines).parse::<Script>()
        };
        let kept = minimise(all.len(), SCRIPT_ATTEMPTS, |kept| {
            keeping(kept).is_ok_and(|it| breaks(&it.run(manner), invariant))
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
        .is_some_and(|it| it.invariant == invariant)
}

/// Removes ever smaller runs of the indices below `count` while the rest still `fails`.
fn minimise(
    count: usize,
    mut attempts: usize,
    fails: impl Fn(&BTreeSet<usize>) -> bool,
) -> BTreeSet<usize> {
    let mut kept: BTreeSet<usize> = (0..count).collect();
    let mut part = count.div_ceil(2);
    while part > 0 {
        let before: Vec<usize> = kept.iter().copied().collect();
        for dropped in before.chunks(part).take(attempts) {
            attempts -= 1;
            let mut rest = kept.clone();
            rest.retain(|index| !dropped.contains(index));
            if fails(&rest) {
                kept = rest;
            }
        }
        if part > 1 || kept.len() == before.len() {
            part /= 2;
        }
    }
    kept
}
