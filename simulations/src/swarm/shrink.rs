//! Shrinks a failing run by removing its parts while it still fails.

use std::collections::BTreeSet;

use super::execution::run::RunOptions;
use super::plan::draw::numbered_faults;
use super::plan::script::Script;

/// The most runs that are spent on finding the faults that a seed needs.
const FAULT_ATTEMPTS: usize = 150;
/// The most runs that are spent on finding the statements that a script needs.
const STATEMENT_ATTEMPTS: usize = 600;

/// The numbers of a minimal set of faults with which the run of `seed` still breaks `invariant`.
#[must_use]
pub fn minimal_faults(seed: u64, options: RunOptions, invariant: &str) -> BTreeSet<usize> {
    minimise(numbered_faults(seed).len(), FAULT_ATTEMPTS, |kept| {
        Script::draw_keeping(seed, kept).breaks(invariant, options)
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

        let kept = minimise(all.len(), STATEMENT_ATTEMPTS, |kept| {
            keeping(kept).is_ok_and(|script| script.breaks(invariant, options))
        });
        let shrunk = keeping(&kept).unwrap_or_else(|_| self.clone());
        Script {
            expected: self.expected.clone(),
            ..shrunk
        }
    }

    fn breaks(&self, invariant: &str, options: RunOptions) -> bool {
        let failure = self.run(options).failure;
        failure.is_some_and(|failure| failure.invariant == invariant)
    }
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
