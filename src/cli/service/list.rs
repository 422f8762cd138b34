//! `rumord service list`: the cluster's service instances and their health.

use std::time::Duration;

use clap::Args;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::groups;
use super::groups::{Group, Status, Summary};
use crate::api::ServiceInstances;
use crate::cli::client::requests::{Instance, WithJson};
use crate::cli::client::{Client, Target};
use crate::cli::display::names;
use crate::cli::display::table::align;
use crate::cli::output::{Format, escape, print_stderr};
use crate::cli::{Failure, print};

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
    // In the API, `name` is that of the member.
    query.extend(arguments.member.clone().map(|name| ("name", name)));
    query.extend(arguments.nearby.parameter());
    let client = arguments.target.client()?;
    if arguments.format == Format::Json {
        return print(&json(&client, &query)?);
    }

    let mut rows =
        vec![["SERVICE", "ID", "MEMBER", "ADDRESS", "HEALTH", "REASON"].map(String::from)];
    let mut summary = Summary::default();
    fetch(&client, &query, |instance: Instance| {
        rows.push(instance.cells());
        summary.add(instance);
    })?;
    print(&align(&rows))?;

    // These two filters may hide the healthy instances of a service, which would then seem to be down.
    if arguments.member.is_none() && !arguments.failing {
        warn_of_down_services(arguments, &summary.into_groups());
    }
    Ok(())
}

/// The response as indented JSON. Each instance is formatted as it arrives, because a `Value` takes far more
/// memory than its text.
fn json(client: &Client, query: &[(&str, String)]) -> Result<String, Failure> {
    const OPENING: &str = "\n  \"instances\": [";

    let mut text = String::new();
    let rest = fetch(client, query, |instance: Value| {
        if !text.is_empty() {
            text.push(',');
        }
        // An instance is two levels deep in the response, so each of its lines is indented by four spaces.
        text += &format!("\n{instance:#}").replace('\n', "\n    ");
    })?;
    if !text.is_empty() {
        text += "\n  ";
    }

    // The rest of the response has an empty list, between whose brackets the instances belong.
    let rest = format!("{:#}\n", rest.json);
    let (before, after) = rest.split_at(rest.find(OPENING).map_or(0, |at| at + OPENING.len()));
    text.insert_str(0, before);
    Ok(text + after)
}

fn warn_of_down_services(arguments: &Arguments, groups: &[Group]) {
    let is_nearby = arguments.nearby.count.is_some();
    let down = match groups {
        // `--nearby` selects only healthy instances, so a service that is down has no group.
        [] if is_nearby => Vec::from_iter(arguments.name.clone()),
        _ => groups::names(groups, Status::Down),
    };
    if down.is_empty() {
        return;
    }

    let down = names::list(&down, NAMES_MAX);
    print_stderr(&format!("warning: no healthy instance of {down}"));
    // In `--nearby 2`, the number is taken for the name of a service.
    if is_nearby && down.parse::<u32>().is_ok() {
        print_stderr(&format!(
            "if {down} is a number of instances, write --nearby={down}"
        ));
    }

    // An agent that has lost most of its cluster may itself be cut off. Its lookups therefore still offer instances on
    // the lost members, if those accept connections.
    let served = groups.iter().filter(|group| group.last_resort > 0);
    let served = Vec::from_iter(served.map(|group| group.name.clone()));
    if !served.is_empty() {
        print_stderr(&format!(
            "lookups still offer {} as a last resort, because the agent misses most of its cluster",
            names::list(&served, NAMES_MAX)
        ));
    }
}

/// Passes each instance to `on_instance`, and warns if some may be missing. Returns the rest of the response.
pub(super) fn fetch<T: DeserializeOwned>(
    client: &Client,
    query: &[(&str, String)],
    on_instance: impl FnMut(T),
) -> Result<WithJson<ServiceInstances<'static>>, Failure> {
    let rest = client.get_items(PATH, query, Duration::ZERO, "instances", on_instance)?;
    let rest = WithJson::<ServiceInstances<'static>>::read(rest)?;
    if !rest.value.complete {
        print_stderr("warning: the agent is not ready or is isolated; the list may be incomplete");
    }
    Ok(rest)
}

impl Instance {
    /// The service, ID, member, address, health and reason.
    pub(in crate::cli) fn cells(&self) -> [String; 6] {
        let address = match (&self.address, self.port) {
            // Port 0 stands for an instance without a port.
            (host, 0) => host.clone(),
            (host, port) if host.parse::<std::net::Ipv6Addr>().is_ok() => {
                format!("[{host}]:{port}")
            }
            (host, port) => format!("{host}:{port}"),
        };
        let reason = match &self.drain_note {
            // An operator has taken the instance out of discovery. The health column already says "drained", so the
            // operator's note is enough.
            Some(note) if self.drained => String::from(note),
            _ => self.brief_reason(),
        };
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
