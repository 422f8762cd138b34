//! Opens the data directories that released agents left behind after a crash.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

use serde_json::Value;
use support::{Agent, Dir, Starting, member, poll, tools};

use super::{Release, get_json};

/// A response that the released agent gave before it was killed.
fn recorded(release: Release, file: &str) -> Value {
    let text = fs::read_to_string(release.fixture(file)).unwrap();
    serde_json::from_str(&text).unwrap()
}

/// Copies a file or directory for its owner only. Git does not keep file modes.
fn copy_private(from: &Path, to: &Path) {
    let mode = if from.is_dir() {
        fs::create_dir(to).unwrap();
        for entry in fs::read_dir(from).unwrap() {
            let name = entry.unwrap().file_name();
            copy_private(&from.join(&name), &to.join(&name));
        }
        0o700
    } else {
        fs::copy(from, to).unwrap();
        0o600
    };
    fs::set_permissions(to, fs::Permissions::from_mode(mode)).unwrap();
}

/// Starts the current agent as `n1` on a copy of the fixture.
fn start(release: Release, dir: &Dir, wrapper: &[&str], flags: &[&str]) -> Agent {
    copy_private(release.fixture("").as_ref(), dir.path("copy").as_ref());
    let common = [
        ["--data-dir", &dir.path("copy/data")],
        ["--key-file", &dir.path("copy/gossip.key")],
        ["--config", &dir.path("copy/rumord.toml")],
        ["--log-level", "error"],
    ];
    Starting::spawn_by(wrapper, "n1", &[common.as_flattened(), flags].concat()).ready()
}

/// Like [`start`], with the clock set to a minute after the recording, for records that expire.
/// Returns `None` if the test is to be skipped.
fn start_after_recording(release: Release, dir: &Dir) -> Option<Agent> {
    tools::find("faketime", "faketime")?;
    let recorded_at = recorded(release, "recorded-at").as_i64().unwrap();
    let now = UNIX_EPOCH.elapsed().unwrap().as_secs();
    let offset = format!("FAKETIME={:+}", recorded_at + 60 - now.cast_signed());
    Some(start(release, dir, &tools::with_fake_clock(&offset), &[]))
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
    for release in Release::ALL {
        let dir = Dir::new();
        let agent = start(release, &dir, &[], &[]);
        let (now, before) = (get_json(&agent, "/v1/self"), recorded(release, "self.json"));
        assert_eq!(now["node_id"], before["node_id"]);
        assert!(now["generation"].as_u64() > before["generation"].as_u64());
        assert_contains(&now["sealing"], &before["sealing"], "sealing");
        let ids = |keyring: Value| -> Vec<Value> {
            let keys = keyring["keys"].as_array().unwrap();
            keys.iter().map(|key| key["id"].clone()).collect()
        };
        assert_eq!(
            ids(get_json(&agent, "/v1/keys")),
            ids(recorded(release, "keys.json"))
        );
    }
}

#[test]
fn events_deliveries_idempotency_keys_and_peers_are_kept() {
    for release in Release::ALL {
        let dir = Dir::new();
        let Some(agent) = start_after_recording(release, &dir) else {
            return;
        };

        let log = get_json(&agent, "/v1/events?after=0");
        assert_contains(
            &log["events"],
            &recorded(release, "events.json")["events"],
            "events",
        );
        assert_contains(
            &get_json(&agent, "/v1/outbox"),
            &recorded(release, "outbox.json"),
            "outbox",
        );
        let table = get_json(&agent, "/v1/members");
        assert_eq!(member(&table, "n2")["address"], "127.0.9.2:7480");

        let request = r#"{"name":"charge","payload":"250"}"#;
        let replay = agent.post_once("/v1/events", request, "order-1").unwrap();
        assert_eq!(replay.status, 200, "{}", replay.body);
        let replay: Value = serde_json::from_str(&replay.body).unwrap();
        assert_eq!(replay, recorded(release, "published.json"));
    }
}

#[test]
fn registrations_checks_and_saved_tags_are_kept() {
    let (release, dir) = (Release::V0_2, Dir::new());
    let Some(agent) = start_after_recording(release, &dir) else {
        return;
    };
    let registrations = get_json(&agent, "/v1/agent/services");
    assert_contains(
        &registrations,
        &recorded(release, "registrations.json"),
        "registrations",
    );
    let mut checks = recorded(release, "checks.json");
    for (index, check) in checks.as_array_mut().unwrap().iter_mut().enumerate() {
        // These run again, and the wording of their errors may change.
        if check["kind"] == "tcp" || check["kind"] == "http" {
            check["output"] = poll("a result for the saved target", || {
                let output = get_json(&agent, "/v1/self/checks")[index]["output"].take();
                output.as_str()?.contains("127.0.9.1:1").then_some(output)
            });
        }
    }
    assert_contains(&get_json(&agent, "/v1/self/checks"), &checks, "checks");
    // The settings also have a tag whose removal was saved.
    assert_eq!(
        get_json(&agent, "/v1/self/tags"),
        recorded(release, "tags.json")
    );
}

/// Two of the three recorded voters form a majority only if both keep their ids and logs.
#[cfg(feature = "locks")]
#[test]
fn voters_and_a_held_lock_are_kept() {
    use serde_json::json;

    use support::locks::Api;

    let (release, dir) = (Release::V0_2, Dir::new());
    let first = start(release, &dir, &[], &["--voter"]);
    let (data, key) = (dir.path("copy/data-n2"), dir.path("copy/gossip.key"));
    let _second = Agent::start(
        "n2",
        &[
            "--voter",
            "--data-dir",
            &data,
            "--key-file",
            &key,
            "--join",
            &first.gossip,
        ],
    );
    let (api, path) = (Api::new(&first.http), "/v1/locks/backup");
    let held = recorded(release, "lock.json");
    assert_contains(&api.get(path), &held, "lock");

    let rival = json!({"holder": "another-holder-0002", "ttl": "5m"});
    assert_eq!(api.send("POST", path, &rival).0, 409);
    let renewal = json!({"holder": "recorded-holder-0001", "token": held["token"]});
    assert_eq!(api.send("PUT", path, &renewal).0, 200);
    let (_, next) = api.send("POST", "/v1/locks/other", &rival);
    assert!(next["token"].as_u64() > held["token"].as_u64(), "{next}");
}
