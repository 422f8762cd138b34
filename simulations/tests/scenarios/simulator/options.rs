//! The options that all experiments share, and their effect on results.

use serde_json::json;

use super::workspace::{Workspace, assert_contains, figure, repository, shell};

const EXPERIMENTS: [&str; 7] = [
    "converge --both --runs 1 --changes 2",
    "detect --runs 1 --detector slots,foca",
    "events --runs 1",
    "services --instances 3 --duration 1",
    "interval --slow 1 --length 512 --between 64 --lasting 5",
    "compare --runs 1 --measures change",
    "report --runs 1",
];

/// One field of the first row of a small `converge`.
fn converge(space: &Workspace, options: &str, field: &str) -> f64 {
    space.run(&format!(
        "converge --runs 1 --changes 5 --together 1 --loss 0 --out . {options}"
    ));
    space.records("converge.jsonl")[0][field]
        .as_f64()
        .expect(field)
}

#[test]
fn every_experiment_takes_the_options_and_merges_without_the_input_files() {
    let options = "--nodes 5,6..12 --loss 0,5% --config agent.toml --latency 2ms --jitter 10% \
                   --fanout 3 --zones a,b --zone-latency a:b=30ms --out out";
    for experiment in EXPERIMENTS {
        let space = Workspace::new("options");
        space.write("agent.toml", "profile = 'wan'\n[[webhook]]\nurl = 'secret'");
        let name = experiment.split(' ').next().unwrap();
        let whole = space.run(&format!("{experiment} {options}"));
        for assumption in [
            "profile wan",
            "fanout 3",
            "a:a 2ms",
            "a:b 30ms",
            "sigma 0.10",
        ] {
            assert_contains(&whole, assumption);
        }
        let table = space.read(&format!("out/{name}.csv"));
        let mut reader = csv::Reader::from_reader(table.as_bytes());
        let column = reader
            .headers()
            .unwrap()
            .iter()
            .position(|it| it == "nodes")
            .unwrap();
        let mut sizes: Vec<u8> = reader
            .records()
            .map(|row| row.unwrap()[column].parse().unwrap())
            .collect();
        sizes.sort_unstable();
        sizes.dedup();
        assert_eq!(sizes, [5, 6, 12], "{name}");
        for shard in 0..2 {
            space.run(&format!("sweep --shard {shard}/2 {experiment} {options}"));
        }
        assert!(
            !space
                .read(&format!("out/{name}-0-of-2.jsonl"))
                .contains("secret")
        );
        space.write("agent.toml", "changed");
        assert_eq!(space.run("merge out --out out"), whole);
        assert_eq!(space.read(&format!("out/{name}.csv")), table);
    }
}

#[test]
fn hops_equal_rounds_without_jitter() {
    let space = Workspace::new("hops");
    let direct = "--nodes 8 --latency 4ms --jitter 0% --fanout 7";
    assert_eq!(converge(&space, direct, "max_hops"), 1.0);
    assert!((converge(&space, direct, "mean_ms") - 4.2).abs() < 0.01);
    let narrow = "--nodes 64 --latency 1ms --jitter 0% --fanout 2";
    let hops = converge(&space, narrow, "mean_hops");
    assert!(hops >= 5.0, "two peers per hop need log2 N hops: {hops}");
    assert!((converge(&space, narrow, "mean_rounds") - hops).abs() < 0.5);
    let rounds = space.records("converge-rounds.jsonl");
    assert_eq!(rounds[0]["informed"], 1.0 / 64.0);
    assert_eq!(rounds[3]["doubling_model"], 8.0 / 64.0);
    assert_eq!(rounds.last().unwrap()["informed"], 1.0);
}

#[test]
fn zone_latency_applies_to_every_protocol() {
    let space = Workspace::new("zones");
    space.run(
        "compare --zones a=3,b=3 --zone-latency 900ms --jitter 0% --loss 0 --runs 1 \
               --measures change --out .",
    );
    let records = space.records("compare.jsonl");
    assert_eq!(records.len(), 4);
    for record in records {
        assert_eq!(record["nodes"], 6);
        let seconds = record["figures"]
            .as_object()
            .unwrap()
            .values()
            .next()
            .unwrap();
        assert!(seconds.as_f64().is_none_or(|it| it >= 0.9), "{record}");
    }
    let time = converge(
        &space,
        "--zones a=3,b=3 --zone-latency 8ms --jitter 0%",
        "mean_ms",
    );
    assert!((8.0..9.0).contains(&time), "{time}");
}

