//! Scenario files: a cluster, a timeline of faults and expectations.
//!
//! The simulator and the tests with real agents are the two [`Runner`]s. Each reads a [`File`] and
//! resolves it to a [`Timeline`] for one cluster. `docs/reference/scenarios.md` describes the syntax.

#![allow(
    missing_docs,
    reason = "most fields are the keys that the manual documents"
)]

mod duration;
mod format;
mod input;
mod labels;
mod names;
mod timeline;

pub use duration::parse_duration;
pub use format::{Bounds, Expected, File, Kind, Percent, Restart, Runner, Status, Transport};
pub use input::{Input, decode};
pub use names::{Names, index};
pub use timeline::{Check, Command, Fault, Timeline, has};
