//! A deterministic simulator for rumord's protocol core.
//!
//! A [`World`] runs the same protocol code and wire format as the daemon, and simulates the
//! operating system around it: clocks, a network, and processes that crash, pause and restart.
//! All randomness comes from one seed, so every run can be repeated byte for byte.
//!
//! This library serves the `rumord-sim` program and its tests. It is no stable API, and any release may
//! change it.
//!
//! Each module imports only those listed above it.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`rng`] | independent random streams derived from one seed |
//! | [`parallel`] | independent runs on several threads |
//! | [`report`] | statistics and SVG charts |
//! | [`net`] | latency, loss, partitions and packet accounting |
//! | [`engine`] | the event loop, processes, invariant checks and traces |
//! | [`model_check`] | exhaustive search of the states of a small cluster |
//! | [`swarm`] | random faults in random clusters |
//! | `environment` | protocol settings, zones and latencies from flags and files |
//! | [`experiments`] | measurements, and comparisons with other protocols |
//! | [`scenarios`] | built-in scenarios and scenario files |
//! | [`commands`] | the `rumord-sim` command line |
//!
//! ```
//! use std::time::Duration;
//! use rumord_sim::{Options, World};
//!
//! let mut world = World::new(Options::seeded(7));
//! let nodes = world.start_cluster(5);
//! world.crash(nodes[2]);
//! let found = world.run_until(Duration::from_secs(20), |world| world.everyone_marks_dead(nodes[2]));
//! assert!(found.is_some());
//! ```

pub mod commands;
pub mod engine;
mod environment;
pub mod experiments;
pub mod model_check;
pub mod net;
pub mod parallel;
pub mod report;
pub mod rng;
pub mod scenarios;
pub mod swarm;

pub use engine::process::{Condition, Lateness, ProcessId};
pub use engine::world::{Options, Restart, Start, World};
pub use net::link::{Bursts, Latency, Link, Loss};
pub use net::rules::{Effect, Hosts, Rule, RuleId, TransportFilter};
