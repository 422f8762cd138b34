//! Health checks: their definitions, and running one to an [`Outcome`].
//!
//! A run is an ordinary future, so a hanging check occupies no thread, and dropping the future
//! closes its connection or kills its command.

mod command;
mod definition;
mod grpc;
mod http;
mod outcome;
#[cfg(test)]
mod tests;

pub(crate) use self::definition::{Check, CheckSpec, InvalidField, Kind, Target};
pub(crate) use self::outcome::{Outcome, Status};

use std::time::Duration;

use crate::connector;

impl Target {
    /// Runs the check once. An error or a timeout gives a critical outcome.
    pub(crate) async fn run(&self, timeout: Duration) -> Outcome {
        let run = async {
            match self {
                Target::Http(check) => check.run().await,
                Target::Grpc(check) => check.run().await,
                Target::Command(words) => {
                    let result = command::run(words).await;
                    Ok(result.unwrap_or_else(|error| (Status::Critical, error)))
                }
                Target::Tcp(endpoint) => {
                    let connected = endpoint.connect().await;
                    connected.map(|_| (Status::Passing, "Success".to_owned()))
                }
            }
        };
        let result = connector::within(timeout, run).await;
        let (status, detail) = result.unwrap_or_else(|error| (Status::Critical, error.to_string()));
        let output = match self {
            Target::Http(check) => format!("HTTP {check}: {detail}"),
            Target::Grpc(check) => format!("gRPC check {check}: {detail}"),
            Target::Tcp(endpoint) => format!("TCP connect {endpoint}: {detail}"),
            Target::Command(_) => detail,
        };
        Outcome::new(status, output)
    }
}
