//! Health checks: their definitions, and running one to an [`Outcome`].
//!
//! A run is an ordinary future, so a hanging check occupies no thread, and dropping the future
//! closes its connection or kills its command.

mod command;
mod connect;
mod definition;
mod grpc;
mod http;
mod outcome;
#[cfg(test)]
mod tests;

pub(crate) use self::definition::{Check, CheckSpec, InvalidField, Kind, Target};
pub(super) use self::http::basic_auth;
pub(crate) use self::outcome::{Outcome, Status};

use std::time::Duration;

impl Target {
    /// Runs the check once. An error or a timeout gives a critical outcome.
    pub(crate) async fn run(&self, timeout: Duration) -> Outcome {
        let run = async {
            match self {
                Target::Http(check) => check.run().await,
                Target::Grpc(check) => check.run().await,
                Target::Command(words) => command::run(words).await,
                Target::Tcp(endpoint) => {
                    let connected = endpoint.connect().await;
                    connected.map(|_| (Status::Passing, "Success".to_owned()))
                }
            }
        };
        let result = tokio::time::timeout(timeout, run).await;
        let result = result.unwrap_or_else(|_| Err(format!("timed out after {timeout:?}")));
        let (status, detail) = result.unwrap_or_else(|error| (Status::Critical, error));
        let output = match self {
            Target::Http(check) => format!("HTTP {check}: {detail}"),
            Target::Grpc(check) => format!("gRPC check {check}: {detail}"),
            Target::Tcp(endpoint) => format!("TCP connect {endpoint}: {detail}"),
            Target::Command(_) => detail,
        };
        Outcome::new(status, output)
    }
}

/// Formats an error with its causes. hyper's own messages omit the IO error.
fn describe(error: impl std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}
