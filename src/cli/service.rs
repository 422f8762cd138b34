//! `rumord service`: lists the cluster's service instances and manages those of this node.

mod add;
pub(super) mod list;

use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::json;

use super::Failure;
use super::client::{Target, path_segment};
use super::output::{Format, escape, show};
use crate::member::{Health, NodeName};

/// Request timeout.
const WAIT: Duration = Duration::from_secs(30);

/// Subcommands of `rumord service`.
#[derive(Subcommand, Debug)]
pub(super) enum Command {
    /// List the cluster's service instances and why any are failing
    #[command(alias = "ls")]
    List(list::Arguments),
    /// Register or replace a service instance
    #[command(alias = "register")]
    Add(Box<add::Arguments>),
    /// Deregister a service instance
    #[command(aliases = ["deregister", "rm", "delete"])]
    Remove(InstanceArguments),
    /// Take an instance out of discovery for maintenance
    Disable {
        #[command(flatten)]
        instance: InstanceArguments,
        /// Reason to show to operators
        #[arg(long)]
        reason: Option<String>,
    },
    /// End an instance's maintenance
    Enable(InstanceArguments),
    /// Set the state of a TTL check and restart its TTL
    Report(ReportArguments),
}

/// Arguments that select one instance of this node.
#[derive(Args, Debug)]
pub(super) struct InstanceArguments {
    #[command(flatten)]
    target: Target,
    /// Instance ID, which is the service name by default
    #[arg(required_unless_present = "id")]
    name: Option<NodeName>,
    /// Instance ID with characters that a name cannot have
    #[arg(long, conflicts_with = "name")]
    id: Option<String>,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// Arguments of `rumord service report`.
#[derive(Args, Debug)]
#[command(after_help = "Example: rumord service report service:web passing")]
pub(super) struct ReportArguments {
    #[command(flatten)]
    target: Target,
    /// Check ID. The only check of the instance ID is named service:ID
    check: String,
    /// passing, warning or critical
    status: Health,
    /// Reason to show to operators
    #[arg(long)]
    reason: Option<String>,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// Runs `rumord service`.
pub(super) fn run(command: &Command) -> Result<(), Failure> {
    match command {
        Command::List(arguments) => list::run(arguments),
        Command::Add(arguments) => add::run(arguments),
        Command::Remove(instance) => {
            instance
                .target
                .client()?
                .delete(&path(instance.id()), WAIT)?
                .done()?;
            instance.show("removed")
        }
        Command::Disable { instance, reason } => {
            let reason = path_segment(reason.as_deref().unwrap_or_default());
            let path = format!("{}/maintenance?reason={reason}", path(instance.id()));
            instance
                .target
                .client()?
                .post(&path, &json!({}), WAIT)?
                .done()?;
            instance.show("disabled")
        }
        Command::Enable(instance) => {
            let path = format!("{}/maintenance", path(instance.id()));
            instance.target.client()?.delete(&path, WAIT)?.done()?;
            instance.show("enabled")
        }
        Command::Report(arguments) => report(arguments),
    }
}

impl InstanceArguments {
    fn id(&self) -> &str {
        self.id
            .as_deref()
            .or(self.name.as_ref().map(NodeName::as_str))
            .unwrap_or_default()
    }

    fn show(&self, done: &str) -> Result<(), Failure> {
        let body = json!({ "service": self.id(), "done": done });
        show(self.format, &body, |_| {
            format!("service {} {done}\n", escape(self.id()))
        })
    }
}

fn report(arguments: &ReportArguments) -> Result<(), Failure> {
    let ReportArguments { check, status, .. } = arguments;
    let path = format!("/v1/self/checks/{}", path_segment(check));
    let body =
        json!({ "status": status, "output": arguments.reason.as_deref().unwrap_or_default() });
    arguments
        .target
        .client()?
        .put(&path, &body, None, WAIT)?
        .done()?;
    let result = json!({ "check": check, "status": status });
    show(arguments.format, &result, |_| {
        format!("check {} is {status}\n", escape(check))
    })
}

fn path(id: &str) -> String {
    format!("/v1/self/services/{}", path_segment(id))
}
