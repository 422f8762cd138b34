//! `rumord service checks`: the latest results of this node's checks.

use clap::Args;

use crate::api::CheckState;
use crate::cli::Failure;
use crate::cli::client::Target;
use crate::cli::client::requests::read;
use crate::cli::display::table::align;
use crate::cli::output::{Format, escape, or_dash, show};

/// Arguments of `rumord service checks`.
#[derive(Args, Debug)]
#[command(after_help = "\
The secrets in URLs are masked, except for root, the agent's user and a client with a credential.")]
pub(in crate::cli) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

pub(super) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let body = arguments
        .target
        .as_admin()
        .client()?
        .get("/v1/self/checks")?;
    let checks: Vec<CheckState<'_>> = read(&body)?;

    let mut rows = vec![["CHECK", "INSTANCE", "HEALTH", "OUTPUT"].map(String::from)];
    rows.extend(checks.iter().map(|check| {
        [
            escape(&check.id),
            or_dash(check.instance.as_deref()),
            escape(&check.status),
            escape(check.output.trim()),
        ]
    }));
    show(arguments.format, &body, |_| align(&rows))
}
