//! `rumord doctor`: shows the agent's problems, and tests its paths to every peer.
//!
//! [`facts`] queries the agent. The checks in the other modules are pure functions of the result, and [`causes`] finds
//! the failures that are only consequences of others.
//!
//! The result of a check is ok, a note or a failure, and only a failure makes the command exit with 1. Notes include
//! degraded services, failing event handlers, and failed join addresses once the agent has joined. `problems::identify`
//! decides which of the agent's problems are notes.
//!
//! The agent tests up to 64 members at a time, at most once a second. Such a test takes four seconds if one of its
//! members is silent.

mod address;
mod causes;
mod check;
mod distance;
mod facts;
mod fault;
#[cfg(feature = "locks")]
mod locks;
#[cfg(not(feature = "locks"))]
mod locks {
    /// A build without locks has no checks for them.
    pub(super) fn gather(_: &crate::cli::client::Client) -> Vec<super::Check> {
        Vec::new()
    }
}
mod node;
mod paths;
mod problems;
mod report;
mod settings;

use clap::{Args, ValueEnum};

use self::check::Check;
use self::facts::Facts;
use self::report::Report;
use crate::cli::client::Target;
use crate::cli::display::progress::Progress;
use crate::cli::{EXIT_FAILED, Failure, print};

const EXAMPLES: &str = "\
Exits with 1 if a check fails and with 69 if the agent is unreachable. Notes are not failures.

Example: rumord doctor --http http://10.0.0.7:7481";

/// Arguments of `rumord doctor`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
enum Format {
    /// The faults with a suggested fix, then the other checks
    Text,
    /// An object with all checks
    Json,
}

/// Checks everything, and fails if something is wrong.
pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.target.client()?;
    let facts = Facts::gather(&client, &Progress::start("probing members"))?;
    let checks = [checks(&facts), locks::gather(&client)].concat();
    let report = Report::new(&facts.own.name, checks);

    // The text merges similar failures and hides consequences, so its summary counts differently from the JSON.
    let summary = match arguments.format {
        Format::Json => {
            print(&report.json())?;
            format!(
                "{} of {} checks failed",
                report.failed(),
                report.checks.len()
            )
        }
        Format::Text => {
            print(&report.text())?;
            report.summary()
        }
    };
    match report.failed() {
        0 => Ok(()),
        _ => Err(Failure::new(EXIT_FAILED, summary)),
    }
}

/// Judges what this run has measured, and then adds the problems that the agent lists. Those come last, so that the
/// ones that are already reported can be left out.
fn checks(facts: &Facts) -> Vec<Check> {
    let mut all = node::checks(facts);
    all.extend(address::checks(facts));
    all.extend(settings::checks(facts));
    all.extend(distance::check(facts));
    all.extend(paths::checks(facts));
    all.extend(problems::checks(facts, &all));
    all
}

#[cfg(test)]
mod tests;
