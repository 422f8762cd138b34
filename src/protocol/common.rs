//! Data structures that several subsystems use. Each user owns its own instance.

mod fanout;
pub(super) mod heartbeat_phi;
mod holders;
mod recency;
mod sync_trigger;

pub use fanout::{LARGE_CLUSTER, ROUNDS_MAX, ROUTINE_ROUNDS, Round, rounds};
pub use holders::{HolderSet, Implausible};
pub use recency::favour_latest;
pub use sync_trigger::{Comparison, SyncTrigger};
