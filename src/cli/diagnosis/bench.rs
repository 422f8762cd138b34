//! `rumord bench`: load tests against a running agent.

mod charge;
mod tally;

use clap::Subcommand;

use crate::cli::Failure;

/// Subcommands of `rumord bench`.
#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Publish "charge" events as fast as possible and verify idempotency
    Charge(charge::Arguments),
}

/// Runs the load test and prints its results.
pub(crate) fn run(command: &Command) -> Result<(), Failure> {
    match command {
        Command::Charge(arguments) => charge::run(arguments),
    }
}
