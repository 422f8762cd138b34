//! `rumord service`: lists the cluster's service instances and manages those of this node.

pub(super) mod add;
mod checks;
pub(super) mod discovery;
pub(super) mod groups;
pub(super) mod list;
mod lookup;
mod retire;
mod summary;
mod watch;

use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::json;

use self::lookup::Namesakes;
use super::Failure;
use super::client::{Answer, Client, Request, Target, path_segment};
use super::output::{Format, escape, show};
use crate::member::{Health, NodeName};

/// Request timeout.
const WAIT: Duration = Duration::from_secs(30);
const NOT_FOUND: u16 = 404;
/// Precedes the instance ID in the default ID of a check.
const CHECK_PREFIX: &str = "service:";

/// Subcommands of `rumord service`.
#[derive(Subcommand, Debug)]
pub(super) enum Command {
    /// List the cluster's services with their healthy and total instances
    #[command(alias = "status")]
    Summary(summary::Arguments),
    /// List the cluster's service instances and why any are failing
    #[command(alias = "ls")]
    List(list::Arguments),
    /// Show the latest output of this node's checks
    Checks(checks::Arguments),
    /// Follow a service's healthy instances, and run a command when they change
    Watch(watch::Arguments),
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
    /// Stop reporting a service as down after it has lost its last instance
    Retire(retire::Arguments),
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
#[command(after_help = "Example: rumord service report web passing")]
pub(super) struct ReportArguments {
    #[command(flatten)]
    target: Target,
    /// Check ID, or the ID of an instance that has one TTL check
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
        Command::Summary(arguments) => summary::run(arguments),
        Command::List(arguments) => list::run(arguments),
        Command::Checks(arguments) => checks::run(arguments),
        Command::Watch(arguments) => watch::run(arguments),
        Command::Add(arguments) => add::run(arguments),
        Command::Remove(instance) => instance.change("removed", |client, path| {
            client.send(Request::delete(path, WAIT))
        }),
        Command::Disable { instance, reason } => instance.change("disabled", |client, path| {
            let reason = path_segment(reason.as_deref().unwrap_or_default());
            client.send(Request::post(
                &format!("{path}/maintenance?reason={reason}"),
                &json!({}),
                WAIT,
            ))
        }),
        Command::Enable(instance) => instance.change("enabled", |client, path| {
            client.send(Request::delete(&format!("{path}/maintenance"), WAIT))
        }),
        Command::Report(arguments) => report(arguments),
        Command::Retire(arguments) => retire::run(arguments),
    }
}

impl InstanceArguments {
    fn id(&self) -> &str {
        self.id
            .as_deref()
            .or(self.name.as_ref().map(NodeName::as_str))
            .unwrap_or_default()
    }

    /// Calls `request` with the instance's API path, and confirms the change with the word `done`, such as "removed".
    fn change(
        &self,
        done: &str,
        request: impl FnOnce(&Client, &str) -> Result<Answer, Failure>,
    ) -> Result<(), Failure> {
        let client = self.target.client()?;
        let answer = request(&client, &path(self.id()))?;
        if answer.status == NOT_FOUND {
            // The user may have given a service name, or the ID of an instance on another member.
            return Err(Namesakes::find(&client, self.id()).failure(&answer));
        }
        answer.done()?;
        let body = json!({ "service": self.id(), "done": done });
        show(self.format, &body, |_| {
            format!("service {} {done}\n", escape(self.id()))
        })
    }
}

/// Sets the state of a TTL check. For the argument `web`, it tries in turn:
///
/// 1. The check with the ID `web`.
/// 2. The check `service:web`, which is the default ID for a check of the instance `web`.
/// 3. The only TTL check of the instance `web`. This search comes last, because it needs read access.
fn report(arguments: &ReportArguments) -> Result<(), Failure> {
    let client = arguments.target.client()?;
    let status = arguments.status;
    let body =
        json!({ "status": status, "output": arguments.reason.as_deref().unwrap_or_default() });
    let put = |check: &str| {
        let path = format!("/v1/self/checks/{}", path_segment(check));
        client.send(Request::put(&path, &body, WAIT))
    };
    let mut check = arguments.check.clone();
    let answer = put(&check)?;
    if answer.status == NOT_FOUND {
        let given = arguments.check.as_str();
        check = format!("{CHECK_PREFIX}{given}");
        let second = put(&check)?;
        if second.status == NOT_FOUND {
            let found = Namesakes::find(&client, given.trim_prefix(CHECK_PREFIX));
            check = found.ttl_check()?.ok_or_else(|| found.failure(&answer))?;
            put(&check)?.done()?;
        } else {
            second.done()?;
        }
    } else {
        answer.done()?;
    }
    let result = json!({ "check": check, "status": status });
    show(arguments.format, &result, |_| {
        format!("check {} is {status}\n", escape(&check))
    })
}

/// Shortens `service:ID: output` to the output, for views that already show the instance `id`.
pub(super) fn short_reason<'a>(reason: &'a str, id: &str) -> &'a str {
    let prefix = format!("{CHECK_PREFIX}{id}: ");
    reason.strip_prefix(&prefix).unwrap_or(reason)
}

fn path(id: &str) -> String {
    format!("/v1/self/services/{}", path_segment(id))
}
