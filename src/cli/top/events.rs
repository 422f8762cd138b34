//! Events, shortened to one line of the terminal.

use serde_json::Value;

use crate::cli::names::abbreviate;
use crate::cli::output::escape;
use crate::cli::service::short_reason;
use crate::cli::watch;

/// An entry of the events panel. Unlike `rumord watch`, it has no date, ID or address.
#[derive(Debug)]
pub(super) enum Event {
    Logged {
        /// The time of day in UTC, and the kind.
        head: String,
        /// The member and the instance, if the event has them.
        names: Vec<String>,
        details: String,
    },
    /// The log has a gap here.
    Missed,
}

impl Event {
    pub(super) fn new(event: &Value) -> Option<Self> {
        let (_, time) = event["time"].as_str()?.split_once('T')?;
        let (time, kind) = (time.get(.."00:00:00".len())?, event["kind"].as_str()?);
        let text = |field: &str| event[field].as_str();
        let details = match ["instance", "previous", "health", "reason"].map(text) {
            [Some(id), Some(previous), Some(health), Some(reason)] => {
                let reason = short_reason(reason, id);
                escape(format!(" {previous} -> {health} {reason}").trim_end())
            }
            _ => watch::details(event),
        };
        let names = ["member", "instance"].into_iter().filter_map(text);
        Some(Event::Logged {
            head: escape(&format!("{time} {kind:<16}")),
            names: names.map(escape).collect(),
            details,
        })
    }

    fn names(&self) -> &[String] {
        match self {
            Event::Logged { names, .. } => names,
            Event::Missed => &[],
        }
    }
}

/// One line for each event. A name takes at most a fifth of `width`.
pub(super) fn lines<'a>(
    events: impl Iterator<Item = &'a Event> + Clone,
    width: usize,
) -> Vec<String> {
    let names = events.clone().flat_map(Event::names).map(String::as_str);
    let labels = abbreviate(names, width / 5);
    let line = |event: &Event| match event {
        Event::Missed => "-- some events were missed --".into(),
        Event::Logged {
            head,
            names,
            details,
        } => {
            let mut line = head.clone();
            for name in names {
                line.push(' ');
                line.push_str(labels.get(name.as_str()).unwrap_or(name));
            }
            line + details
        }
    };
    events.map(line).collect()
}
