//! `rumord query`: runs a handler on many members and prints their responses.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};

use super::event;
use crate::api::QueryReply;
use crate::cli::client::requests::read;
use crate::cli::client::{Client, Target};
use crate::cli::display::names::{self, FullNames};
use crate::cli::input::tag_filter::{self, Equals, TagFilter};
use crate::cli::output::{Format, count, escape, print_stderr};
use crate::cli::{EXIT_FAILED, EXIT_USAGE, Failure, input, print};
use crate::member::QUERY_TIMEOUT_MAX;

/// The number of members that the summary names for each status.
const NAMES_MAX: usize = 20;
const AFTER_HELP: &str = "\
Responses go to stdout as they arrive, and failures and a summary to stderr. The exit code is 0 if \
at least one member responded and all others have no handler.

Examples:
  rumord agent --event-handler query:load=uptime
  rumord query load
  rumord query deploy v1.4.2 --tag 'role~web|api' --timeout 2m";

/// Arguments of `rumord query`.
#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Query name, which selects the handler; 1-128 bytes
    name: String,
    /// Input for the handlers, up to 64 KiB; use - to read it from stdin
    #[arg(allow_negative_numbers = true)]
    payload: Option<String>,
    /// Ask only these members; separate several with commas
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    node: Vec<String>,
    /// Filter by tag: KEY for any value, KEY:VALUE for an exact one, or KEY~REGEX or KEY=REGEX for
    /// a regular expression that matches the whole value. May be repeated
    #[arg(long, value_name = "KEY[=REGEX]")]
    tag: Vec<String>,
    /// Filter by service, whatever its health
    #[arg(long, value_name = "NAME")]
    service: Option<String>,
    /// Maximum wait for responses, up to 5m
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = input::duration)]
    timeout: Duration,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// Sends the query. It is not retried, because that could run the handlers twice.
pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.target.client()?;
    // This bounds only the client's own wait. The request carries the timeout as it was given.
    let wait = arguments.timeout.min(QUERY_TIMEOUT_MAX);
    let tags = TagFilter::parse_all(&arguments.tag, Equals::Pattern)?;
    let request = arguments.body(&client, &tags)?;

    let mut by_status = BTreeMap::<String, Vec<String>>::new();
    let mut full_names = FullNames::default();
    let mut replies = Vec::new();
    client.post_lines("/v1/queries", &request, wait, |body| {
        let reply: QueryReply = read(&body)?;
        let mut member = reply.member.clone();
        let status = escape(&reply.status);
        match arguments.format {
            Format::Text => {
                full_names.expand(&client, &mut member);
                print_reply(&escape(&member), &reply)?;
            }
            // The JSON output is one sorted document, so it is printed at the end.
            Format::Json => replies.push((reply.member, body)),
        }
        by_status.entry(status).or_default().push(member);
        Ok(())
    })?;

    if arguments.format == Format::Json {
        replies.sort_by(|(a, _), (b, _)| names::natural_order(a, b));
        let replies: Vec<_> = replies.into_iter().map(|(_, body)| body).collect();
        print(&format!("{:#}\n", json!({"replies": replies})))?;
    }

    if by_status.is_empty() {
        let hint = tag_filter::hint(&tags);
        let hint = hint.as_deref().unwrap_or(match arguments.service {
            Some(_) => "`rumord service list` shows the services, and `rumord members` the tags",
            None => "`rumord members` lists the tags",
        });
        let message = format!("no member matches the filters; {hint}");
        return Err(Failure::new(EXIT_FAILED, message));
    }

    let summary = summarize(by_status)?;
    if arguments.format == Format::Text {
        print_stderr(&summary);
    }
    Ok(())
}

impl Arguments {
    /// The request body. It can carry only one pattern for each tag key, so a filter that can be read in two ways, such
    /// as `aws:zone=a`, is resolved here: its key is `aws:zone` if a member has that tag, and otherwise `aws`.
    fn body(&self, client: &Client, filters: &[TagFilter<'_>]) -> Result<Value, Failure> {
        let mut tags = BTreeMap::new();
        for filter in filters {
            let condition = filter.resolve(|key| client.is_tag_key(key));
            let key = condition.key;
            if tags.insert(key, condition.pattern()).is_some() {
                let message = format!("--tag: give the key {key:?} once; 'KEY~A|B' matches either");
                return Err(Failure::new(EXIT_USAGE, message));
            }
        }
        let body = json!({
            "name": self.name,
            "nodes": self.node,
            "tags": tags,
            "service": self.service,
            "timeout": humantime::format_duration(self.timeout).to_string(),
        });
        event::with_payload(body, self.payload.as_deref())
    }
}

/// Prints each line of a response after the member's name.
fn print_reply(member: &str, reply: &QueryReply) -> Result<(), Failure> {
    if let Some(error) = &reply.error {
        print_stderr(&format!("{member} failed: {}", escape(error.trim_end())));
    } else if let Some(base64) = &reply.payload_base64 {
        print(&format!("{member} (base64): {}\n", escape(base64)))?;
    } else if let Some(payload) = &reply.payload {
        // An empty response still gets a line, and tabs survive the escaping so that tables stay aligned.
        for line in payload.lines().chain(payload.is_empty().then_some("")) {
            let cells: Vec<_> = line.split('\t').map(escape).collect();
            print(&format!("{member}: {}\n", cells.join("\t")))?;
        }
    }
    Ok(())
}

/// `2 of 4 members responded; no-handler: n1; timed-out: n4`, as an error if the query failed.
fn summarize(mut by_status: BTreeMap<String, Vec<String>>) -> Result<String, Failure> {
    let failed = |message: String| Err(Failure::new(EXIT_FAILED, message));
    let selected = by_status.values().map(Vec::len).sum();
    let responded = by_status
        .remove("responded")
        .map_or(0, |members| members.len());
    let mut summary = format!("{responded} of {} responded", count(selected, "member"));
    for (status, members) in &by_status {
        summary += &format!("; {status}: {}", names::list(members, NAMES_MAX));
    }

    // A member without a handler is no failure, as long as another member has responded.
    if by_status.keys().any(|status| status != "no-handler") {
        failed(summary)
    } else if responded == 0 {
        failed(
            summary
                + "; start agents with --event-handler query:NAME=COMMAND, and have it print something",
        )
    } else {
        Ok(summary)
    }
}
