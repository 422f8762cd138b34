//! Follows a node's event log across restarts.

use std::collections::BTreeMap;
use std::time::SystemTime;

use serde_json::Value;

use super::api;

/// Entries per request.
const PAGE: usize = 1000;

/// A `member-dead` entry.
pub struct Death {
    pub member: String,
    pub time: SystemTime,
    /// The whole entry, which names the rule and the evidence.
    pub entry: Value,
}

/// A summary of the entries read so far.
#[derive(Default)]
pub struct Tail {
    cursor: u64,
    /// Occurrences of each user event. Reset when a node without a data directory restarts.
    pub events: BTreeMap<String, u32>,
    /// Total duplicate user events.
    pub doubled: u64,
    pub deaths: Vec<Death>,
    /// Key conflicts, gaps and events out of order. Every sender has a data directory and nothing
    /// expires during a run, so none of these is ever expected.
    pub violations: Vec<String>,
    /// The generation and sequence number of the last event from each origin.
    positions: BTreeMap<String, (Option<u64>, Option<u64>)>,
}

impl Tail {
    /// Reads new entries and returns whether the node responded. Call inside its namespace.
    pub fn read(&mut self) -> bool {
        loop {
            let path = format!("/v1/events?limit={PAGE}&after={}", self.cursor);
            let Some(page) = api::client().json(&path) else {
                return false;
            };
            let Some(events) = page["events"].as_array() else {
                return false;
            };
            events.iter().for_each(|event| self.take(event));
            self.cursor = page["next"].as_u64().unwrap_or(self.cursor);
            if events.len() < PAGE {
                return true;
            }
        }
    }

    /// Resets the delivered events, for a node that restarts without data.
    pub fn reset(&mut self) {
        self.events.clear();
        self.positions.clear();
    }

    fn take(&mut self, event: &Value) {
        let text = |key: &str| event[key].as_str().unwrap_or_default().to_owned();
        match event["kind"].as_str() {
            Some("user") => {
                let times = self.events.entry(text("payload")).or_default();
                *times += 1;
                self.doubled += u64::from(*times > 1);
                let position = (
                    event["origin_generation"].as_u64(),
                    event["sequence"].as_u64(),
                );
                if self.positions.insert(text("origin"), position) >= Some(position) {
                    self.violations.push(format!("out of order: {event}"));
                }
            }
            Some("member-dead") => {
                let time = humantime::parse_rfc3339(&text("time"));
                self.deaths.push(Death {
                    member: text("member"),
                    time: time.expect("`time` is in RFC 3339 format"),
                    entry: event.clone(),
                });
            }
            Some("conflict" | "gap") => self.violations.push(event.to_string()),
            _ => {}
        }
    }
}
