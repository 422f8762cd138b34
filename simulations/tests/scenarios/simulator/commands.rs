//! Checks that the simulator's output is repeatable and its figures are within bounds.

use rumord_sim::engine::trace::Tracing;
use rumord_sim::experiments::converge::{Spreader, Trial, converge};
use rumord_sim::report::fit::{Line, Sample};
use rumord_sim::{Options, ProcessId, Restart, World};

use super::LARGE;
use crate::support::{directory, printed, seconds};

fn assert_holds(name: &str) {
    let (told, trouble) = printed(&["scenario", name, "--seed", "2"]);
    assert_eq!(trouble, None, "{told}");
    assert!(told.contains("\n  all checks passed\n"), "{told}");
}

#[test]
#[ignore = "takes many minutes; tests/run-slow --long runs it"]
fn every_large_scenario_holds() {
    LARGE.into_iter().for_each(assert_holds);
}

#[test]
fn every_named_scenario_holds() {
    let (list, _) = printed(&["scenario"]);
    assert_eq!(list.lines().count(), 53, "{list}");
    let names = list.lines().filter_map(|line| line.split(' ').next());
    for name in names.filter(|name| !LARGE.contains(name)) {
        assert_holds(name);
    }
    let (_, trouble) = printed(&["scenario", "no-such"]);
    assert!(trouble.is_some_and(|trouble| trouble.contains("lists them")));
}

/// The mean dissemination time in milliseconds, over `runs` runs of 50 changes.
fn mean_time(nodes: usize, loss: f64, spreader: Spreader, runs: u64) -> f64 {
    let mut milliseconds = Vec::new();
    for seed in 1..=runs {
        let times = converge(&Trial {
            nodes,
            loss,
            changes: 50,
            together: if spreader == Spreader::Product { 1 } else { 50 },
            spreader,
            fanout: None,
            seed,
        });
        assert_eq!(times.lost, 0, "N = {nodes}, seed {seed}");
        milliseconds.extend(times.milliseconds);
    }
    Sample::new(milliseconds).mean()
}

/// Dissemination time grows with the logarithm of the cluster size.
#[test]
fn a_doubling_of_the_cluster_costs_a_fraction_of_a_millisecond() {
    let mean = |nodes| mean_time(nodes, 0.0, Spreader::Product, 1);
    let sizes = [16, 32, 64, 128, 256].map(|nodes| (libm::log2(nodes as f64), mean(nodes)));
    let line = Line::through(&sizes).unwrap();
    println!("{line:?}");
    assert!(line.r_squared > 0.98, "{line:?}");
    assert!((0.2..0.5).contains(&line.slope), "{line:?}");
}

/// Compares the probe periods until full dissemination with published simulations of SWIM: push in
/// the ping, pull in the ack, round-robin targets at fixed random phases, and all updates on every
/// message.
#[test]
fn infection_alone_matches_published_results() {
    let expected = [
        (16, 0.0, 2.61),
        (64, 0.0, 3.96),
        (256, 0.0, 5.15),
        (16, 0.3, 4.87),
        (64, 0.3, 7.53),
        (256, 0.3, 9.99),
    ];
    for (nodes, loss, periods) in expected {
        let mean = mean_time(nodes, loss, Spreader::Infection, 10) / 1000.0;
        println!("N = {nodes}, loss {loss}: {mean:.3}, expected {periods}");
        assert!(
            (mean / periods - 1.0).abs() < 0.06,
            "{nodes}, {loss}: {mean}"
        );
    }
}

#[test]
fn converge_writes_the_same_bytes_on_any_number_of_threads() {
    let written = |threads: &str| {
        let path = directory(&format!("converge-{threads}"));
        let out = path.to_str().unwrap().to_owned();
        let shared = [
            "converge", "--nodes", "16..64", "--loss", "0,0.1", "--runs", "1",
        ];
        let arguments = [&shared[..], &["--threads", threads, "--out", &out]].concat();
        let (table, trouble) = printed(&arguments);
        assert_eq!(trouble, None, "{table}");
        let file = |name: &str| std::fs::read_to_string(path.join(name)).unwrap();
        (table, file("converge.jsonl"), file("converge.svg"))
    };
    let (table, lines, picture) = written("1");
    assert!(table.contains("ms per doubling"), "{table}");
    assert_eq!(lines.lines().count(), 6 + 4, "{lines}");
    assert_eq!(
        picture.matches("<circle").count(),
        3 * 6,
        "the median twice and the maximum, per row"
    );
    assert!((table, lines, picture) == written("2"));
}

#[test]
fn detect_finds_every_crash_without_false_positives() {
    let path = directory("detect");
    let out = path.to_str().unwrap().to_owned();
    for detector in ["slots", "round-robin"] {
        let arguments = [
            "detect",
            "--nodes",
            "20",
            "--runs",
            "10",
            "--loss",
            "0,0.1",
            "--detector",
            detector,
            "--out",
            &out,
        ];
        let (table, trouble) = printed(&arguments);
        assert_eq!(trouble, None, "{table}");
        let deaths = table
            .lines()
            .filter(|line| line.starts_with("false deaths "));
        let counts = deaths.map(|line| line.split_whitespace().nth(3));
        assert_eq!(counts.collect::<Vec<_>>(), [Some("0"); 2], "{table}");
        let file = |name: &str| std::fs::read_to_string(path.join(name)).unwrap();
        assert_eq!(file("detect.jsonl").lines().count(), 20);
        assert!(file("mistakes.svg").contains("per member and hour"));
    }
}

