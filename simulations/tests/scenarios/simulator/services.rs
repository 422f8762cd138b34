//! The `services` command.

use serde_json::Value;

use super::workspace::{Workspace, assert_contains};

fn row(space: &Workspace, options: &str) -> Value {
    space.run(&format!("services --loss 0 --out . {options}"));
    space.records("services.jsonl").remove(0)
}

#[test]
fn changes_reach_all_survivors_and_crashes_are_not_false_deaths() {
    let space = Workspace::new("services-crashed");
    let row = row(&space, "--nodes 12 --instances 5 --crashed 25%");
    for (field, count) in [
        ("changes", 100),
        ("crashed", 3),
        ("lost", 0),
        ("false_deaths", 0),
    ] {
        assert_eq!(row[field], count, "{field}");
    }
}

#[test]
fn figures_follow_the_latency_and_the_rate() {
    let space = Workspace::new("services-figures");
    let quiet = row(&space, "--nodes 6 --instances 5 --rate 0.1");
    let busy = row(&space, "--nodes 6 --instances 5 --rate 10");
    assert!(busy["bytes_mean"].as_f64() > quiet["bytes_mean"].as_f64());
    assert_eq!(quiet["within_500_ms"], 1.0);
    let far = row(
        &space,
        "--nodes 6 --rate 0.1 --profile wan --latency 600ms --jitter 0%",
    );
    assert!(far["p50_ms"].as_f64() >= Some(600.0), "{far}");
    assert_eq!(far["within_500_ms"], 0.0);
}

#[test]
fn a_rare_change_is_repaired_early() {
    let space = Workspace::new("services-repair");
    space.run("services --nodes 128 --instances 1 --rate 1 --duration 30 --loss 1% --out .");
    let row = space.records("services.jsonl").remove(0);
    assert!(row["p50_ms"].as_f64().unwrap() < 60.0, "{row}");
}

/// Members send two probe datagrams per second. A repeat that overtook the tree would cause pushes.
#[test]
fn a_change_takes_two_datagrams_per_member_at_any_latency_and_fewer_if_changes_are_frequent() {
    let space = Workspace::new("services-datagrams");
    for (rate, network, limit) in [(1.0, "", 2.5), (1.0, "--profile wan", 2.5), (20.0, "", 1.4)] {
        let row = row(
            &space,
            &format!("--nodes 100 --instances 1 --rate {rate} {network}"),
        );
        let per_change = (row["datagrams"].as_f64().unwrap() - 2.0) / rate;
        assert!(per_change < limit, "{row}");
    }
}

#[test]
fn delays_and_traffic_are_reported_by_zone() {
    let space = Workspace::new("zones");
    let sites =
        "--profile wan --zones a=12,b=12 --zone-latency 50ms --jitter 0% --loss 0 --runs 1 --out .";
    for (command, options) in [("services", "--rate 1"), ("converge", "--changes 10")] {
        let [tagged, untagged] = ["", " --untagged"].map(|tags| {
            space.run(&format!("{command} {options} {sites}{tags}"));
            space.records(&format!("{command}-zones.jsonl"))
        });
        assert_eq!(tagged.len(), 4);
        for (row, other) in tagged.iter().zip(&untagged) {
            let least = if row["from"] == row["to"] { 0.0 } else { 50.0 };
            assert!(
                (least..least + 25.0).contains(&row["p50_ms"].as_f64().unwrap()),
                "{row}"
            );
            for field in ["crossing_pushes_per_change", "crossing_bytes_per_change"] {
                assert!(
                    row[field].as_f64() < other[field].as_f64(),
                    "{command}: {field}"
                );
            }
        }
    }
}

#[test]
fn false_deaths_fail_the_command() {
    let space = Workspace::new("services-deaths");
    space.exits(
        1,
        "services --nodes 6 --instances 1 --rate 0.1 --duration 60 --loss 0 --latency 10s --out .",
    );
    assert!(space.records("services.jsonl")[0]["false_deaths"].as_u64() > Some(0));
}

#[test]
fn the_workload_is_limited_to_what_fits() {
    let space = Workspace::new("services-limits");
    assert_eq!(
        row(&space, "--nodes 10 --instances 500 --rate 0.1")["lost"],
        0
    );
    for (options, remedy) in [
        ("--instances 501", "1..=500"),
        ("--untagged", "needs --zones"),
        ("--rate 0", "adjust --rate"),
        ("--rate nan", "adjust --rate"),
        ("--rate inf", "adjust --rate"),
        ("--crashed 1", "0% to 90%"),
        ("--nodes 1", "give --nodes 2"),
    ] {
        assert_contains(&space.exits(2, &format!("services {options}")), remedy);
    }
}
