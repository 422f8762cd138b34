//! The number of runs and changes per cluster size. `converge` and `report` share it, so that their
//! results agree.

use crate::environment::spec::Fanout;
use crate::experiments::converge::{Spreader, Trial};

/// The default number of changes per run.
pub const CHANGES: usize = 10;
/// By default, the runs of one size add up to about this many members.
const MEMBERS_PER_SIZE: usize = 2048;
/// The default number of runs for small clusters.
const RUNS_MAX: usize = 20;

/// The user's overrides of the default workload.
#[derive(Clone, Copy, Default)]
pub struct ChangeWorkload {
    pub changes: Option<usize>,
    /// The number of changes that start at once.
    pub together: Option<usize>,
    pub runs: Option<u64>,
}

impl ChangeWorkload {
    /// The number of runs of one size.
    pub fn runs(self, nodes: usize) -> u64 {
        let default = (MEMBERS_PER_SIZE / nodes).clamp(1, RUNS_MAX);
        self.runs.unwrap_or(default as u64)
    }

    /// The number of changes per run.
    pub fn changes(self) -> usize {
        let default = CHANGES.max(self.together.unwrap_or(1));
        self.changes.unwrap_or(default)
    }

    pub fn trial(
        self,
        spreader: Spreader,
        fanout: Fanout,
        nodes: usize,
        loss: f64,
        seed: u64,
    ) -> Trial {
        let default_together = match spreader {
            Spreader::Product => 1,
            // Piggybacked changes share probes without delaying each other, which saves time.
            Spreader::Infection => CHANGES,
        };
        Trial {
            nodes,
            loss,
            changes: self.changes(),
            together: self.together.unwrap_or(default_together),
            spreader,
            // Piggybacking has no pushes.
            fanout: fanout.filter(|_| spreader == Spreader::Product),
            seed,
        }
    }
}
