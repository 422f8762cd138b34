//! Events, shortened to one line of the terminal.

use serde_json::Value;

use crate::cli::names::abbreviate;
use crate::cli::output::escape;
use crate::cli::watch;

/// An entry of the events panel. Unlike `rumord watch`, it has no date, ID or address.
#[derive(Debug)]
pub(super) enum Event {
    Logged {
        /// The time of day in UTC, and the kind.
        head: String,
        member: Option<String>,
        details: String,
    },
    /// The log has a gap here.
    Missed,
}

impl Event {
    pub(super) fn new(event: &Value) -> Option<Self> {
        let (_, time) = event["time"].as_str()?.split_once('T')?;
        let (time, kind) = (time.get(.."00:00:00".len())?, event["kind"].as_str()?);
        Some(Event::Logged {
            head: escape(&format!("{time} {kind:<16}")),
            member: event["member"].as_str().map(escape),
            details: watch::details(event),
        })
    }

    fn member(&self) -> Option<&str> {
        match self {
            Event::Logged { member, .. } => member.as_deref(),
            Event::Missed => None,
        }
    }
}

/// One line for each event. A member's name takes at most a quarter of `width`.
pub(super) fn lines<'a>(
    events: impl Iterator<Item = &'a Event> + Clone,
    width: usize,
) -> Vec<String> {
    let labels = abbreviate(events.clone().filter_map(Event::member), width / 4);
    let line = |event: &Event| match event {
        Event::Missed => "-- some events were missed --".into(),
        Event::Logged { head, details, .. } => match event.member() {
            Some(name) => {
                let name = labels.get(name).map_or(name, String::as_str);
                format!("{head} {name}{details}")
            }
            None => format!("{head}{details}"),
        },
    };
    events.map(line).collect()
}
