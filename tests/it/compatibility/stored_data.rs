//! Opens a data directory that the released agent left behind after a crash.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::UNIX_EPOCH;

use serde_json::Value;

use super::get_json;
use crate::agent::{Agent, Starting, member};
use crate::support::Dir;
use crate::tools;

fn fixture(file: &str) -> String {
    tools::repository(&format!("tests/fixtures/5803108/{file}"))
}

/// A response that the released agent gave before it was killed.
fn recorded(file: &str) -> Value {
    let text = fs::read_to_string(fixture(file)).expect("the fixture exists");
    serde_json::from_str(&text).expect("the fixture is JSON")
}

/// Starts the current agent on a copy of the fixture.
fn start(dir: &Dir, wrapper: &[&str]) -> Agent {
    // Git does not keep file modes.
    let chmod = |file, mode| {
        fs::set_permissions(dir.data(file), fs::Permissions::from_mode(mode)).expect("chmod");
    };
    fs::create_dir(dir.data("data")).expect("the directory is new");
    chmod("data", 0o700);
    for file in [
        "gossip.key",
        "data/keyring.json",
        "data/rumord.db",
        "data/rumord.db-wal",
    ] {
        fs::copy(fixture(file), dir.data(file)).expect("the fixture exists");
        chmod(file, 0o600);
    }
    let flags = [
        ["--data-dir", &dir.data("data")],
        ["--key-file", &dir.data("gossip.key")],
        ["--config", &fixture("rumord.toml")],
        ["--log-level", "error"],
    ];
    Starting::spawn_by(wrapper, "n1", flags.as_flattened()).ready()
}

/// Asserts that `now` has every field and list item of `before`. It may have more.
fn assert_contains(now: &Value, before: &Value, path: &str) {
    match before {
        Value::Object(fields) => {
            for (name, value) in fields {
                assert_contains(&now[name], value, &format!("{path}.{name}"));
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                assert_contains(&now[index], item, &format!("{path}[{index}]"));
            }
        }
        _ => assert_eq!(now, before, "{path}"),
    }
}

#[test]
fn identity_and_keyring_are_kept() {
    let dir = Dir::new();
    let agent = start(&dir, &[]);
    let (now, before) = (get_json(&agent, "/v1/self"), recorded("self.json"));
    assert_eq!(now["node_id"], before["node_id"]);
    assert!(now["generation"].as_u64() > before["generation"].as_u64());
    assert_contains(&now["sealing"], &before["sealing"], "sealing");
    let ids = |keyring: Value| -> Vec<Value> {
        let keys = keyring["keys"].as_array().expect("a list of keys");
        keys.iter().map(|key| key["id"].clone()).collect()
    };
    assert_eq!(
        ids(get_json(&agent, "/v1/keys")),
        ids(recorded("keys.json"))
    );
}

/// These records expire, so the agent's clock is set to a minute after the recording.
#[test]
fn events_deliveries_idempotency_keys_and_peers_are_kept() {
    if !tools::has("faketime", "faketime") {
        return;
    }
    let recorded_at = recorded("recorded-at").as_i64().expect("Unix seconds");
    let now = UNIX_EPOCH.elapsed().expect("after 1970").as_secs();
    let offset = format!("FAKETIME={:+}", recorded_at + 60 - now.cast_signed());
    let dir = Dir::new();
    let agent = start(&dir, &tools::with_fake_clock(&offset));

    let log = get_json(&agent, "/v1/events?after=0");
    assert_contains(&log["events"], &recorded("events.json")["events"], "events");
    assert_contains(
        &get_json(&agent, "/v1/outbox"),
        &recorded("outbox.json"),
        "outbox",
    );
    let table = get_json(&agent, "/v1/members");
    assert_eq!(member(&table, "n2")["address"], "127.0.9.2:7480");

    let request = r#"{"name":"charge","payload":"250"}"#;
    let replay = agent
        .post_once("/v1/events", request, "order-1")
        .expect("a response");
    assert_eq!(replay.status, 200, "{}", replay.body);
    let replay: Value = serde_json::from_str(&replay.body).expect("JSON");
    assert_eq!(replay, recorded("published.json"));
}
