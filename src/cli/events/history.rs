//! `rumord history`: prints the retained part of the agent's log, and ends.

use std::time::{Duration, SystemTime};

use clap::Args;
use serde::Deserialize;

use super::entry::Entry;
use super::watch;
use super::watch::Page;
use crate::api::{NOTE_KINDS, Note};
use crate::cli::client::Target;
use crate::cli::display::names::FullNames;
use crate::cli::output::{Format, escape, print_stderr};
use crate::cli::{EXIT_USAGE, Failure, print};
use crate::util::moment;

const EXAMPLES: &str = "\
Stalls, crashes and API changes are recorded only by the agent at which they happen.

Examples:
  rumord history --since 2h --service db
  rumord history --since 17:30 --until 18:00
  rumord history --since '2026-12-28 09:00' --until '2026-12-28 09:30' --member n3";

/// Arguments of `rumord history`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Start this long ago, or at this time of day or date (UTC unless it has an offset)
    #[arg(long, value_name = "TIME", value_parser = moment)]
    since: Option<String>,
    /// End at this time, or this long ago
    #[arg(long, value_name = "TIME", value_parser = moment)]
    until: Option<String>,
    /// Show only entries about this member
    #[arg(long, value_name = "NAME")]
    member: Option<String>,
    /// Show only what has affected this service: its instances, and their hosts' status and maintenance
    #[arg(long, value_name = "NAME")]
    service: Option<String>,
    /// Filter by kind; separate several with commas
    #[arg(long, value_delimiter = ',', value_parser = watch::kind_parser(&NOTE_KINDS))]
    kind: Vec<String>,
    /// Output format; JSON has one entry per line
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// Validates a time but keeps it as text. The agent resolves a duration such as `2h`, because its clock dates the
/// entries.
fn moment(text: &str) -> Result<String, String> {
    if moment::time_of_day(text, SystemTime::now()).is_none() {
        moment::parse(text).map_err(|error| format!("{error}, or a time of day such as 17:30"))?;
    }
    Ok(text.into())
}

impl Arguments {
    /// `--since` and `--until`, with a date added to a bare time of day such as `17:30`. That normally means its latest
    /// occurrence. If `--since` is a point in time, `--until` means the first occurrence after it.
    fn period(&self) -> [Option<String>; 2] {
        // A time of day becomes its last occurrence up to `latest`. Any other text stays as it is.
        let dated = |text: &Option<String>, latest| {
            let time = moment::time_of_day(text.as_ref()?, latest);
            time.map(|time| humantime::format_rfc3339(time).to_string())
                .or(text.clone())
        };

        let since = dated(&self.since, SystemTime::now());
        let start = since.as_deref().and_then(moment::timestamp);
        // The latest occurrence within a day of the start is the first one after it.
        let latest = start.and_then(|start| start.checked_add(Duration::from_secs(24 * 3600 - 1)));
        [
            since,
            dated(&self.until, latest.unwrap_or_else(SystemTime::now)),
        ]
    }

    fn query(&self, [since, until]: &[Option<String>; 2], after: u64) -> Vec<(&str, String)> {
        let filters = [
            ("since", since),
            ("until", until),
            ("member", &self.member),
            ("service", &self.service),
        ];
        let given = filters
            .into_iter()
            .filter_map(|(name, text)| Some((name, text.clone()?)));
        let kinds = self.kind.iter().map(|kind| ("kind", kind.clone()));
        given
            .chain(kinds)
            .chain([("after", after.to_string())])
            .collect()
    }
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let time = |text: &Option<String>| moment::parse(text.as_ref()?).ok();
    let period = arguments.period();
    let is_reversed = time(&period[0])
        .zip(time(&period[1]))
        .is_some_and(|(since, until)| since > until);
    if is_reversed {
        return Err(Failure::new(
            EXIT_USAGE,
            "--since is later than --until; swap them",
        ));
    }

    // `as_admin` prefers the admin token, which a local agent gives to root and to its own user.
    let client = arguments.target.as_admin().client()?;
    let mut names = FullNames::default();
    let mut after = 0;
    // The newest id at the time of the first page (its `head`) is the end, because a busy agent may log faster than
    // this command reads.
    let mut end = u64::MAX;
    let mut count = 0;
    while after <= end {
        let page: Page = client.get_blocking(
            "/v1/history",
            &arguments.query(&period, after),
            Duration::ZERO,
        )?;
        after = page.next;
        end = end.min(page.head);
        count += page.events.len();

        let mut lines = String::new();
        for json in &page.events {
            lines += &match arguments.format {
                Format::Json => format!("{json}\n"),
                Format::Text => {
                    let entry = Entry::read(json)?.with_full_names(&mut names, &client);
                    line(&entry, Note::deserialize(json).ok())
                }
            };
        }
        print(&lines)?;

        if page.next >= page.head {
            break;
        }
    }

    if count == 0 && arguments.format == Format::Text {
        let bounds = ["since", "until"].into_iter().zip(&period);
        let bounds = bounds.filter_map(|(name, time)| Some(format!(" {name} {}", time.as_ref()?)));
        print_stderr(&escape(&format!(
            "no retained entry matches{}",
            String::from_iter(bounds)
        )));
    }
    Ok(())
}

/// `2026-12-28T09:20:04.512Z api-change       n3 by deploy: drained db for maintenance`
///
/// `note` is present if the entry is not an event but a note, such as the record of a change that a client has made.
fn line(entry: &Entry, note: Option<Note>) -> String {
    let details = match note {
        Some(Note {
            client: Some(client),
            detail,
            ..
        }) => escape(&format!(" by {client}: {detail}")),
        Some(note) => escape(&format!(" {}", note.detail)),
        None => entry.summary(),
    };
    let text = entry.subjects().join(" ") + &details;
    format!(
        "{} {:<16} {}\n",
        escape(&entry.time),
        escape(&entry.kind),
        text.trim_start()
    )
}
