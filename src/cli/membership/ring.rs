//! `rumord ring`: looks up the owners of a key.
//!
//! The ring is the consistent hash that assigns an application's keys to members.

use std::time::Duration;

use clap::Args;
use serde_json::Value;

use crate::api::Owners;
use crate::cli::client::requests::{Member, read};
use crate::cli::client::{Target, path_segment};
use crate::cli::display::table::{align, maintenance_column};
use crate::cli::input::tag_filter::{self, Accepts, Equals, TagFilter};
use crate::cli::output::{ListFormat, escape, or_dash, show};
use crate::cli::{EXIT_FAILED, EXIT_USAGE, Failure};

/// Arguments of `rumord ring`.
#[derive(Args, Debug)]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Key to look up
    key: String,
    /// Number of owners to list, starting with the primary
    #[arg(short, long, value_name = "COUNT", default_value_t = 3)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1000))]
    n: u32,
    /// Consider only members with an instance of this service that has no critical check
    #[arg(long, value_name = "NAME")]
    service: Option<String>,
    /// Consider only members with this tag: KEY for any value, KEY=VALUE or KEY:VALUE for an exact
    /// one, or KEY~REGEX for a regular expression that matches the whole value. May be repeated
    #[arg(long, value_name = "KEY[=VALUE]")]
    tag: Vec<String>,
    /// Output format
    #[arg(long, value_enum, default_value_t = ListFormat::Table)]
    format: ListFormat,
}

/// Prints the owners. Fails if there are none.
pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    if arguments.key.is_empty() {
        return Err(Failure::new(EXIT_USAGE, "the key must not be empty"));
    }
    let tags = TagFilter::parse_all(&arguments.tag, Equals::Exact)?;
    let path = format!("/v1/ring/{}", path_segment(&arguments.key));
    let client = arguments.target.client()?;
    let query = arguments.query(&tags, |key| client.is_tag_key(key));
    let body: Value = client.get_blocking(&path, &query, Duration::ZERO)?;
    let ring: Owners<'_> = read(&body)?;
    if ring.owners.is_empty() {
        let hint = tag_filter::hint(&tags);
        let hint = hint.as_deref().unwrap_or(match arguments.service {
            Some(_) => "check `rumord service summary`, --tag and the weights",
            None => "check --tag and the members' weight tags",
        });
        let message = format!("no eligible members; {hint}");
        return Err(Failure::new(EXIT_FAILED, message));
    }
    // The table shows the owners' unshortened names, which the ring's response lacks.
    let members = match arguments.format {
        ListFormat::Table => {
            client.members_named(ring.owners.iter().map(|owner| &*owner.name), &[])?
        }
        ListFormat::Json => Vec::new(),
    };
    show(arguments.format, &body, |_| text(&ring, &members))
}

impl Arguments {
    fn query(
        &self,
        tags: &[TagFilter<'_>],
        is_key: impl Fn(&str) -> bool,
    ) -> Vec<(&'static str, String)> {
        let mut query = vec![("n", self.n.to_string())];
        let service = self.service.iter().cloned();
        query.extend(service.map(|service| ("service", service)));
        // A filter has no plain `parameter` if it may be a regular expression. A colon can give it two readings, as in
        // `aws:zone~a`, and `resolve` picks one by asking `is_key` whether a member has the key `aws:zone`.
        query.extend(tags.iter().map(|tag| match tag.parameter() {
            Some(parameter) => ("tag", parameter),
            None => {
                let condition = tag.resolve(&is_key);
                let key = condition.key;
                match condition.accepts {
                    // An exact value is sent as `tag`, because older agents lack `tag_pattern`.
                    Accepts::Exact(value) => ("tag", format!("{key}:{value}")),
                    _ => ("tag_pattern", format!("{key}={}", condition.pattern())),
                }
            }
        }));
        query
    }
}

fn text(ring: &Owners<'_>, members: &[Member]) -> String {
    // The last column gets its heading from `maintenance_column`, and only if an owner is in maintenance.
    let heading = ["OWNER", "ADDRESS", "SERVICE", "STATUS", "ZONE", ""];
    let mut rows = vec![heading.map(str::to_owned)];
    rows.extend(ring.owners.iter().map(|owner| {
        let member = members.iter().find(|member| member.name == owner.name);
        [
            escape(member.map_or(&owner.name, Member::display_name)),
            or_dash(owner.address),
            or_dash(owner.service_address),
            escape(&owner.status),
            or_dash(owner.zone.as_ref()),
            member
                .map(crate::cli::display::table::maintenance)
                .unwrap_or_default(),
        ]
    }));
    maintenance_column(&mut rows);
    align(&rows)
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use serde_json::json;

    use super::*;
    use crate::api::tests::example;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        arguments: Arguments,
    }

    fn query(line: &[&str]) -> Result<Vec<(&'static str, String)>, Failure> {
        let words = ["ring", "k"].iter().chain(line).copied();
        let arguments = Line::try_parse_from(words).expect("parses").arguments;
        let tags = TagFilter::parse_all(&arguments.tag, Equals::Exact)?;
        Ok(arguments.query(&tags, |_| false))
    }

    #[test]
    fn flags_become_query_parameters() {
        let line = ["-n", "2", "--service", "web", "--tag", "zone=a=b"];
        let expected = [("n", "2"), ("service", "web"), ("tag", "zone:a=b")];
        let expected = expected.map(|(name, value)| (name, value.to_owned()));
        assert_eq!(query(&line), Ok(expected.to_vec()));
        assert_eq!(query(&[]), Ok(vec![("n", "3".to_owned())]));
        for wrong in ["", "=a"] {
            let refused = query(&["--tag", wrong]).expect_err("no tag");
            assert_eq!(refused.code, EXIT_USAGE);
        }
        assert!(Line::try_parse_from(["ring", "k", "-n", "0"]).is_err());
    }

    #[test]
    fn owners_are_aligned_and_gaps_are_dashes() {
        let ring = example(
            "/getRing",
            json!({"owners": [
                {"name": "n2", "address": "127.0.0.1:7482", "status": "alive", "zone": "a\u{1b}",
                 "service_address": "127.0.0.1:80"},
                {"name": "node-1", "address": null, "status": "suspect", "zone": null},
            ]}),
        );
        let text = text(&ring, &[]);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(
            lines,
            [
                "OWNER   ADDRESS         SERVICE       STATUS   ZONE",
                "n2      127.0.0.1:7482  127.0.0.1:80  alive    a\\u{1b}",
                "node-1  -               -             suspect  -",
            ]
        );
    }
}
