//! `rumord service summary`: each service with its number of healthy instances.
//!
//! The "last resort" in the help is an instance on a member that the agent has lost together with most of its cluster.
//! It may still be running, so discovery returns it if the service has nothing better.

use clap::Args;
use serde_json::json;

use super::groups::{Group, Summary};
use super::list;
use crate::cli::Failure;
use crate::cli::client::Target;
use crate::cli::display::table::align;
use crate::cli::output::{Format, escape, print_stderr, show};

const AFTER_HELP: &str = "\
HEALTHY counts the instances that discovery returns, except for a last resort. A service is down if \
there are none, and otherwise degraded if any instance is not passing. The worst services come first.";

/// Arguments of `rumord service summary`.
#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(in crate::cli) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Show only this service
    name: Option<String>,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

pub(super) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let query = Vec::from_iter(arguments.name.clone().map(|name| ("service", name)));
    let mut summary = Summary::default();
    let client = arguments.target.client()?;
    // The instances are counted as they arrive. `rest` has the response's other fields, of which `complete` tells
    // whether the agent knows the whole cluster.
    let rest = list::fetch(&client, &query, |instance| summary.add(instance))?;
    let groups = summary.into_groups();

    let body = json!({"complete": rest.value.complete, "services": groups});
    show(arguments.format, &body, |_| {
        let mut rows = vec![Group::HEADING.map(String::from)];
        rows.extend(groups.iter().map(Group::cells));
        align(&rows)
    })?;
    if let Some(name) = &arguments.name
        && groups.is_empty()
        && arguments.format == Format::Text
    {
        print_stderr(&format!("warning: no member provides {}", escape(name)));
    }
    Ok(())
}
