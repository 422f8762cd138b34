//! `rumord watch`: follows membership changes and events.

use std::time::Duration;

use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use serde_json::{Value, json};

use super::entry::Entry;
use crate::api::{self, Events};
use crate::cli::client::reconnect::Reconnect;
use crate::cli::client::{Client, Patience, Target};
use crate::cli::display::names::FullNames;
use crate::cli::output::{Format, escape};
use crate::cli::{Failure, print};

/// Wait time of each blocking query.
const READ_WAIT: Duration = Duration::from_secs(30);
/// Maximum events per request.
const PAGE: u64 = 1000;

/// Arguments of `rumord watch`.
#[derive(Args, Debug)]
#[command(after_help = "Example: rumord watch --after 0 --kind member-dead --format json")]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Start after this event ID; 0 replays all retained events. By default only new events are
    /// shown
    #[arg(long, value_name = "ID")]
    after: Option<u64>,
    /// Filter by event kind; separate several with commas
    #[arg(long, value_delimiter = ',', value_parser = kind_parser(&[]))]
    kind: Vec<String>,
    /// Filter by the name of a user event, or with --kind service-health by that of a service
    #[arg(long)]
    name: Option<String>,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// The values of `--kind`: the event kinds, and `more` kinds that only the calling command knows. Aliases allow Serf's
/// names, and omitting the `member-` prefix.
fn kinds(more: &'static [&str]) -> impl Iterator<Item = PossibleValue> {
    api::event_kinds().chain(more.iter().copied()).map(|name| {
        let serf = match name {
            "member-up" => "member-join",
            "member-dead" => "member-failed",
            "member-left" => "member-leave",
            "member-updated" => "member-update",
            "member-forgotten" => "member-reap",
            _ => name,
        };
        let short = [name, serf].map(|name| name.trim_start_matches("member-"));
        PossibleValue::new(name).alias(serf).aliases(short)
    })
}

/// Parses a kind or one of its aliases into the name that the API uses.
pub(super) fn kind_parser(more: &'static [&str]) -> impl TypedValueParser<Value = String> {
    PossibleValuesParser::new(kinds(more)).map(move |text| {
        let kind = kinds(more).find(|kind| kind.matches(&text, true));
        kind.map_or(text, |kind| kind.get_name().into())
    })
}

/// One page of the event log. Its events stay JSON, so that JSON output keeps what only a newer agent knows.
pub(crate) type Page = Events<Value>;

/// Prints events until interrupted, reconnecting if the agent restarts.
pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    // A watch runs for long, so its client reads the credentials again after a failure, and keeps retrying while the
    // agent is busy. It prefers the admin token, which a local agent gives to root and to its own user.
    let client = arguments
        .target
        .as_admin()
        .rereading_client()?
        .with_patience(Patience::Unlimited);
    let mut after = match arguments.after {
        Some(after) => after,
        // A read with a limit of 0 returns only the ID of the newest event.
        None => read(&client, &[], 0, 0, Duration::ZERO)?.head,
    };

    let kinds = arguments.kind.iter().map(|kind| ("kind", kind.clone()));
    let name = arguments.name.clone().map(|name| ("name", name));
    let filter: Vec<_> = kinds.chain(name).collect();

    let mut reconnect = Reconnect::default();
    let mut names = FullNames::default();
    // `reconnect` retries a lost connection only after one read has succeeded. The first read therefore does not wait,
    // or a restart of the agent during that wait would end the command.
    let mut wait = Duration::ZERO;
    loop {
        if let Some(page) = reconnect.take(read(&client, &filter, after, PAGE, wait))? {
            let expand = |entry: Entry| entry.with_full_names(&mut names, &client);
            print(&format_page(&page, arguments.format, expand)?)?;
            after = page.next;
            wait = READ_WAIT;
        }
    }
}

/// Fetches events after the cursor `after`, waiting up to `wait` for the first.
///
/// # Errors
/// The agent is unreachable or returned an error.
pub(crate) fn read(
    client: &Client,
    filter: &[(&str, String)],
    after: u64,
    limit: u64,
    wait: Duration,
) -> Result<Page, Failure> {
    let query = [
        ("after", after.to_string()),
        ("limit", limit.to_string()),
        ("wait", format!("{}ms", wait.as_millis())),
    ];
    client.get_blocking("/v1/events", &[filter, &query].concat(), wait)
}

fn format_page(
    page: &Page,
    format: Format,
    mut expand_names: impl FnMut(Entry) -> Entry,
) -> Result<String, Failure> {
    let mut text = String::new();
    if let Some(reason) = &page.reset {
        text.push_str(&reset_line(reason, page.next, format));
    }
    for event in &page.events {
        match format {
            Format::Json => text.push_str(&event.to_string()),
            Format::Text => text.push_str(&line(&expand_names(Entry::read(event)?))),
        }
        text.push('\n');
    }
    Ok(text)
}

/// Reports that the agent could not continue from the cursor, because it has expired or is from another node.
fn reset_line(reason: &str, next: u64, format: Format) -> String {
    let reason = escape(reason);
    match format {
        Format::Json => format!(
            "{}\n",
            json!({"kind": "reset", "reason": reason, "next": next})
        ),
        Format::Text => format!(
            "-- reset ({reason}): some events were missed; see `rumord members` for the current \
             state\n"
        ),
    }
}

