//! `rumord service`: services that this node offers.

use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::json;

use super::Failure;
use super::client::Target;
use super::input;
use super::output::{Format, show};
use crate::member::NodeName;

/// Request timeout.
const WAIT: Duration = Duration::from_secs(30);

/// Subcommands of `rumord service`.
#[derive(Subcommand, Debug)]
pub(super) enum Command {
    /// Register or replace a service until the agent restarts
    #[command(alias = "register")]
    Add(AddArguments),
    /// Deregister a service
    #[command(aliases = ["deregister", "rm", "delete"])]
    Remove(RemoveArguments),
}

/// Arguments of `rumord service add`.
#[derive(Args, Debug)]
#[command(after_help = "Example: rumord service add web --port 8080 --tag v=2")]
pub(super) struct AddArguments {
    #[command(flatten)]
    target: Target,
    /// Service name: up to 63 letters, digits, dots, hyphens and underscores
    name: NodeName,
    /// Port that the service listens on
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    port: u16,
    /// Tag to attach to the service. May be repeated
    #[arg(long, value_name = "KEY[=VALUE]")]
    tag: Vec<String>,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// Arguments of `rumord service remove`.
#[derive(Args, Debug)]
pub(super) struct RemoveArguments {
    #[command(flatten)]
    target: Target,
    /// Service name
    name: NodeName,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// Runs `rumord service`.
pub(super) fn run(command: &Command) -> Result<(), Failure> {
    match command {
        Command::Add(arguments) => add(arguments),
        Command::Remove(arguments) => remove(arguments),
    }
}

fn add(arguments: &AddArguments) -> Result<(), Failure> {
    let (name, port) = (&arguments.name, arguments.port);
    let tags = input::tags(&arguments.tag)?;
    let body = json!({ "port": port, "tags": tags });
    let client = arguments.target.client()?;
    let answer = client.put(&path(name), &body, None, WAIT)?.done()?;
    let done = if answer.status == 201 {
        "added"
    } else {
        "replaced"
    };
    let body = json!({ "service": name.as_str(), "port": port, "tags": tags, "done": done });
    show(arguments.format, &body, |_| {
        format!("service {name} on port {port} {done}\n")
    })
}

fn remove(arguments: &RemoveArguments) -> Result<(), Failure> {
    let name = &arguments.name;
    let client = arguments.target.client()?;
    client.delete(&path(name), WAIT)?.done()?;
    let body = json!({ "service": name.as_str(), "done": "removed" });
    show(arguments.format, &body, |_| {
        format!("service {name} removed\n")
    })
}

/// Valid names need no percent-encoding.
fn path(name: &NodeName) -> String {
    format!("/v1/self/services/{name}")
}
