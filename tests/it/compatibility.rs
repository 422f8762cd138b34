//! Compatibility with the released version: its data, its interfaces and its running agents.
//!
//! `cargo-semver-checks` covers the Rust API; see `.ci/run`.

mod exits;
mod interfaces;
mod mixed_cluster;
mod queries;
mod rollback;
mod services;
mod stored_data;

use serde_json::Value;

use crate::agent::Agent;
use crate::tools;

/// The path of a binary built from the released commit, or `None` if the test is to be skipped.
fn released_program() -> Option<String> {
    let program = std::env::var("RUMORD_RELEASED_BIN").ok();
    if program.is_none() {
        tools::skip("RUMORD_RELEASED_BIN does not name a released binary (.ci/run builds one)");
    }
    program
}

fn get_json(agent: &Agent, path: &str) -> Value {
    let response = agent.wait_for_status(path, 200);
    serde_json::from_str(&response.body).expect("the response is JSON")
}
