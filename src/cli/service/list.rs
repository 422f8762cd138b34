//! `rumord service list`: the cluster's service instances and their health.

use std::time::Duration;

use clap::Args;
use serde_json::Value;

use super::groups::{self, Group, Status};
use crate::api::ServiceInstances;
use crate::cli::api::{Instance, read};
use crate::cli::client::{Client, Target};
use crate::cli::output::{Format, escape, print_stderr, show};
use crate::cli::table::align;
use crate::cli::{Failure, names};
use crate::daemon::problems::reason;

pub(in crate::cli) const PATH: &str = "/v1/services";
/// Maximum number of services named in a warning.
const NAMES_MAX: usize = 20;

/// Arguments of `rumord service list`.
#[derive(Args, Debug)]
pub(in crate::cli) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Show only this service
    name: Option<String>,
    /// Show only the instances on this member
    #[arg(long, value_name = "NAME")]
    member: Option<String>,
    /// Show only instances that are not passing
    #[arg(long)]
    failing: bool,
    #[command(flatten)]
    nearby: Nearby,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// The flag `--nearby`.
#[derive(Args, Debug)]
pub(super) struct Nearby {
    /// Select only the healthy instances in the agent's zone, or else its region, or else all; a zone or
    /// region must have COUNT of them [default: 1]
    #[arg(long = "nearby", value_name = "COUNT", num_args = 0..=1, require_equals = true, default_missing_value = "1")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    count: Option<u32>,
}

impl Nearby {
    pub(super) fn parameter(&self) -> Option<(&'static str, String)> {
        self.count.map(|count| ("nearby", count.to_string()))
    }
}

pub(super) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let mut query = vec![("failing", arguments.failing.to_string())];
    query.extend(arguments.name.clone().map(|name| ("service", name)));
    query.extend(arguments.member.clone().map(|name| ("name", name)));
    query.extend(arguments.nearby.parameter());
    let (body, list) = fetch(&arguments.target.client()?, &query)?;
    show(arguments.format, &body, |_| table(&list.instances))?;
    // A filter may hide the healthy instances of a service.
    if arguments.format == Format::Text && arguments.member.is_none() && !arguments.failing {
        warn_of_down_services(arguments, &Group::all(list.instances));
    }
    Ok(())
}

fn warn_of_down_services(arguments: &Arguments, groups: &[Group]) {
    let is_nearby = arguments.nearby.count.is_some();
    let down = match groups {
        [] if is_nearby => Vec::from_iter(arguments.name.clone()),
        _ => groups::names(groups, Status::Down),
    };
    if down.is_empty() {
        return;
    }

    let down = names::list(&down, NAMES_MAX);
    print_stderr(&format!("warning: no healthy instance of {down}"));
    if is_nearby && down.parse::<u32>().is_ok() {
        print_stderr(&format!(
            "if {down} is a number of instances, write --nearby={down}"
        ));
    }

    let served = groups.iter().filter(|group| group.last_resort > 0);
    let served = Vec::from_iter(served.map(|group| group.name.clone()));
    if !served.is_empty() {
        print_stderr(&format!(
            "lookups still offer {} as a last resort, because the agent misses most of its cluster",
            names::list(&served, NAMES_MAX)
        ));
    }
}

/// Reads the instances as JSON and as values, and warns if some may be missing.
pub(super) fn fetch(
    client: &Client,
    query: &[(&str, String)],
) -> Result<(Value, ServiceInstances<'static>), Failure> {
    let body: Value = client.get_blocking(PATH, query, Duration::ZERO)?;
    let list: ServiceInstances<'_> = read(&body)?;
    if !list.complete {
        print_stderr("warning: the agent is not ready or is isolated; the list may be incomplete");
    }
    Ok((body, list))
}

/// Formats a heading and one line per instance.
fn table(instances: &[Instance]) -> String {
    let mut rows =
        vec![["SERVICE", "ID", "MEMBER", "ADDRESS", "HEALTH", "REASON"].map(String::from)];
    rows.extend(instances.iter().map(Instance::cells));
    align(&rows)
}

impl Instance {
    pub(in crate::cli) fn cells(&self) -> [String; 6] {
        let address = match (&self.address, self.port) {
            (host, 0) => host.clone(),
            (host, port) if host.parse::<std::net::Ipv6Addr>().is_ok() => {
                format!("[{host}]:{port}")
            }
            (host, port) => format!("{host}:{port}"),
        };
        let note = reason::drain_note(&self.reason, &self.id).filter(|_| self.drained);
        let reason = note.map_or_else(|| self.brief_reason(), String::from);
        [
            &*self.service,
            &self.id,
            &self.member,
            &address,
            self.state(),
            if reason.is_empty() { "-" } else { &reason },
        ]
        .map(escape)
    }
}
