//! The metadata workload: small and large tags, and maintenance windows.

use std::fmt;
use std::time::Duration;

use rand::RngExt;
use rand::distr::Alphanumeric;
use rumord::internals::member::{METADATA_BYTES_MAX, MaintenanceWindow, Tags};
use rumord::protocol::MetadataChange;

use super::fault::{Slot, name};
use crate::rng::{Consumer, fork};

/// Maximum changes per run.
const CHANGES_MAX: usize = 6;
/// Maximum maintenance window. It must end well before the convergence deadline.
const MAINTENANCE_MS_MAX: u64 = 30_000;

/// A scheduled metadata change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PlannedMetadata {
    /// The time since the start of the run.
    pub at: Duration,
    /// The node that acts.
    pub slot: Slot,
    /// The change.
    pub what: MetadataEdit,
}

/// A change of a member's metadata.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MetadataEdit {
    /// Set tags of this size in bytes.
    Tags(usize),
    /// Start maintenance.
    Absence(Duration),
    /// End maintenance.
    Presence,
}

impl MetadataEdit {
    /// All coverage labels.
    pub const WORDS: [&'static str; 4] = ["tags", "large-tags", "absence", "presence"];

    /// The coverage label.
    #[must_use]
    pub fn word(self) -> &'static str {
        let index = match self {
            MetadataEdit::Tags(..=256) => 0,
            MetadataEdit::Tags(_) => 1,
            MetadataEdit::Absence(_) => 2,
            MetadataEdit::Presence => 3,
        };
        Self::WORDS[index]
    }

    /// The metadata change, with distinct tags for each `number`.
    pub(crate) fn change(self, number: usize) -> MetadataChange {
        match self {
            MetadataEdit::Tags(bytes) => {
                let key = format!("k{number}");
                // Random text cannot be compressed or patched, so large tags must be fetched.
                let rng = fork(number as u64, Consumer::Sayings);
                let text = rng.sample_iter(Alphanumeric).map(char::from);
                let value = text.take(bytes.saturating_sub(key.len())).collect();
                MetadataChange::Tags(Tags::from([(key, value)]))
            }
            MetadataEdit::Absence(length) => MetadataChange::BeginMaintenance(MaintenanceWindow {
                length,
                reason: String::new(),
            }),
            MetadataEdit::Presence => MetadataChange::EndMaintenance,
        }
    }
}

impl PlannedMetadata {
    /// The metadata change, with distinct tags for each `number`.
    #[must_use]
    pub fn change(&self, number: usize) -> MetadataChange {
        self.what.change(number)
    }
}

impl fmt::Display for PlannedMetadata {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = name(self.slot);
        match self.what {
            MetadataEdit::Tags(bytes) => write!(f, "{name} says {bytes} bytes of tags"),
            MetadataEdit::Absence(length) => {
                write!(f, "{name} says that it is away for {length:?}")
            }
            MetadataEdit::Presence => write!(f, "{name} says that it is not away"),
        }
    }
}

/// Generates the workload up to `ends`, in time order.
#[must_use]
pub fn draw_metadata_changes(seed: u64, nodes: usize, ends: Duration) -> Vec<PlannedMetadata> {
    let mut rng = fork(seed, Consumer::Sayings);
    let count = rng.random_range(0..=CHANGES_MAX);

    let mut changes: Vec<_> = (0..count)
        .map(|_| PlannedMetadata {
            at: ends.mul_f64(rng.random_range(0.1..1.0)),
            slot: rng.random_range(0..nodes),
            what: match rng.random_range(0..10) {
                0..4 => MetadataEdit::Tags(rng.random_range(8..=256)),
                4..7 => {
                    // Tags beyond one record are fetched in parts.
                    let log2_max = libm::log2(2.0 * METADATA_BYTES_MAX as f64);
                    MetadataEdit::Tags(libm::exp2(rng.random_range(8.1..log2_max)) as usize)
                }
                7 | 8 => {
                    let millis = rng.random_range(1000..MAINTENANCE_MS_MAX);
                    MetadataEdit::Absence(Duration::from_millis(millis))
                }
                _ => MetadataEdit::Presence,
            },
        })
        .collect();

    changes.sort_by_key(|change| change.at);
    changes
}
