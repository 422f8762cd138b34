//! `rumord bench`: load tests against a running agent.

mod charge;
mod connection;
mod tally;

use clap::Subcommand;

use super::Failure;

/// Subcommands of `rumord bench`.
#[derive(Subcommand, Debug)]
pub(super) enum Command {
    /// Publish "charge" events as fast as possible and verify idempotency
    Charge(charge::Arguments),
}

/// Runs the load test and prints its results.
pub(super) fn run(command: &Command) -> Result<(), Failure> {
    match command {
        Command::Charge(arguments) => charge::run(arguments),
    }
}
