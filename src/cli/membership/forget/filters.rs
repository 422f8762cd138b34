//! Selects the members to forget by status, age, name and tag.

use std::time::Duration;

use clap::Args;

use crate::cli::client::Client;
use crate::cli::client::requests::{Member, Table};
use crate::cli::input::tag_filter::{self, Equals, TagFilter};
use crate::cli::membership::members::{Patterns, Status, parameters};
use crate::cli::output::print_stderr;
use crate::cli::{EXIT_USAGE, Failure, input};

/// The filters of `rumord forget`.
#[derive(Args, Debug)]
pub(super) struct Filters {
    /// Select by status: dead, left, or both with a comma. Other filters imply both
    #[arg(long, value_name = "STATUS", value_delimiter = ',')]
    #[arg(hide_possible_values = true)]
    status: Vec<Status>,
    /// Select members that have had their status for at least this long, such as 10m or 1h
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    older_than: Option<Duration>,
    /// Select by a regular expression that matches the whole name, ignoring case
    #[arg(long = "name", value_name = "REGEX")]
    pattern: Option<String>,
    /// Select by tag: KEY for any value, KEY=VALUE or KEY:VALUE for an exact one, or KEY~REGEX for
    /// a regular expression that matches the whole value. May be repeated
    #[arg(long, value_name = "KEY[=VALUE]")]
    tag: Vec<String>,
}

impl Filters {
    /// The matching members. None of them is alive, suspect or the agent itself.
    ///
    /// # Errors
    /// The filters are missing or invalid, or the table cannot be read.
    pub(super) fn select(&self, client: &Client) -> Result<Vec<Member>, Failure> {
        let tags = TagFilter::parse_all(&self.tag, Equals::Exact)?;
        let query = parameters(self.statuses()?, &tags);
        let patterns = Patterns::new(self.pattern.as_deref(), &tags)?;

        let Table { mut members, .. } =
            client.get_blocking("/v1/members", &query, Duration::ZERO)?;
        members.retain(|member| patterns.matches(member));
        if members.is_empty()
            && let Some(hint) = tag_filter::hint(&tags)
        {
            print_stderr(&format!("no member matches: {hint}"));
        }
        members.retain(|member| !member.local && self.is_old_enough(member));
        Ok(members)
    }

    /// The statuses to select. At least one filter is required, so that a bare `rumord forget` removes nobody.
    fn statuses(&self) -> Result<&[Status], Failure> {
        let usage = |message: &str| Err(Failure::new(EXIT_USAGE, message));
        let is_active = |status: &Status| matches!(status, Status::Alive | Status::Suspect);
        match self.status.as_slice() {
            [] if self.older_than.is_none() && self.pattern.is_none() && self.tag.is_empty() => {
                usage(
                    "no member selected; give a NAME, or a filter: --status, --older-than, --name \
                     or --tag",
                )
            }
            [] => Ok(&[Status::Dead, Status::Left]),
            given if given.iter().any(is_active) => usage(
                "--status: a filter cannot select alive or suspect members; use dead or left, or \
                 `rumord forget NAME` to probe and remove one",
            ),
            given => Ok(given),
        }
    }

    fn is_old_enough(&self, member: &Member) -> bool {
        // If the agent's clock is ahead of this one, the age counts as zero.
        let since = humantime::parse_rfc3339(&member.since).ok();
        let age = since.and_then(|since| since.elapsed().ok());
        self.older_than
            .is_none_or(|least| age.unwrap_or_default() >= least)
    }
}
