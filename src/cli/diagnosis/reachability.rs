//! `rumord reachability`: pairs of members that cannot reach each other.
//!
//! In a pair, the observer sends the probes and the subject should answer them.

use std::thread;
use std::time::Duration;

use clap::Args;
use serde_json::Value;

use crate::api::Reachability;
use crate::cli::client::reconnect::Reconnect;
use crate::cli::client::requests::read;
use crate::cli::client::{Patience, Target};
use crate::cli::display::names::{self, FullNames, natural_order};
use crate::cli::display::table::align;
use crate::cli::output::{ListFormat, escape, refresh, show};
use crate::cli::{Failure, print};

const NO_PROBLEMS: &str = "no UDP or TCP connectivity problems detected\n";
const ISOLATED: &str = "this node is isolated from all other members; check its network\n";

/// Maximum unreachable members that are named.
const NAMED_MAX: usize = 10;
/// The route has no blocking query, and the agent refreshes the report once a second.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Arguments of `rumord reachability`.
#[derive(Args, Debug)]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Print the list again on every change (one line per change with JSON)
    #[arg(long)]
    watch: bool,
    /// Output format
    #[arg(long, value_enum, default_value_t = ListFormat::Table)]
    format: ListFormat,
}

/// Prints the unreachable pairs, once or on every change. Finding some is not an error.
pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments
        .target
        .rereading_client()?
        .with_patience(Patience::of_watch(arguments.watch));
    let fetch = || client.get::<Value>("/v1/reachability");

    // The report has the shortened form of long member names.
    let mut names = FullNames::default();
    let mut read_with_full_names = |body: &Value| -> Result<Reachability, Failure> {
        let mut report: Reachability = read(body)?;
        for pair in &mut report.pairs {
            names.expand(&client, &mut pair.observer);
            names.expand(&client, &mut pair.subject);
        }
        Ok(report)
    };

    if !arguments.watch {
        let body = fetch()?;
        let report = read_with_full_names(&body)?;
        return show(arguments.format, &body, |_| text(&report));
    }

    let mut shown = Value::Null;
    let mut reconnect = Reconnect::default();
    loop {
        // `None` means that the connection is lost. `take` has then told the user and paused.
        let Some(body) = reconnect.take(fetch())? else {
            continue;
        };
        if body != shown {
            match arguments.format {
                ListFormat::Json => print(&format!("{body}\n"))?,
                ListFormat::Table => refresh(&text(&read_with_full_names(&body)?))?,
            }
            shown = body;
        }
        thread::sleep(POLL_INTERVAL);
    }
}

fn text(report: &Reachability) -> String {
    let mut text = String::new();
    if !report.pairs.is_empty() {
        text += &pairs(report);
    } else if report.isolated {
        text += ISOLATED;
    }
    if !report.failed_together.is_empty() {
        let names = names::list(&report.failed_together, NAMED_MAX);
        text += &format!(
            "{names} became unreachable together, which may be a partition; check the network\n"
        );
    }
    if text.is_empty() {
        NO_PROBLEMS.into()
    } else {
        text
    }
}

fn pairs(report: &Reachability) -> String {
    let heading = ["OBSERVER", "SUBJECT", "UDP", "TCP", "SINCE", "LIKELY CAUSE"];
    let mut rows = vec![heading.map(str::to_owned)];
    let mut pairs: Vec<_> = report.pairs.iter().collect();
    pairs.sort_by(|a, b| {
        natural_order(&a.observer, &b.observer).then(natural_order(&a.subject, &b.subject))
    });
    rows.extend(pairs.iter().map(|pair| {
        [
            escape(&pair.observer),
            escape(&pair.subject),
            escape(&pair.datagram),
            escape(&pair.stream),
            escape(&pair.since),
            escape(&pair.detail.to_string()),
        ]
    }));
    align(&rows)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::api::tests::example;

    fn shown(body: Value) -> String {
        text(&example("/getReachability", body))
    }

    #[test]
    fn pairs_are_listed_with_their_cause() {
        let none = shown(json!({"pairs": []}));
        assert!(
            none.starts_with("no UDP or TCP connectivity problems"),
            "{none}"
        );
        let alone = shown(json!({"pairs": [], "isolated": true}));
        assert!(alone.starts_with("this node is isolated"), "{alone}");
        let text = shown(json!({"pairs": [{
            "observer": "n1", "subject": "n2", "datagram": "unreachable", "stream": "reachable",
            "heard": false, "since": "2026-01-01T00:00:00.000Z", "cause": "udp-blocked",
            "detail": "UDP blocked: look\u{1b}",
        }]}));
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(
            lines,
            [
                "OBSERVER  SUBJECT  UDP          TCP        SINCE                     LIKELY CAUSE",
                "n1        n2       unreachable  reachable  2026-01-01T00:00:00.000Z  \
                 UDP blocked: look\\u{1b}",
            ]
        );
    }
}
