//! Fixtures for rumord's tests and benchmarks: agent processes, clusters, clients and networks.
//!
//! Functions panic instead of returning errors. Processes and files are removed on drop.
//!
//! The fixtures drive the binary without depending on the library.
//!
//! - Conditions time out after 60 s, and commands after 10 minutes. A watchdog fails the run if no test
//!   that uses fixtures starts or ends for 30 minutes (`RUMORD_TEST_WATCHDOG_SECONDS`).
//! - A debug build of the tests gives its agents on loopback patient failure detection: a stall of 5 s kills
//!   nobody, but one of 1 s may raise a suspicion. [`STEADY`] is for tests that need no verdict and tolerate none.
//!   A profile or a probe setting turns this off, so a test of failure detection passes `--profile=lan`. Give it
//!   to all members, because `rumord doctor` compares their thresholds.
//! - Those agents also try no instance of a missing member, unless they have `--doubt-timeout`. A test in
//!   which a node with that setting misses most members needs a namespace of its own, or registers only
//!   loopback ports that it holds.
//! - Agents keep their state in memory unless given `--data-dir`, and so never write to the user's home.
//! - Agents log at `error` unless given `--log-level`. Failures and `--nocapture` print the logs.
//! - 12 tests run at once (`RUST_TEST_THREADS`). Hold `cpu::heavy()` to load agents, and call
//!   `cpu::background()` before long computations. List netns tests with client load in `loaded_cases`.

mod agent;
pub mod alerts;
pub mod binary;
pub mod catch_up;
mod cluster;
pub mod cpu;
mod dir;
pub mod disk;
pub mod event_log;
pub mod flags;
pub mod flood;
pub mod http;
mod keys;
mod lines;
pub mod lock_history;
pub mod locks;
pub mod namespace;
#[cfg(target_os = "linux")]
pub mod netns;
pub mod problems;
pub mod process;
pub mod recipes;
pub mod release;
pub mod stream;
pub mod system;
pub mod terminal;
pub mod tools;
pub mod usage;
pub mod users;
mod wait;
pub mod watchdog;
pub mod watches;

pub use agent::{
    Agent, NOBODY, STEADY, Starting, count, member, own_address, sum_metric, unstartable,
};
pub use cluster::{Cluster, all_alive, three};
pub use dir::Dir;
pub use http::Answer;
pub use keys::{key_file, keygen, write_keys};
pub use lines::Lines;
pub use process::{Process, Run};
pub use wait::{BOUND, SetOnDrop, accept, poll, poll_with_progress, poll_within};
