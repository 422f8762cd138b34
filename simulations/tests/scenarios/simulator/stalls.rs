//! Recurring stalls in `detect`, `tune`, `report` and the swarm.

use rumord_sim::swarm::Script;
use serde_json::Value;

use super::workspace::{Workspace, assert_contains, figure};

/// These stalls exceed half the pause tolerance, so rumord suspects the member at any threshold.
const LONG: &str = "--stalls 4s..4500ms --stall-every 20s";

fn number(record: &Value, pointer: &str) -> f64 {
    let number = record.pointer(pointer).and_then(Value::as_f64);
    number.unwrap_or_else(|| panic!("no {pointer} in {record}"))
}

fn detect(space: &Workspace, options: &str) -> Value {
    space.run(&format!("detect --nodes 8 --out . {options}"));
    space.records("detect-cells.jsonl").remove(0)
}

#[test]
fn each_long_stall_after_the_warm_up_is_a_false_suspicion() {
    let space = Workspace::new("stalls-rate");
    let command = format!("detect --nodes 8 --runs 1 --warm-up 600 --healthy 600 {LONG}");

    // About 148 stalls and their gaps fit in an hour.
    let text = space.run(&format!("{command} --stalling 2"));
    let rate = figure(&text, "per stalling member and hour:");
    assert!((120.0..180.0).contains(&rate), "{text}");
    assert_contains(&text, "in 4800 member-seconds");

    let by_share = space.run(&format!("{command} --stalling 25%"));
    assert_eq!(by_share.replace("on 25% of", "on 2 of"), text);
}

#[test]
fn suspicions_of_steady_members_do_not_count_for_stalling_ones() {
    let space = Workspace::new("stalls-loss");
    let options = "--detector swim --loss 30% --runs 1 --healthy 600 --stalls 1ms --stalling 1";
    let cell = detect(&space, options);

    let stalling = number(&cell, "/stalling/false_suspicions");
    assert!(stalling > 0.0, "{cell}");
    assert!(
        3.0 * stalling < number(&cell, "/suspicions/mistakes"),
        "{cell}"
    );
}

#[test]
fn only_the_chosen_kind_of_member_fails() {
    let space = Workspace::new("stalls-victim");
    let stalling_share_of_uptime = |victim: &str| {
        let cell = detect(
            &space,
            &format!(
                "--runs 2 --together 2 --stalls 50ms --stalling 2 --warm-up 0 --victim {victim}"
            ),
        );
        number(&cell, "/stalling/member_seconds") / number(&cell, "/member_seconds")
    };

    // The victims are down for about 20 of 52 seconds.
    assert!(stalling_share_of_uptime("steady") > 0.27);
    assert!(stalling_share_of_uptime("stalling") < 0.18);
}

#[test]
fn a_host_that_fails_while_it_is_suspect_is_suspected_at_once() {
    let space = Workspace::new("stalls-suspect");
    let options =
        "--runs 1 --stalls 1m --stalling 1 --victim stalling --warm-up 0 --pause-tolerance 40s";
    let cell = detect(&space, options);
    assert_eq!(number(&cell, "/suspected_seconds/max"), 0.0);
}

#[test]
fn shards_keep_the_stalls_for_every_detector() {
    let space = Workspace::new("stalls-shards");
    let command = format!(
        "detect --nodes 6 --runs 2 --crashes 2 --warm-up 10 --detector rumord,lifeguard,foca --stalling 1 {LONG}"
    );
    for shard in 0..2 {
        space.run(&format!("sweep --shard {shard}/2 {command} --out parts"));
    }
    assert_eq!(space.run("merge parts"), space.run(&command));
}

#[test]
fn invalid_stalls_are_refused_with_a_remedy() {
    let space = Workspace::new("stalls-invalid");
    for (command, remedy) in [
        ("detect --stalls 100..400ms", "with a unit"),
        ("detect --stalls 2s..1s", "the shorter one first"),
        ("detect --stalls 1s --stall-every 0s", "1ms to 24h"),
        ("detect --stalls 1s --stalling 0", "a count from 1"),
        ("detect --stalls 1s --stalling 101%", "up to 100%"),
        (
            "detect --stalls 1s --stalling 100% --victim steady",
            "change --stalling",
        ),
        ("detect --victim stalling", "--stalls"),
        ("tune --stalling 2", "--stalls"),
        (
            "tune --stalls 1s --stalling 9 --nodes 8",
            "--nodes 9 or more",
        ),
        ("report --thresholds 0.5", "from 1 to 50"),
    ] {
        assert_contains(&space.exits(2, command), remedy);
    }
}

#[test]
fn tune_counts_the_suspicions_of_stalls_and_tries_a_higher_threshold() {
    let space = Workspace::new("stalls-tune");
    let text = space.run(&format!(
        "tune --nodes 6 --failures 1 --member-hours 1 --suspicions-max 1000 --stalling 1 {LONG} --out ."
    ));
    assert_contains(&text, "4s to 4.5s about every 20s on 1 of the members");
    assert_contains(&text, "phi_suspect 8");

    let given = &space.records("tune.jsonl")[0];
    assert!(
        number(given, "/score/false_suspicions_per_member_hour") > 10.0,
        "{text}"
    );
}

#[test]
fn the_report_shows_what_a_higher_threshold_gains_and_costs() {
    let space = Workspace::new("stalls-report");
    space.run("report --nodes 8 --runs 4 --thresholds 1,16 --out .");
    assert_contains(
        &space.read("report.html"),
        "False suspicions at phi_suspect 1, 16",
    );

    let points = space.records("report-thresholds.jsonl");
    let rise = |pointer| number(&points[1], pointer) - number(&points[0], pointer);
    assert!(
        rise("/false_suspicions_per_member_hour") < 0.0,
        "{points:?}"
    );
    assert!(rise("/steady_suspected_mean_seconds") > 0.0, "{points:?}");
    assert!(rise("/stalling_suspected_mean_seconds") > 0.0, "{points:?}");
}

#[test]
fn some_swarm_runs_pause_a_member_repeatedly() {
    let has_recurring_stalls = |script: &Script| {
        let text = script.to_string();
        let pauses = |node| text.matches(&format!(" pause n{node} for ")).count();
        (1..=u8::MAX).any(|node| pauses(node) >= 5)
    };

    let count = (1..=100)
        .map(Script::draw)
        .filter(has_recurring_stalls)
        .count();
    assert!((15..45).contains(&count), "{count}");
}
