//! Routines: what operators do every week, judged by what clients see meanwhile.
//!
//! [`agents`] and [`embedded`] list the routines. Each has a fixture that performs the steps, tells
//! the [`observer`] about them, and samples every running member. Only the observer judges.
//!
//! `RUMORD_ROUTINE_SEEDS=100` runs the embedded routines over more than their four seeds. To run all
//! routines:
//!
//! ```sh
//! export RUMORD_RELEASE_0_10_BIN=$(.ci/build-release)
//! cargo test --all-features --test it -- --include-ignored routines::
//! ```

mod agents;
mod embedded;
mod observer;
mod virtual_time;
