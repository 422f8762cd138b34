//! The tables that index the log and the outbox. An agent trusts those that it finds.

use std::fs;

use serde_json::{Value, json};
use support::release::Release;
use support::{Agent, poll, tools};

use super::{assert_contains, copy, get_json, recorded, start_as};

/// The results of a search without the history's notes, which are not in the log.
fn log_entries(results: &Value) -> Value {
    let all = results["events"].as_array().unwrap().iter();
    Value::from_iter(all.filter(|entry| entry["id"].is_u64()).cloned())
}

/// The agent has these entries in memory, so the unit tests of the store check the spans' hashes.
#[test]
fn searches_find_the_same_entries() {
    for release in Release::V0_10.and_later() {
        let dir = copy(release);
        let agent = start_as("n24", &dir, &[], &[]);
        for search in recorded(release, "n24-searches.json").as_array().unwrap() {
            let path = search["path"].as_str().unwrap();
            let before = log_entries(search);
            assert!(before[0].is_object(), "{search}");
            assert_contains(&log_entries(&get_json(&agent, path)), &before, path);
        }
    }
}

/// The ID of each delivery in the outbox, and whether it has been attempted.
fn deliveries(outbox: &Value) -> Value {
    let calls = outbox["calls"].as_array().unwrap().iter();
    Value::from_iter(calls.map(|call| json!([call["id"], call["attempts"] != 0])))
}

fn await_deliveries(agent: &Agent, expected: &Value) {
    poll(&format!("the deliveries {expected}"), || {
        (deliveries(&get_json(agent, "/v1/outbox")) == *expected).then_some(())
    });
}

/// The deliveries are of `deploy v1`, `deploy v2` and `flush`.
#[test]
fn a_retry_still_holds_back_only_the_deliveries_of_its_topic() {
    for release in Release::V0_10.and_later() {
        let before = deliveries(&recorded(release, "n24-outbox.json"));
        assert_eq!(before, json!([[1, true], [2, false], [3, true]]));

        let dir = copy(release);
        let settings = fs::read_to_string(release.fixture("n24.toml")).unwrap();
        let settings = settings.replace(r#"["false"]"#, r#"["sh", "-c", "! grep -q v1"]"#);
        let file = dir.write("n24.toml", &settings);
        let agent = start_as("n24", &dir, &[], &["--config", &file]);

        await_deliveries(&agent, &json!([[1, true], [2, false]]));
        tools::clean(&agent.command_line("outbox discard 1"));
        await_deliveries(&agent, &json!([]));
    }
}