/// The columns that follow a row's label.
fn row<'a>(table: &'a str, name: &str) -> Vec<&'a str> {
    let row = table.lines().find_map(|line| line.strip_prefix(name));
    row.expect("a row").split_whitespace().collect()
}

/// Members restart between crashes, and each crash is detected like the first.
#[test]
fn detect_measures_consecutive_crashes_in_one_cluster() {
    let arguments = ["detect", "--nodes", "12", "--runs", "2", "--crashes", "6"];
    for profile in ["local", "lan", "wan"] {
        let (table, trouble) = printed(&[&arguments[..], &["--profile", profile]].concat());
        assert_eq!(trouble, None, "{table}");
        assert_eq!(row(&table, "dead on all members")[0], "12", "{table}");
        let declared: f64 = row(&table, "first dead verdict")[1].parse().unwrap();
        let tolerance = match profile {
            "local" => 2.0,
            "lan" => 5.0,
            _ => 10.0,
        };
        assert!((tolerance..tolerance + 2.0).contains(&declared), "{table}");
    }
}

/// foca's false positives under loss are reported but do not fail the command.
#[test]
fn false_positives_are_counted_with_their_durations() {
    let arguments = [
        "detect",
        "--nodes",
        "16",
        "--loss",
        "0.3",
        "--healthy",
        "300",
        "--runs",
        "2",
    ];
    let (table, trouble) = printed(&[&arguments[..], &["--detector", "slots,foca"]].concat());
    assert_eq!(trouble, None, "{table}");
    let (ours, theirs) = table.split_once("foca, 16 members").unwrap();
    assert_eq!(row(ours, "false deaths")[1], "0", "{table}");
    assert!(
        ours.contains(" 9600 member-seconds"),
        "2 runs of 16 for 300 s"
    );
    let deaths = row(theirs, "false deaths");
    let [count, recurrence, mean]: [f64; 3] = [1, 2, 3].map(|place| deaths[place].parse().unwrap());
    assert!(count > 10.0 && mean > 0.0, "{table}");
    assert!((count * recurrence / 9600.0 - 1.0).abs() < 0.01, "{table}");
}

#[test]
fn only_a_killed_process_is_suspected_at_once() {
    let suspected = |options: &[&str], heading: &str| -> f64 {
        let (table, trouble) =
            printed(&[&["detect", "--nodes", "12", "--runs", "8"], options].concat());
        assert_eq!(trouble, None, "{table}");
        assert!(table.contains(heading), "{table}");
        row(&table, "first suspicion")[1].parse().unwrap()
    };
    let (kill, killed) = (["--failure", "process"], "one process is killed");
    assert!(suspected(&kill, killed) < 0.1);
    assert!(suspected(&[], "one host fails silently") > 0.2);
    let unwatched = [&kill[..], &["--set", "exit_detection=off"]].concat();
    assert!(suspected(&unwatched, killed) > 0.2);
}

#[test]
fn a_failed_host_refuses_no_connection() {
    let refusals = |fail: fn(&mut World, ProcessId)| {
        let mut world = World::new(Options {
            tracing: Tracing::On,
            ..Options::seeded(1)
        });
        world.enable_watches();
        let nodes = world.start_cluster(5);
        world.run_for(seconds(5.0));
        fail(&mut world, nodes[2]);
        let dead = world.run_until(seconds(10.0), |world| world.everyone_marks_dead(nodes[2]));
        assert!(dead.is_some());
        let refusals = world.trace().to_lowercase().matches("refused").count();
        world.restart(nodes[2], Restart::default());
        assert!(world.run_until(seconds(5.0), World::all_alive).is_some());
        refusals
    };
    assert_eq!(refusals(World::fail_host), 0);
    assert!(refusals(World::exit) > 0);
}

#[test]
fn invalid_detect_options_are_refused_with_a_remedy() {
    let (_, trouble) = printed(&["detect", "--nodes", "1,8"]);
    assert!(trouble.is_some_and(|trouble| trouble.contains("give --nodes 2 or more")));
    let (_, trouble) = printed(&["detect", "--loss", "0.01", "--burst", "1"]);
    assert!(trouble.is_some_and(|trouble| trouble.contains("or no --burst")));
}

/// Lifeguard's experiment, one combination of each kind.
#[test]
fn slow_members_affect_no_other_member() {
    let arguments = [
        "interval",
        "--nodes",
        "32",
        "--slow",
        "2,8",
        "--length",
        "2048,8192",
        "--between",
        "64,4096",
        "--lasting",
        "30",
        "--detector",
        "slots,lifeguard",
    ];
    let (table, trouble) = printed(&arguments);
    assert_eq!(trouble, None, "{table}");
    let ours = table.lines().filter(|line| line.contains(" rumord "));
    let figures: Vec<Vec<&str>> = ours.map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(
        figures.len(),
        4,
        "two anomalies at two numbers of members: {table}"
    );
    for row in &figures {
        assert_eq!((row[3], row[5], row[6]), ("4", "0", "0"), "{table}");
    }
    let (_, trouble) = printed(&["interval", "--nodes", "8", "--slow", "7"]);
    assert!(trouble.is_some_and(|trouble| trouble.contains("give a smaller --slow")));
}

#[test]
fn replay_refuses_a_file_that_no_swarm_wrote() {
    let path = directory("replay");
    std::fs::create_dir_all(&*path).unwrap();
    let file = path.join("x.json");
    std::fs::write(&file, "{}").unwrap();
    let (_, trouble) = printed(&["replay", file.to_str().unwrap()]);
    assert!(trouble.is_some_and(|trouble| trouble.contains("give one a swarm wrote")));
}