#[test]
fn flags_override_later_files_which_override_earlier_ones() {
    let space = Workspace::new("precedence");
    space.write(
        "1.toml",
        "pause_tolerance = '8s'\npush_rate = '32KiB'\n[tags]\nzone = 'a'",
    );
    space.write("2.toml", "pause_tolerance = '12s'\nprofile = 'local'");
    for (options, tolerance) in [
        ("--config 1.toml", 8.0),
        ("--config .", 12.0),
        ("--config . --pause-tolerance 20s", 20.0),
    ] {
        space.run(&format!("detect --nodes 8 --runs 1 --out . {options}"));
        let known = space.records("detect.jsonl")[0]["crashes"][0]["known"]
            .as_f64()
            .unwrap();
        assert!(
            (tolerance..tolerance + 2.0).contains(&known),
            "{options}: {known}"
        );
    }
}

/// `config/lan.toml` is generated from the agent's table of settings.
#[test]
fn every_protocol_setting_of_the_agent_is_simulated_with_its_default() {
    let defaults = std::fs::read_to_string(repository().join("config/lan.toml")).unwrap();
    let lines = defaults
        .lines()
        .filter_map(|line| line.strip_prefix("# "))
        .take_while(|line| !line.starts_with("[["));
    let settings: Vec<&str> = lines
        .filter(|line| line.parse::<toml::Table>().is_ok())
        .collect();
    let protocol = settings
        .iter()
        .position(|line| line.starts_with("profile"))
        .unwrap();
    let space = Workspace::new("agent-settings");
    space.write("all.toml", &settings.join("\n"));
    space.write("protocol.toml", &settings[protocol..].join("\n"));
    let run = |options| space.run(&format!("detect --nodes 8 --runs 1 {options}"));
    let [plain, all, protocol] = ["", "--config all.toml", "--config protocol.toml"].map(run);
    assert_contains(&protocol, "dead_retention=");
    assert_contains(&protocol, "exit_detection=");
    assert!(!protocol.contains("ignored"), "{protocol}");
    // The results and the first assumption, which describes the protocol.
    assert_eq!(
        all.split("  settings").next(),
        plain.split("  latency").next()
    );
}

