//! The changes that a script can make to a member's metadata: small and large tags, and maintenance windows.

use std::time::Duration;

use rand::RngExt;
use rand::distr::Alphanumeric;
use rumord::internals::member::{MaintenanceWindow, Tags};
use rumord::protocol::MetadataChange;

use crate::rng::{Consumer, fork};

/// A change of a member's metadata.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MetadataEdit {
    /// Set tags of this size in bytes.
    Tags(usize),
    BeginMaintenance(Duration),
    EndMaintenance,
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
            MetadataEdit::BeginMaintenance(_) => 2,
            MetadataEdit::EndMaintenance => 3,
        };
        Self::WORDS[index]
    }

    /// The metadata change, with distinct tags for each `number`.
    pub(crate) fn change(self, number: usize) -> MetadataChange {
        match self {
            MetadataEdit::Tags(bytes) => {
                let key = format!("k{number}");
                // Random text cannot be compressed or patched, so large tags must be fetched.
                let rng = fork(number as u64, Consumer::Metadata);
                let text = rng.sample_iter(Alphanumeric).map(char::from);
                let value = text.take(bytes.saturating_sub(key.len())).collect();
                MetadataChange::Tags(Tags::from([(key, value)]))
            }
            MetadataEdit::BeginMaintenance(length) => {
                MetadataChange::BeginMaintenance(MaintenanceWindow {
                    length,
                    reason: String::new(),
                })
            }
            MetadataEdit::EndMaintenance => MetadataChange::EndMaintenance,
        }
    }
}
