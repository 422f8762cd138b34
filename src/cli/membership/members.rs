//! `rumord members`: the member table.

mod patterns;

use std::io;
use std::time::Duration;

use clap::{Args, ValueEnum};

pub(super) use self::patterns::Patterns;
use crate::cli::client::reconnect::Reconnect;
use crate::cli::client::requests::{AgentInfo, Member, Table, WithJson, blocking};
use crate::cli::client::{Client, Patience, Target};
use crate::cli::diagnosis::rtt::Locations;
use crate::cli::display::{colours, table};
use crate::cli::input::tag_filter::{self, Equals, TagFilter};
use crate::cli::output::{ListFormat, escape, print_stderr, refresh};
use crate::cli::{Failure, print};
use crate::member::NodeName;

/// Wait time of each blocking query with `--watch`.
const WATCH_WAIT: Duration = Duration::from_secs(60);
const EXAMPLES: &str = "\
PHI is the failure detector's suspicion level; 0 is healthy. GENERATION increases when a member \
restarts, and INCARNATION when it refutes a suspicion. A MAINTENANCE column is added while any \
listed member is in maintenance.

Examples:
  rumord members --status suspect,dead
  rumord members --name 'web-[0-9]+' --tag 'zone~a|b'
  rumord members --tag zone=a --service web --format json";

/// Arguments of `rumord members`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Filter by status; separate several with commas
    #[arg(long, value_name = "STATUS", value_delimiter = ',')]
    status: Vec<Status>,
    /// Filter by a regular expression that matches the whole name, ignoring case
    #[arg(long, value_name = "REGEX")]
    name: Option<String>,
    /// Filter by tag: KEY for any value, KEY=VALUE or KEY:VALUE for an exact one, or KEY~REGEX for
    /// a regular expression that matches the whole value. May be repeated
    #[arg(long, value_name = "KEY[=VALUE]")]
    tag: Vec<String>,
    /// Show only members with an instance of this service that has no critical check
    #[arg(long, value_name = "NAME")]
    service: Option<String>,
    /// Sort by estimated round-trip time from a member, by default the agent, and show it as RTT
    #[arg(long, value_name = "NAME")]
    near: Option<Option<String>>,
    /// Print the list again on every change (one line per change with JSON)
    #[arg(long)]
    watch: bool,
    /// Output format
    #[arg(long, value_enum, default_value_t = ListFormat::Table)]
    format: ListFormat,
}

#[derive(ValueEnum, Clone, Copy, Debug)]
pub(crate) enum Status {
    Alive,
    #[value(alias = "suspected")]
    Suspect,
    #[value(alias = "failed")]
    Dead,
    Left,
}

/// Prints the table, once or whenever it changes.
pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments
        .target
        .rereading_client()?
        .with_patience(Patience::of_watch(arguments.watch));
    let tags = TagFilter::parse_all(&arguments.tag, Equals::Exact)?;
    let filter = arguments.filter(&tags);
    let patterns = Patterns::new(arguments.name.as_deref(), &tags)?;
    let read = |after| arguments.read(&client, &filter, &patterns, after);

    if !arguments.watch {
        let table = read(0)?;
        print(&arguments.render(&table))?;
        arguments.explain_if_empty(&table.value, &tags);
        warn_if_unreliable(&client, &table.value);
        return Ok(());
    }

    // The index of the table grows with each change. 0 means that nothing has been shown yet.
    let mut shown_index = 0;
    let mut reconnect = Reconnect::default();
    loop {
        let Some(table) = reconnect.take(read(shown_index))? else {
            continue;
        };
        // An equal index means that the wait has timed out. A lower one is a change too: the agent has restarted
        // without its data.
        if table.value.index == shown_index {
            continue;
        }

        match arguments.format {
            ListFormat::Json => print(&format!("{}\n", table.json))?,
            ListFormat::Table => refresh(&arguments.render(&table))?,
        }
        warn_if_unreliable(&client, &table.value);
        if shown_index == 0 {
            arguments.explain_if_empty(&table.value, &tags);
        }
        shown_index = table.value.index;
    }
}

impl Arguments {
    /// Waits for the table to change from index `after`, and returns it with the matching members. Index 0
    /// returns immediately.
    fn read(
        &self,
        client: &Client,
        filter: &[(&str, String)],
        patterns: &Patterns<'_>,
        after: u64,
    ) -> Result<WithJson<Table>, Failure> {
        let wait = if after == 0 {
            Duration::ZERO
        } else {
            WATCH_WAIT
        };
        let query = [filter, &blocking(after, wait)].concat();

        let mut members = Vec::new();
        let keep_if_matching = |member: WithJson<Member>| {
            if patterns.matches(&member.value) {
                members.push(member);
            }
        };
        // The members are passed on one by one, and `rest` is the response without them. `WithJson` keeps the original
        // JSON beside each parsed value, for `--format json`.
        let rest = client.get_items("/v1/members", &query, wait, "members", keep_if_matching)?;
        let mut table = WithJson::<Table>::read(rest)?;
        self.locate(client, &mut members)?;

        let (values, json): (_, Vec<_>) = members
            .into_iter()
            .map(|member| (member.value, member.json))
            .unzip();
        table.value.members = values;
        table.json["members"] = json.into();
        Ok(table)
    }

