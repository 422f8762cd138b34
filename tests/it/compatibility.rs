//! Compatibility with the released versions: their data, interfaces and running agents.
//!
//! `cargo-semver-checks` covers the Rust API; see `.ci/check-api`.
//!
//! A plain `.ci/run` opens every data directory, but has only the oldest and the latest binary. It
//! leaves out the tests that have another version in their name, such as `_0_2`.

#[cfg(feature = "follower")]
mod agent_client;
mod busy_cluster;
mod doctor;
mod events;
mod exits;
mod forget;
mod interfaces;
mod keyed_state;
#[cfg(feature = "locks")]
mod lock_command;
#[cfg(feature = "locks")]
mod locks;
mod mixed_cluster;
mod nearby;
mod queries;
mod restart;
mod rollback;
mod scopes;
mod service_commands;
mod services;
mod stored_data;
mod zones;

use serde_json::Value;
use support::{Agent, Release};

/// The binaries of the releases that this run includes.
fn released_programs() -> impl Iterator<Item = String> {
    Release::ALL.into_iter().filter_map(Release::selected)
}

fn get_json(agent: &Agent, path: &str) -> Value {
    let response = agent.wait_for_status(path, 200);
    response.json()
}
