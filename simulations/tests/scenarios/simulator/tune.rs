//! The recommendations of `tune`.

use std::path::{Path, PathBuf};
use std::process::Command;

use fixtures::Run;
use serde_json::json;

use super::workspace::{Workspace, assert_contains};

const QUICK: &str = "tune --failures 6 --member-hours 1";

fn settings(text: &str) -> toml::Table {
    text.parse()
        .unwrap_or_else(|error| panic!("{error}: {text}"))
}

/// The agent that `cargo test --all-features` or `cargo build` left in the target directory.
fn agent() -> PathBuf {
    let target = Path::new(env!("CARGO_BIN_EXE_rumord-sim"))
        .ancestors()
        .nth(2)
        .expect("the target directory");
    let paths = ["debug", "release"].map(|profile| target.join(profile).join("rumord"));
    let found = paths.into_iter().find(|path| path.is_file());
    found.expect("rumord is not built; run `cargo build --all-features`")
}

#[test]
#[ignore = "needs the agent's binary"]
fn the_output_passes_the_config_check_of_the_agent() {
    let agent = agent();
    let space = Workspace::new("tune-check");
    let member = |index: usize| {
        json!({
            "name": format!("web-{index}"),
            "status": "alive",
            "local": index == 0,
            "tags": {"zone": if index < 4 { "a\nbind = 1" } else { "b" }},
            "rtt_ms": if index < 4 { 1 } else { 160 },
        })
    };
    let members: Vec<_> = (0..8).map(member).collect();
    space.write("members.json", &json!({"members": members}).to_string());
    space.write(
        "agent.toml",
        "pause_tolerance = '2500ms'\n\"odd\\rkey\" = 1",
    );
    for options in [
        "--nodes 8",
        "--nodes 8 --latency 400ms --suspicions-max 100 --detect-within 2m",
        "--nodes 4,8 --loss 0,10% --config agent.toml --set push_delay=1ms",
        "--from members.json",
    ] {
        let text = space.run(&format!("{QUICK} {options} --out ."));
        assert_eq!(settings(&text).len(), 5, "{text}");
        assert_eq!(text, space.read("tune.toml"));
        let output = Command::new(&agent)
            .args(["config", "check", "tune.toml"])
            .env("RUMORD_INSECURE", "on")
            .current_dir(&*space.0)
            .run();
        assert!(output.status.success(), "{text}\n{output:?}");
        assert_eq!(String::from_utf8_lossy(&output.stderr), "", "{text}");
    }
}

#[test]
fn the_recommendation_follows_the_network_and_the_limits() {
    let space = Workspace::new("tune-choice");
    let run = |options: &str| space.run(&format!("tune --nodes 10 --member-hours 2 {options}"));
    let lan = run("");
    assert_contains(&lan.replace("\n# ", " "), "Keep your settings.");
    assert_eq!(settings(&lan)["probe_period"].as_str(), Some("1s"));
    let frugal = settings(&run("--bytes-max 200"));
    assert_eq!(frugal["probe_period"].as_str(), Some("2s"));
    let distant = run("--latency 160ms");
    assert_eq!(
        settings(&distant)["ack_timeout"].as_str(),
        Some("200ms"),
        "{distant}"
    );
}

#[test]
fn the_given_profile_and_other_settings_stay() {
    let space = Workspace::new("tune-profile");
    let run = |options: &str| space.run(&format!("{QUICK} --nodes 8 {options} --out ."));
    let text = run("--profile wan --set relays=5");
    assert_eq!(settings(&text)["profile"].as_str(), Some("wan"));
    assert_contains(&text, "also keep the other settings");
    assert!(!text.contains("also try"), "{text}");
    for record in space.records("tune.jsonl") {
        assert_eq!(record["profile"], "wan", "{record}");
    }
    let text = run("--latency 40ms");
    assert_eq!(settings(&text)["profile"].as_str(), Some("lan"));
    assert_contains(&text, "also try --profile wan");
}

#[test]
fn no_candidate_shortens_the_given_pause_tolerance() {
    let space = Workspace::new("tune-candidates");
    space.run(&format!("{QUICK} --nodes 8 --pause-tolerance 20s --out ."));
    let records = space.records("tune.jsonl");
    assert_eq!(records.len(), 6);
    for record in records {
        let score = |key: &str| record["score"][key].as_f64().unwrap();
        assert!(score("known_mean_seconds") > 20.0, "{record}");
    }
}

#[test]
fn nothing_is_recommended_beyond_the_limits() {
    let space = Workspace::new("tune-none");
    let text = space.exits(1, &format!("{QUICK} --nodes 8 --detect-within 3s --out ."));
    assert_contains(&text, "# No candidate is within the limits");
    assert_eq!(text.matches("too slow").count(), 6, "{text}");
    assert!(settings(&space.read("tune.toml")).is_empty());
    for (options, remedy) in [
        ("--nodes 1", "give --nodes 2 or more"),
        ("--detect-within soon", "such as 10s"),
        ("--bytes-max nan", "0 or more"),
    ] {
        assert_contains(&space.exits(2, &format!("tune {options}")), remedy);
    }
}
