//! The transient state in `services.json`, and the records in `services.reserve`.
//!
//! `n24` crashed with changes that only the reserve had. `n26` saved its whole state there, on a full disk.

use std::fs;

use serde_json::{Value, json};
use support::release::Release;
use support::{Agent, Dir, member, tools};

use super::{assert_contains, clock_after, copy, get_json, recorded, start_as};

fn start_n24(dir: &Dir, wrapper: &[&str]) -> Agent {
    start_as(
        "n24",
        dir,
        wrapper,
        &["--config", &dir.path("copy/n24.toml")],
    )
}

/// Whether each instance is drained, by ID.
fn drains(agent: &Agent) -> Value {
    let catalog = get_json(agent, "/v1/services");
    let instances = catalog["instances"].as_array().unwrap().iter();
    Value::from_iter(instances.map(|it| (it["id"].as_str().unwrap(), it["drained"] == true)))
}

#[test]
fn a_reboot_keeps_the_persistent_changes_in_the_reserve() {
    for release in Release::V0_10.and_later() {
        let dir = copy(release);
        // A new configured value ends the change that overrode the former one.
        let settings = fs::read_to_string(release.fixture("n24.toml")).unwrap();
        dir.write(
            "copy/n24.toml",
            &settings.replace("canary=yes", "canary=new"),
        );

        let agent = start_n24(&dir, &[]);
        assert_eq!(drains(&agent), json!({"db": true, "logged": false}));
        assert_eq!(
            get_json(&agent, "/v1/self/tags"),
            json!({"zone": "logged", "rack": "7", "canary": "new", "load": "1"})
        );
        assert!(get_json(&agent, "/v1/self")["maintenance"].is_null());
    }
}

#[test]
#[ignore = "needs faketime and namespaces"]
fn the_same_boot_keeps_the_transient_state_too() {
    for release in Release::V0_10.and_later() {
        let dir = copy(release);
        let script = r#"mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@""#;
        let boot = [
            "unshare",
            "-rm",
            "sh",
            "-c",
            script,
            &release.fixture("boot_id"),
        ];
        let clock = clock_after(&recorded(release, "n24-recorded-at"));
        let agent = start_n24(&dir, &[&boot[..], &tools::with_fake_clock(&clock)].concat());

        for (path, file) in [
            ("/v1/agent/services", "n24-registrations.json"),
            ("/v1/self/checks", "n24-checks.json"),
        ] {
            assert_contains(&get_json(&agent, path), &recorded(release, file), path);
        }
        assert_eq!(
            get_json(&agent, "/v1/self/tags"),
            recorded(release, "n24-tags.json")
        );
        agent.wait_for("the maintenance window", |table| {
            member(table, "n24")["maintenance"]["reason"] == "logged"
        });
    }
}

#[test]
fn a_drain_on_a_full_disk_is_kept() {
    for release in Release::V0_10.and_later() {
        let dir = copy(release);
        let agent = start_as("n26", &dir, &[], &[]);
        assert_eq!(drains(&agent), json!({"db": true}));
    }
}
