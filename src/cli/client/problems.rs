//! Reads the agent's list of problems.

use std::time::Duration;

use super::requests::read;
use super::{Client, Request};
use crate::api::{Problem, ProblemList};
use crate::cli::Failure;

/// Longer than for other reads, because the agent first asks the voters (the agents that grant locks) for their state.
const TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) fn fetch(client: &Client) -> Result<Vec<Problem>, Failure> {
    let answer = client.send(Request::get("/v1/problems", TIMEOUT))?;
    Ok(read::<ProblemList>(&answer.done()?.body)?.problems)
}
