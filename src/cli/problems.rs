//! Reads the agent's list of problems.

use std::time::Duration;

use super::Failure;
use super::api::read;
use super::client::{Client, Request};
use crate::api::{Finding, Findings};

/// The agent waits for its lock voters.
const TIMEOUT: Duration = Duration::from_secs(15);

pub(super) fn fetch(client: &Client) -> Result<Vec<Finding>, Failure> {
    let answer = client.send(Request::get("/v1/problems", TIMEOUT))?;
    Ok(read::<Findings>(&answer.done()?.body)?.problems)
}
