//! Reads an agent's event log over HTTP.

use serde_json::Value;

use crate::agent::{Agent, poll};

/// The events after `after`.
pub fn events(agent: &Agent, after: u64) -> Vec<Value> {
    let path = format!("/v1/events?limit=1000&after={after}");
    let body = agent.get(&path).expect("it serves").body;
    let page: Value = serde_json::from_str(&body).expect("JSON");
    page["events"].as_array().expect("a list").clone()
}

/// The kinds of the events after `after` about `name`.
pub fn kinds(agent: &Agent, after: u64, name: &str) -> Vec<String> {
    kinds_of(agent, after, |event| event["member"] == name)
}

fn kinds_of(agent: &Agent, after: u64, wanted: impl Fn(&Value) -> bool) -> Vec<String> {
    let kind = |event: &Value| event["kind"].as_str().expect("a kind").to_owned();
    let all = events(agent, after);
    all.iter().filter(|event| wanted(event)).map(kind).collect()
}

/// Waits until the events after `after` about `name` are of these kinds, but for suspicions and
/// what lifts them: on a busy machine anybody may be slow to answer at any time.
pub fn await_kinds(agent: &Agent, after: u64, name: &str, expected: &[&str]) {
    let passing = |event: &Value| {
        let lifted = event["kind"] == "member-updated" && event["from"] == "suspect";
        event["kind"] == "member-suspect" || lifted
    };
    let wanted = |event: &Value| event["member"] == name && !passing(event);
    poll(&format!("{expected:?} of {name}"), || {
        (kinds_of(agent, after, wanted) == expected).then_some(())
    });
}

/// The last id given out.
pub fn head(agent: &Agent) -> u64 {
    let body = agent.get("/v1/events?limit=0").expect("it serves").body;
    let page: Value = serde_json::from_str(&body).expect("JSON");
    page["head"].as_u64().expect("a number")
}

/// The events of clients in the whole log.
pub fn user_events(agent: &Agent) -> Vec<Value> {
    let (mut all, mut after) = (Vec::new(), 0);
    loop {
        let path = format!("/v1/events?limit=1000&kind=user&after={after}");
        let body = agent.get(&path).expect("it serves").body;
        let page: Value = serde_json::from_str(&body).expect("JSON");
        let events = page["events"].as_array().expect("a list").clone();
        if events.is_empty() {
            return all;
        }
        all.extend(events);
        after = page["next"].as_u64().expect("a number");
    }
}
