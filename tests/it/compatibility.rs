//! The data of every release, and an upgrade from the last one.
//!
//! `.ci/check-programs` covers the Rust programs that follow the last release's manual.

#[cfg(feature = "follower")]
mod agent_client;
#[cfg(feature = "locks")]
mod commands;
mod stored_data;
#[cfg(feature = "locks")]
mod upgrade;

use serde_json::Value;
use support::Agent;

fn get_json(agent: &Agent, path: &str) -> Value {
    let response = agent.wait_for_status(path, 200);
    response.json()
}
