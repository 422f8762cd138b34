//! Events, shortened to one line of the terminal.

use crate::api::EventFields;
use crate::cli::display::names::abbreviate;
use crate::cli::events::entry::Entry;
use crate::cli::output::escape;

/// An entry of the events panel. Unlike `rumord watch`, it has no date, ID or address.
#[derive(Debug)]
pub(super) enum Event {
    Logged {
        /// The time of day in UTC, and the event's kind, padded so that the names line up.
        head: String,
        /// The member and the instance, if the event has them.
        names: Vec<String>,
        details: String,
    },
    /// The log has a gap here.
    Missed,
    /// The agent has refused to show its events, for this reason.
    Refused(String),
}

impl Event {
    /// Returns `None` for an entry that would repeat another, or whose time is malformed.
    pub(super) fn new(entry: &Entry) -> Option<Self> {
        if repeats_health(entry) {
            return None;
        }
        let (_, time) = entry.time.split_once('T')?;
        let time = time.get(.."00:00:00".len())?;
        Some(Event::Logged {
            head: escape(&format!("{time} {:<16}", entry.kind)),
            names: entry.subjects(),
            details: entry.summary(),
        })
    }

    fn names(&self) -> &[String] {
        match self {
            Event::Logged { names, .. } => names,
            Event::Missed | Event::Refused(_) => &[],
        }
    }
}

/// Whether `entry` says only that the health of a member's instances has changed. A `service-health` event already
/// describes that.
fn repeats_health(entry: &Entry) -> bool {
    let Some(EventFields::Member(event)) = &entry.fields else {
        return false;
    };
    // `from` and `to` are the member's status. `keys` names what else has changed, such as `health:web`.
    event.from.as_ref() == Some(&event.to)
        && !event.keys.is_empty()
        && event.keys.iter().all(|key| key.starts_with("health:"))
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
        Event::Refused(reason) => format!("-- {reason} --"),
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_health_change_takes_one_line_and_other_updates_name_their_keys() {
        let time = "2026-01-01T10:00:00.000Z";
        let update = |from, key| {
            json!({
                "time": time, "kind": "member-updated", "member": "n1", "generation": 1, "incarnation": 0,
                "from": from, "to": "alive", "keys": [key],
            })
        };
        let drain = json!({
            "time": time, "kind": "service-health", "member": "n1", "service": "web", "instance": "web",
            "previous": "passing", "health": "critical", "reason": "_service_maintenance:web: deploy",
            "drain_note": "deploy",
        });
        let events = [
            update("alive", "health:web"),
            drain,
            update("alive", "tag:a"),
            update("suspect", "health:web"),
        ];
        let events = Vec::from_iter(
            events
                .iter()
                .filter_map(|event| Event::new(&Entry::read(event).unwrap())),
        );
        assert_eq!(
            lines(events.iter(), 100),
            [
                "10:00:00 service-health   n1 web passing -> drained: deploy",
                "10:00:00 member-updated   n1 alive tag:a",
                "10:00:00 member-updated   n1 suspect -> alive health:web",
            ]
        );
    }
}
