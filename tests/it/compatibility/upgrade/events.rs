//! Event traffic. Every agent must log each accepted event once, in its origin's order.

use std::sync::Mutex;

use serde_json::json;
use support::event_log::user_events;
use support::poll;

use super::{Hosts, NAMES};

#[derive(Default)]
pub(super) struct Events {
    /// The payloads that each host has accepted, in order.
    accepted: [Mutex<Vec<String>>; 3],
}

impl Events {
    /// Publishes one event at every running agent. Every fifth is too large for a datagram.
    pub(super) fn publish(&self, hosts: &Hosts, round: usize) {
        let padding = if round.is_multiple_of(5) { 2000 } else { 0 };
        let payload = format!("{round}{}", " ".repeat(padding));
        let request = json!({"name": "tick", "payload": payload}).to_string();

        hosts.for_each(|host, agent| {
            let mut accepted = self.accepted[host].lock().unwrap();
            let response = agent.post("/v1/events", &request).unwrap();
            assert_eq!(response.status, 201, "{}", response.body);
            accepted.push(payload.clone());
        });
    }

    pub(super) fn assert_delivered(&self, hosts: &Hosts) {
        for (origin, accepted) in NAMES.iter().zip(&self.accepted) {
            // This pauses the publisher.
            let accepted = accepted.lock().unwrap();

            hosts.for_each(|host, agent| {
                let what = format!("the events of {origin} at {}", NAMES[host]);
                let logged = poll(&what, || {
                    let mut events = user_events(agent);
                    events.retain(|event| event["origin"] == *origin);
                    (events.len() >= accepted.len()).then_some(events)
                });
                let payloads = Vec::from_iter(logged.iter().map(|event| event["payload"].clone()));
                assert_eq!(payloads, *accepted, "{what}");
            });
        }
    }
}
