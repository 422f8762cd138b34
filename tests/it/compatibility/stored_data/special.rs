//! The data that only 0.2.0 could write. `tests/fixtures/record-0.2` has recorded it.

use std::fs;

use miniz_oxide::inflate::decompress_to_vec;
use serde_json::json;
use support::event_log::user_events;
use support::release::Release;
use support::{Agent, Dir, Starting, poll, tools};

use super::{clock_after, copy, get_json, recorded};

const GZIP_HEADER_BYTES: usize = 10;

fn data_dir(dir: &Dir, name: &str) -> String {
    dir.path(&format!("copy/special/data-{name}"))
}

/// Starts `name` shortly after the recording, under the command `wrapper`.
fn start(dir: &Dir, wrapper: &[&str], name: &str, flags: &[&str]) -> Agent {
    let clock = clock_after(&recorded(Release::V0_2, "special/recorded-at"));
    let wrapper = [wrapper, &tools::with_fake_clock(&clock)].concat();
    let data = data_dir(dir, name);
    Starting::spawn_by(&wrapper, name, &[&["--data-dir", &data], flags].concat()).ready()
}

/// `n33` has no starting point for the origin of the event that `n31` holds.
#[test]
#[ignore = "needs faketime"]
fn no_event_is_replayed_whose_origin_left_before_a_member_joined() {
    let dir = copy(Release::V0_2);
    let holder = start(&dir, &[], "n31", &[]);
    assert_eq!(user_events(&holder).len(), 1);

    let log = dir.path("log");
    let logged = format!(r#"exec "$@" 2> >(tee {log} >&2)"#);
    let flags = ["--log-level", "info", "--join", &holder.gossip];
    let late = start(&dir, &["bash", "-c", &logged, "-"], "n33", &flags);
    poll("the skip", || {
        fs::read_to_string(&log).ok()?.find("skipping events")
    });
    assert_eq!(user_events(&late).len(), 0);
}

#[test]
fn saved_checks_that_exceed_the_limits_are_kept() {
    let dir = copy(Release::V0_2);
    let data = data_dir(&dir, "n34");
    let compressed = fs::read(format!("{data}/services.json.gz")).unwrap();
    let saved = decompress_to_vec(&compressed[GZIP_HEADER_BYTES..]).unwrap();
    fs::write(format!("{data}/services.json"), saved).unwrap();

    let agent = Agent::start("n34", &["--data-dir", &data]);
    assert_eq!(agent.json("/v1/self/checks").as_array().unwrap().len(), 10);

    // They can be replaced, but leave no room for more.
    let small = json!({"port": 1, "checks": [{"ttl": "1h"}]}).to_string();
    for (id, status) in [("s10", 413), ("s0", 200)] {
        let answer = agent.put(&format!("/v1/self/services/{id}?persist"), &small);
        assert_eq!(answer.unwrap().status, status, "{id}");
    }
}

/// 0.9.0 wrote the directory and announced a restart. Then 0.2.0 ran on it, and left `restart.json` in place.
#[test]
#[ignore = "needs faketime"]
fn a_rolled_back_directory_keeps_the_data_of_both_releases() {
    let dir = copy(Release::V0_2);
    let agent = start(&dir, &[], "n35", &[]);

    let events = user_events(&agent);
    let payloads = Vec::from_iter(events.iter().map(|event| &event["payload"]));
    assert_eq!(payloads, ["before", "rolled back"]);

    // The run of 0.2.0 has ended the transient registration.
    let services = get_json(&agent, "/v1/agent/services");
    let ids = Vec::from_iter(services.as_object().unwrap().keys());
    assert_eq!(ids, ["db", "docs"]);
    assert_eq!(services["docs"]["Address"], "http://localhost");
}