#[test]
fn invalid_options_name_the_cause_and_the_remedy() {
    let space = Workspace::new("invalid-options");
    space.write("typo.toml", "\npause_tolerence = '8s'");
    space.write("unit.toml", "\n\nprobe_period = 2");
    space.write("range.toml", "relays = 99");
    for (options, message) in [
        (
            "--config typo.toml",
            "typo.toml:2: unknown key \"pause_tolerence\"; did you mean",
        ),
        ("--config unit.toml", "unit.toml:3: invalid probe_period"),
        (
            "--config range.toml",
            "range.toml:1: relays = 99 is out of range",
        ),
        ("--config missing.toml", "check the path"),
        ("--from range.toml", "create it with `rumord members"),
        ("--set colour=red", "not a protocol setting"),
        ("--latency 40", "such as 40ms"),
        ("--jitter 1s", "give less jitter"),
        ("--zones a,a", "listed twice"),
        ("--zones a=2,b", "a size to every zone"),
        ("--zones a,b --zone-latency a:c=1ms", "use one of a, b"),
        ("--nodes 0", "give --nodes 2 or more"),
    ] {
        assert_contains(&space.exits(2, &format!("converge {options}")), message);
    }
    assert_contains(
        &space.exits(2, "compare --nodes 3"),
        "give --nodes 4 or more",
    );
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads memory limits from /proc")]
fn a_run_that_cannot_fit_is_refused_with_its_need() {
    let space = Workspace::new("memory");
    for experiment in EXPERIMENTS.into_iter().chain(["scale", "scenario crash"]) {
        let output = shell(
            &space.0,
            &format!("ulimit -v 2000000; rumord-sim {experiment} --nodes 50000"),
        );
        assert_eq!(output.status.code(), Some(2), "{output:?}");
        assert!(
            figure(
                &String::from_utf8_lossy(&output.stderr),
                "members need about"
            ) > 140.0
        );
    }
}

#[test]
fn a_member_list_supplies_size_zones_latency_names_and_metadata() {
    let space = Workspace::new("members");
    let run = |padding: usize, coordinates: bool| {
        let member = |index: usize| {
            let (zone, rtt, position) =
                [("a", 1, [0, 0]), ("b", 6, [6, 0]), ("c", 8, [0, 8])][index % 3];
            json!({
                "name": format!("web-{index}"),
                "status": if index < 9 { "alive" } else { "left" },
                "local": index == 0,
                "tags": {"rack": zone, "padding": "x".repeat(padding)},
                "rtt_ms": (index > 0).then_some(rtt),
                "coordinate": coordinates.then(|| json!({"vector_ms": position, "height_ms": 1})),
            })
        };
        let members: Vec<_> = (0..10).map(member).collect();
        space.write("members.json", &json!({"members": members}).to_string());
        space.run("scenario s.toml --from members.json --zone-tag rack")
    };
    space.write(
        "s.toml",
        "faults = [{ at = 0, for = 20, fault = 'crash', nodes = 'zone:b' }]\n\
         checks = [{ within = 19, check = 'status', member = 'web-4', status = 'dead' }]",
    );
    let (small, large) = (run(0, false), run(65_000, true));
    for expected in [
        "a=3, b=3, c=3",
        "a:b 3ms",
        "b:b 500µs",
        "b:c 4ms",
        "3 inferred",
    ] {
        assert_contains(&small, expected);
    }
    assert_contains(&large, "b:c 6ms");
    assert_eq!(figure(&small, "members declared dead"), 3.0);
    let [small, large] = [small, large].map(|text| figure(&text, "bytes per member and second"));
    assert!(large > 5.0 * small, "{small}, {large}");
}

#[test]
fn a_cold_start_takes_any_size_that_fits_in_memory() {
    let space = Workspace::new("cold-start");
    let text = space.run("scenario cold-start --nodes 2,7,49,331 --loss 0");
    for nodes in [2, 7, 49, 331] {
        assert_contains(&text, &format!("{nodes} members, one cluster after"));
    }

    for (flags, remedy) in [
        ("--nodes 1", "give --nodes 2 or more"),
        ("--latency 1ms", "give only --nodes, --loss"),
    ] {
        assert_contains(
            &space.exits(2, &format!("scenario cold-start {flags}")),
            remedy,
        );
    }
}

#[test]
fn foca_has_no_figure_for_suspicions() {
    let space = Workspace::new("unobservable");
    let text = space.run("compare --nodes 10 --loss 0.3 --runs 1 --measures quiet --out .");
    let rows = Vec::from_iter(
        text.lines()
            .filter(|row| row.starts_with("false suspicions")),
    );
    assert_eq!(rows.len(), 3, "{text}");
    for row in rows {
        let cells = row.split("  ").map(str::trim);
        let foca = cells.filter(|cell| !cell.is_empty()).nth(2);
        assert_eq!(foca, Some("-"), "{text}");
    }
    assert!(!text.contains(" never"), "{text}");

    for record in space.records("compare.jsonl") {
        let is_missing = record["figures"]["1 - P_A, suspicions"].is_null();
        assert_eq!(is_missing, record["protocol"] == "foca", "{record}");
    }

    let mut headers = Vec::new();
    for (detector, has_suspicions) in [("foca", false), ("swim", true)] {
        let text = space.run(&format!(
            "detect --nodes 10 --loss 0 --runs 1 --detector {detector} --out ."
        ));
        let cell = space.records("detect-cells.jsonl").remove(0);
        assert_eq!(text.contains("suspicion"), has_suspicions, "{text}");
        assert_eq!(cell["suspected_seconds"]["p50"].is_number(), has_suspicions);

        let run = space.records("detect.jsonl").remove(0);
        assert_eq!(run["crashes"][0]["suspected"].is_number(), has_suspicions);
        assert_eq!(run["deaths"]["accusations"].is_number(), has_suspicions);
        headers.push(
            space
                .read("detect-cells.csv")
                .lines()
                .next()
                .map(str::to_owned),
        );

        space.run(&format!(
            "interval --nodes 8 --slow 1 --length 500 --between 500 --lasting 5 --anomaly pause \
             --detector {detector} --out ."
        ));
        let run = space.records("interval.jsonl").remove(0);
        assert_eq!(run["wrong"].is_number(), has_suspicions);
        assert!(run["held_healthy"].is_number());
    }
    assert_eq!(headers[0], headers[1]);
}

#[test]
fn lost_changes_count_in_the_median_and_are_not_plotted() {
    let space = Workspace::new("lost");
    space.exits(
        1,
        "converge --infection --nodes 128 --loss 0.9 --runs 1 --out .",
    );

    let row = space.records("converge.jsonl").remove(0);
    assert!(row["lost"].as_u64().unwrap() > 5, "{row}");
    assert!(row["p50_periods"].is_null(), "{row}");
    let svg = space.read("converge.svg");
    assert!(!svg.contains("<circle"));
    assert_contains(&svg, "has no point at 128 members");
}