/// `2026-11-30T15:20:04.512Z 17 member-dead n3 127.0.0.1:7493 suspect -> dead phi=9.8 rule=own`
fn line(entry: &Entry) -> String {
    let member = entry.member.as_ref().map(|name| format!(" {name}"));
    let head = format!(
        "{} {} {:<16}{}",
        entry.time,
        entry.id,
        entry.kind,
        member.unwrap_or_default()
    );
    escape(&head) + &entry.details()
}

#[cfg(test)]
mod tests {
    use std::convert::identity;

    use super::*;

    fn line(event: &Value) -> Result<String, Failure> {
        Entry::read(event).map(|entry| super::line(&entry))
    }

    fn page() -> Page {
        let page = json!({
            "events": [
                {"id": 17, "time": "2026-11-30T15:20:04.512Z", "kind": "member-dead",
                 "member": "n3", "address": "127.0.0.1:7493", "generation": 1, "incarnation": 0,
                 "from": "suspect", "to": "dead",
                 "evidence": {"phi": 9.8, "rule": "own", "witnesses": 0, "silence_ms": 0}},
                {"id": 18, "time": "2026-11-30T15:20:05.000Z", "kind": "member-up",
                 "member": "n\u{1b}4", "generation": 1, "incarnation": 0, "to": "alive"},
            ],
            "next": 18, "head": 18, "reset": "gap",
        });
        serde_json::from_value(page).expect("a page")
    }

    #[test]
    fn each_event_is_one_escaped_line() {
        let text = format_page(&page(), Format::Text, identity).expect("events");
        let lines: Vec<&str> = text.lines().collect();
        assert!(lines[0].starts_with("-- reset (gap)"), "{text}");
        assert_eq!(
            lines[1],
            "2026-11-30T15:20:04.512Z 17 member-dead      n3 127.0.0.1:7493 suspect -> dead \
             phi=9.8 rule=own"
        );
        assert_eq!(
            lines[2],
            "2026-11-30T15:20:05.000Z 18 member-up        n\\u{1b}4 new -> alive"
        );
        assert!(line(&json!({"id": 1})).is_err());
    }

    #[test]
    fn a_gap_names_its_origin_and_range() {
        let gap = json!({
            "id": 18, "time": "T", "kind": "gap", "origin": "n1", "origin_generation": 7,
            "first_sequence": 3, "last_sequence": 9,
        });
        let expected = "T 18 gap              lost #3 to #9 from n1 (generation 7)";
        assert_eq!(line(&gap).expect("an event"), expected);
    }

    #[test]
    fn json_is_one_object_for_each_line() {
        let text = format_page(&page(), Format::Json, identity).expect("events");
        let lines: Vec<Value> = text
            .lines()
            .map(|line| serde_json::from_str(line).expect("JSON"))
            .collect();
        assert_eq!(
            lines[0],
            json!({"kind": "reset", "reason": "gap", "next": 18})
        );
        assert_eq!((lines[1]["id"].as_u64(), lines.len()), (Some(17), 3));
    }

    #[test]
    fn user_events_show_their_payload() {
        let event = |more: Value| {
            let mut event = json!({
                "id": 18, "time": "T", "kind": "user", "uid": "n1/7/4", "name": "deploy",
                "origin": "n1", "origin_generation": 7, "sequence": 4, "delivery": "at-least-once", "sent": "T",
            });
            let fields = more.as_object().expect("fields").clone();
            event.as_object_mut().expect("fields").extend(fields);
            line(&event).expect("an event")
        };
        let head = "T 18 user             deploy from n1 #4 at-least-once";
        assert_eq!(event(json!({"payload": ""})), head);
        assert_eq!(
            event(json!({"payload": "v\n1"})),
            format!("{head}: v\\u{{a}}1")
        );
        let long = event(json!({"payload": "x".repeat(100)}));
        assert_eq!(long, format!("{head}: {}...", "x".repeat(80)));
        assert_eq!(
            event(json!({"payload_base64": "AJ+Slg=="})),
            format!("{head}: 4 bytes")
        );
        let loser = json!({"id": 17, "origin": "n2", "origin_generation": 7, "sequence": 1});
        let overruled = event(json!({"payload": "a", "overruled": loser}));
        assert_eq!(overruled, format!("{head} overrules event 17: a"));
    }

    #[test]
    fn a_rejected_event_names_its_winner() {
        let event = json!({
            "id": 18, "time": "T", "kind": "conflict", "origin": "n2", "origin_generation": 7,
            "first_sequence": 4, "last_sequence": 4,
            "rejected": {"name": "deploy", "delivery": "at-least-once", "winner_id": 17},
        });
        let expected = "T 18 conflict         deploy from n2 #4 lost its key to event 17";
        assert_eq!(line(&event).expect("an event"), expected);
    }

    #[test]
    fn unknown_kinds_and_fields_are_tolerated() {
        let mut event =
            json!({"id": 18, "time": "T", "kind": "new-kind", "member": "n1", "new_field": [1]});
        assert_eq!(line(&event).expect("an event"), "T 18 new-kind         n1");

        event["generation"] = 1.into();
        event["incarnation"] = 0.into();
        event["to"] = "new-status".into();
        assert_eq!(
            line(&event).expect("an event"),
            "T 18 new-kind         n1 new -> new-status"
        );
    }
}
