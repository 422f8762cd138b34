//! Random faults against random clusters, each run drawn from one seed.
//!
//! A run has two phases, as in TigerBeetle's simulator. The safety phase injects faults and checks
//! every invariant after every event. The liveness phase ends all faults and runs only the
//! *survivors*, a set of nodes that was chosen in advance. They must converge within a time limit. They
//! then face single faults, so that no other fault can explain a failure.
//!
//! The code has five layers. Each imports only from those before it:
//!
//! 1. `plan` describes a run as a script, and draws one from a seed.
//! 2. `coverage` counts what runs have exercised.
//! 3. `checks` holds the properties that a run must have.
//! 4. `execution` runs a script on a simulated cluster, and calls the checks.
//! 5. `shrink` repeats a failing run to find the faults that it needs.

mod checks;
mod coverage;
mod execution;
mod plan;
mod shrink;

pub use checks::failure::Failure;
pub use coverage::Coverage;
pub use execution::phases::Outcome;
pub use execution::run::RunOptions;
pub(crate) use plan::draw::numbered_faults;
pub use plan::script::Script;
pub use shrink::minimal_faults;

/// A swarm with this many seeds must cover every kind of fault and event.
pub const COVERING_SEEDS: usize = 60;
