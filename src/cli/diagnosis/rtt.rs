//! `rumord rtt`, and the coordinates that `rumord members` shows.
//!
//! Each member keeps a network coordinate, and the distance between two coordinates estimates their round-trip time.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use serde_json::json;

use crate::api::{Coordinates, MemberCoordinate};
use crate::cli::client::requests::{Member, WithJson, read};
use crate::cli::client::{Client, Target, member_path};
use crate::cli::output::{Format, escape, print_stderr, show};
use crate::cli::{EXIT_FAILED, Failure};

/// A coordinate whose predictions are off by more than half deserves a warning. The relative error starts at 1.5, and
/// falls as the member measures round trips.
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
    /// The member from which all round trips are estimated.
    near: String,
    /// The nearest member comes first.
    members: Vec<WithJson<MemberCoordinate>>,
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
    // Each member's estimate is its round trip to `near`. It is present, because both ends have a coordinate.
    let rtt = ends[0].estimated_rtt_ms.unwrap_or_default();
    let mut coordinates = ends.iter().flat_map(|end| &end.coordinate);
    // Only the round trip from a member to itself is zero, and that is exact.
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

        let mut members = Vec::new();
        // The agent may have to ask the members for their coordinates first.
        let wait = Duration::from_secs(5);
        let rest = client.get_items("/v1/coordinates", &query, wait, "members", |member| {
            members.push(member)
        })?;
        let Coordinates { near, .. } = read(&rest)?;
        Ok(Locations { near, members })
    }

    fn get(&self, name: &str) -> Result<&MemberCoordinate, Failure> {
        let mut members = self.members.iter().map(|member| &member.value);
        let location = members.find(|member| member.name == name && member.coordinate.is_some());
        location.ok_or_else(|| {
            let message = format!(
                "{name:?} has no network coordinate; check that it is reachable and up to date"
            );
            Failure::new(EXIT_FAILED, message)
        })
    }

    /// Adds the estimates to both forms of each member. In the value, which the text table shows, the estimate replaces
    /// the measured `rtt_ms`. The JSON keeps `rtt_ms`, and gains `coordinate` and `estimated_rtt_ms` if the member has
    /// a coordinate.
    pub(crate) fn annotate(&self, members: &mut [WithJson<Member>]) {
        let ranks = self.ranks();
        for member in members {
            let location = ranks
                .get(&*member.value.name)
                .map(|&rank| &self.members[rank]);
            member.value.rtt_ms = location.and_then(|location| location.value.estimated_rtt_ms);

            if let Some(location) = location.filter(|location| location.value.coordinate.is_some())
            {
                for field in ["coordinate", "estimated_rtt_ms"] {
                    member.json[field] = location.json[field].clone();
                }
            }
        }
    }

    /// Sorts `members` nearest first. Fails if the member from which distances count has no coordinate.
    pub(crate) fn sort(&self, members: &mut [WithJson<Member>]) -> Result<(), Failure> {
        self.get(&self.near)?;
        let ranks = self.ranks();
        members.sort_by_cached_key(|member| {
            ranks
                .get(&*member.value.name)
                .copied()
                .unwrap_or(usize::MAX)
        });
        Ok(())
    }

    /// The index of each name in `self.members`.
    fn ranks(&self) -> BTreeMap<&str, usize> {
        let names = self.members.iter().map(|member| member.value.name.as_str());
        names.zip(0..).collect()
    }
}