    /// Adds network coordinates, from which round-trip times are estimated, for `--near` and for a single JSON listing.
    /// `--near` also sorts the members.
    fn locate(&self, client: &Client, members: &mut [WithJson<Member>]) -> Result<(), Failure> {
        if let Some(near) = &self.near {
            let locations = Locations::fetch(client, near.as_deref())?;
            locations.sort(members)?;
            locations.annotate(members);
        } else if self.format == ListFormat::Json && !self.watch {
            // A failure is ignored, because a program that embeds rumord as a library serves no coordinates.
            if let Ok(locations) = Locations::fetch(client, None) {
                locations.annotate(members);
            }
        }
        Ok(())
    }

    fn render(&self, table: &WithJson<Table>) -> String {
        let coloured = colours::enabled(&io::stdout());
        match self.format {
            ListFormat::Json => format!("{:#}\n", table.json),
            ListFormat::Table if self.near.is_some() => {
                table::members_in_order(&table.value.members, coloured)
            }
            ListFormat::Table => table::members(&table.value, coloured),
        }
    }

    /// Names a filter that may not mean what the user expects.
    fn explain_if_empty(&self, table: &Table, tags: &[TagFilter<'_>]) {
        if !table.members.is_empty() {
            return;
        }
        let service = if self.format == ListFormat::Table {
            self.service.as_deref()
        } else {
            None
        };
        let critical = service.map(escape).map(|name| {
            format!("--service omits critical instances; `rumord service list {name}` shows all")
        });
        if let Some(hint) = tag_filter::hint(tags).or(critical) {
            print_stderr(&format!("no member matches: {hint}"));
        }
    }

    /// The query parameters for the filters that the agent can apply.
    fn filter(&self, tags: &[TagFilter<'_>]) -> Vec<(&'static str, String)> {
        let mut filter = parameters(&self.status, tags);
        filter.extend(
            self.service
                .iter()
                .map(|service| ("service", service.clone())),
        );

        // The agent filters only by exact names. A pattern that is itself a valid name matches just that name, so the
        // agent can apply it. The exception is a dot, which is valid in names but matches any character.
        let is_literal = |name: &&String| !name.contains('.') && NodeName::shorten(name).is_ok();
        let name = self.name.as_ref().filter(is_literal);
        filter.extend(name.map(|name| ("name", name.clone())));
        filter
    }
}

/// The part of a filter that the agent applies. [`Patterns`] applies the rest.
pub(super) fn parameters(
    statuses: &[Status],
    tags: &[TagFilter<'_>],
) -> Vec<(&'static str, String)> {
    let mut filter = Vec::new();
    for status in statuses.iter().filter_map(ValueEnum::to_possible_value) {
        filter.push(("status", status.get_name().to_owned()));
    }
    for tag in tags {
        // A regular expression has no `parameter`, but the agent can still narrow the list to the members that have the
        // key. That is not possible if a colon makes the key ambiguous, as in `aws:zone~a`.
        let key = tag.with_colon_in_key.is_none().then_some(tag.condition.key);
        let parameter = tag.parameter().or(key.map(String::from));
        filter.extend(parameter.map(|parameter| ("tag", parameter)));
    }
    filter
}

/// Warns if the agent's `table` does not describe the cluster.
fn warn_if_unreliable(client: &Client, table: &Table) {
    // An isolated agent, one that cannot reach its peers, lists them as dead. A complete table without dead members
    // therefore needs no second request. The counts include the rows that a filter hides.
    if !table.incomplete && table.counts.dead == 0 {
        return;
    }
    let Ok(own) = client.get::<AgentInfo>("/v1/self") else {
        return;
    };

    let problem = match own.readiness.as_str() {
        "ready" if own.isolated => "is isolated, so these statuses may be wrong",
        "ready" if table.incomplete => {
            "does not have the whole table yet, so members may be missing"
        }
        "ready" | "leaving" => return,
        _ => "has not joined a cluster",
    };
    print_stderr(&format!(
        "warning: the agent {problem}; run `rumord doctor`"
    ));
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::cli::EXIT_USAGE;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        arguments: Arguments,
    }

    fn filter(line: &[&str]) -> Result<Vec<(&'static str, String)>, Failure> {
        let words = std::iter::once("members").chain(line.iter().copied());
        let arguments = Line::try_parse_from(words).expect("parses").arguments;
        Ok(arguments.filter(&TagFilter::parse_all(&arguments.tag, Equals::Exact)?))
    }

    #[test]
    fn the_agent_applies_a_name_unless_it_is_a_pattern() {
        let literal = vec![("name", "Web-1".to_owned())];
        assert_eq!(filter(&["--name", "Web-1"]), Ok(literal));
        for pattern in ["web.1", "web-[0-9]", "a|b", "a,b", ""] {
            assert_eq!(filter(&["--name", pattern]), Ok(Vec::new()), "{pattern}");
        }
    }

    #[test]
    fn flags_become_query_parameters() {
        let line = [
            "--status",
            "alive,dead",
            "--tag",
            "zone=a=b",
            "--tag",
            "rack",
        ];
        let expected = [
            ("status", "alive"),
            ("status", "dead"),
            ("tag", "zone:a=b"),
            ("tag", "rack"),
        ];
        assert_eq!(
            filter(&line),
            Ok(expected.map(|(name, value)| (name, value.into())).to_vec())
        );
        assert_eq!(
            filter(&["--tag", "=x"]).expect_err("no key").code,
            EXIT_USAGE
        );
        assert!(Line::try_parse_from(["members", "--status", "gone"]).is_err());
    }
}
