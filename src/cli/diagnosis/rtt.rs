//! `rumord rtt`, and the coordinates that `rumord members` shows.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};

use crate::api::{Coordinates, MemberCoordinate};
use crate::cli::client::requests::{Member, read};
use crate::cli::client::{Client, Target, member_path};
use crate::cli::output::{Format, escape, print_stderr, show};
use crate::cli::{EXIT_FAILED, Failure};

/// A coordinate with a larger relative error has not settled.
const SETTLED_ERROR_MAX: f64 = 0.5;

/// Arguments of `rumord rtt`.
#[derive(Args, Debug)]
#[command(after_help = "Example: rumord rtt web-1 db-2")]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// A member's name
    member: String,
    /// A second member [default: the agent]
    other: Option<String>,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// The response of `/v1/coordinates`.
pub(crate) struct Locations {
    near: String,
    members: Vec<MemberCoordinate>,
    /// The response as it was sent, for JSON output.
    body: Value,
}

/// Prints the predicted round-trip time.
pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.target.client()?;
    let member: Member = client.get(&member_path(&arguments.member)?)?;
    let locations = Locations::fetch(&client, arguments.other.as_deref())?;
    let ends = [
        locations.get(&member.name)?,
        locations.get(&locations.near)?,
    ];
    let rtt = ends[0].estimated_rtt_ms.unwrap_or_default();
    let mut coordinates = ends.iter().flat_map(|end| &end.coordinate);
    if rtt > 0.0 && coordinates.any(|coordinate| coordinate.error > SETTLED_ERROR_MAX) {
        print_stderr("this estimate is rough, because the coordinates have not settled");
    }
    let body = json!({"from": member.name, "to": locations.near, "estimated_rtt_ms": rtt});
    show(arguments.format, &body, |_| {
        let other = arguments.other.as_ref().unwrap_or(&locations.near);
        format!(
            "{} <-> {}: {rtt:.3} ms (estimated)\n",
            escape(member.display_name()),
            escape(other)
        )
    })
}

impl Locations {
    /// Reads the coordinates, with round trips from the member `near` or else from the agent.
    pub(crate) fn fetch(client: &Client, near: Option<&str>) -> Result<Self, Failure> {
        let mut query = Vec::new();
        if let Some(name) = near {
            let member: Member = client.get(&member_path(name)?)?;
            query.push(("near", member.name.into_owned()));
        }
        let body = client.get_blocking("/v1/coordinates", &query, Duration::from_secs(5))?;
        let Coordinates { near, members } = read(&body)?;
        Ok(Locations {
            near,
            members,
            body,
        })
    }

    fn get(&self, name: &str) -> Result<&MemberCoordinate, Failure> {
        let location = self
            .members
            .iter()
            .find(|member| member.name == name && member.coordinate.is_some());
        location.ok_or_else(|| {
            let message = format!(
                "{name:?} has no network coordinate; check that it is reachable and up to date"
            );
            Failure::new(EXIT_FAILED, message)
        })
    }

    /// Adds `coordinate` and `estimated_rtt_ms` to the `members` that have a coordinate.
    pub(crate) fn annotate(&self, members: &mut [Value]) {
        let rank = self.ranks();
        for member in members {
            let location = &self.body["members"][rank(member)];
            if !location["coordinate"].is_null() {
                for field in ["coordinate", "estimated_rtt_ms"] {
                    member[field] = location[field].clone();
                }
            }
        }
    }

    /// Sorts `members` nearest first.
    pub(crate) fn sort(&self, members: &mut [Value]) -> Result<(), Failure> {
        self.get(&self.near)?;
        members.sort_by_cached_key(self.ranks());
        Ok(())
    }

    /// Maps a member's JSON to its index here, or to `usize::MAX`.
    fn ranks(&self) -> impl Fn(&Value) -> usize {
        let ranks: BTreeMap<&str, usize> = self
            .members
            .iter()
            .map(|member| member.name.as_str())
            .zip(0..)
            .collect();
        move |member| {
            let rank = member["name"]
                .as_str()
                .and_then(|name| ranks.get(name).copied());
            rank.unwrap_or(usize::MAX)
        }
    }
}
