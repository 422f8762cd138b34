//! Reads an agent's event log over HTTP.

use std::time::{Duration, Instant};

use serde_json::Value;

use crate::{Agent, poll};

/// How long the agent waits for its store. An earlier 503 has another cause.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);

/// Reads a page. Like a client, it retries when a busy store has not answered in time.
#[track_caller]
pub fn page(agent: &Agent, query: &str) -> Value {
    let path = format!("/v1/events?{query}");
    let answer = poll(&path, || {
        let asked = Instant::now();
        let answer = agent.get(&path).expect(&path);
        let has_timed_out = answer.status == 503 && asked.elapsed() >= STORE_TIMEOUT;
        (!has_timed_out).then_some(answer)
    });
    assert_eq!(answer.status, 200, "{answer:?}");
    answer.json()
}

/// The events after `after`.
pub fn events(agent: &Agent, after: u64) -> Vec<Value> {
    let page = page(agent, &format!("limit=1000&after={after}"));
    page["events"]
        .as_array()
        .expect("`events` is a list")
        .clone()
}

/// The kinds of the events after `after` about `name`.
pub fn kinds(agent: &Agent, after: u64, name: &str) -> Vec<String> {
    kinds_of(agent, after, |event| event["member"] == name)
}

fn kinds_of(agent: &Agent, after: u64, wanted: impl Fn(&Value) -> bool) -> Vec<String> {
    let kind = |event: &Value| {
        event["kind"]
            .as_str()
            .expect("`kind` is a string")
            .to_owned()
    };
    let all = events(agent, after);
    all.iter().filter(|event| wanted(event)).map(kind).collect()
}

/// Waits until the events after `after` about `name` are of these kinds. Suspicions and their
/// refutations are ignored, because a busy machine can cause them at any time.
#[track_caller]
pub fn await_kinds(agent: &Agent, after: u64, name: &str, expected: &[&str]) {
    let is_transient = |event: &Value| {
        let refuted = event["kind"] == "member-updated" && event["from"] == "suspect";
        event["kind"] == "member-suspect" || refuted
    };
    let wanted = |event: &Value| event["member"] == name && !is_transient(event);
    poll(&format!("{expected:?} of {name}"), || {
        (kinds_of(agent, after, wanted) == expected).then_some(())
    });
}

/// The id of the latest entry.
pub fn head(agent: &Agent) -> u64 {
    let page = page(agent, "limit=0");
    page["head"].as_u64().expect("`head` is a number")
}

/// The user events in the whole log.
pub fn user_events(agent: &Agent) -> Vec<Value> {
    let (mut all, mut after) = (Vec::new(), 0);
    loop {
        let page = page(agent, &format!("limit=1000&kind=user&after={after}"));
        let events = page["events"]
            .as_array()
            .expect("`events` is a list")
            .clone();
        if events.is_empty() {
            return all;
        }
        all.extend(events);
        after = page["next"].as_u64().expect("`next` is a number");
    }
}
