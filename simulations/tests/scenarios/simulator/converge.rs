//! The defaults, predictions and conclusions of `converge` and `textbook`.

use std::process::{Command, Stdio};
use std::time::Duration;

use fixtures::{Lines, Process};
use serde_json::Value;

use super::charts::panels;
use super::workspace::{Workspace, assert_contains, figure, repository, shell};

/// The last paragraph, as one line.
fn conclusion(text: &str) -> String {
    let last = text.trim_end().rsplit("\n\n").next().unwrap_or_default();
    last.replace('\n', " ")
}

/// The attribute `name` of each `element` in `svg` that has the colour of the first series.
fn attributes<'a>(svg: &'a str, element: &str, name: &str) -> Vec<&'a str> {
    let is_wanted = |line: &&str| line.starts_with(element) && line.contains("#0072B2");
    let value = |line: &'a str| line.split_once(&format!(" {name}=\""))?.1.split('"').next();
    svg.lines().filter(is_wanted).filter_map(value).collect()
}

/// The horizontal pixels of the ends of each sloping line of the first series.
fn fitted_spans(svg: &str) -> Vec<Vec<&str>> {
    let lines = attributes(svg, "<polyline", "points").into_iter();
    let spans = lines.map(|points| {
        let ends = points.split_whitespace();
        Vec::from_iter(ends.filter_map(|end| end.split(',').next()))
    });
    spans.filter(|span| span[0] != span[1]).collect()
}

#[test]
fn the_default_chart_rises_visibly_despite_an_outlier() {
    const PLOT_HEIGHT: f64 = 240.0;
    let space = Workspace::new("outlier");
    space.run("converge --nodes 16..256 --loss 0,25% --runs 6 --out .");

    let rows = space.records("converge.jsonl");
    let is_outlier = |row: &Value| row["max_ms"].as_f64().is_some_and(|ms| ms > 100.0);
    assert!(rows.iter().any(is_outlier), "{rows:?}");

    let svg = panels(&space, "converge.svg").remove(1);
    let heights = attributes(&svg, "<circle", "cy").into_iter();
    let heights = Vec::from_iter(heights.map(|y| -y.parse::<f64>().unwrap() / PLOT_HEIGHT));
    assert!(
        heights.is_sorted() && heights[4] - heights[0] > 0.3,
        "{heights:?}"
    );

    let sizes = attributes(&svg, "<circle", "cx");
    assert_eq!(fitted_spans(&svg), [[sizes[0], sizes[4]]]);
}

#[test]
fn no_fit_is_drawn_through_sizes_that_the_conclusion_excludes() {
    let space = Workspace::new("excluded");
    let text = space.run("converge --health --nodes 16..256 --loss 1% --runs 2 --out .");
    assert_contains(&conclusion(&text), "256 members at 1 % loss (median up to");

    let svg = panels(&space, "converge.svg").remove(1);
    let largest = attributes(&svg, "<circle", "cx")[4];
    assert!(fitted_spans(&svg).iter().all(|span| span[1] != largest));
}

#[test]
fn converge_and_report_agree_with_default_options() {
    let space = Workspace::new("agreement");
    let converge = space.run("converge --nodes 8..64 --out converge");
    space.run("converge --nodes 8..64 --loss 0 --both --out both");
    let report = space.run("report --nodes 8..64 --out report");
    let [plain, both, reported] =
        ["converge", "both", "report"].map(|it| space.records(&format!("{it}/converge.jsonl")));
    assert_eq!(both, reported);
    assert_eq!(plain[..3], reported[..3]);
    assert_eq!(plain[2]["together"], 1);
    assert_contains(&converge, "one change at a time");
    let reported = conclusion(&report);
    let shared = reported.trim_end_matches('.');
    assert_contains(shared, "With rumord, convergence takes O(log N) rounds");
    assert_contains(shared, "ms on the network alone");
    assert_contains(&conclusion(&converge), shared);
}

#[test]
fn concurrency_is_stated_and_a_poor_fit_is_not_called_logarithmic() {
    let space = Workspace::new("concurrency");
    let text = space.run("converge --nodes 16..128 --loss 0,0.1,0.3 --together 50 --runs 1");
    assert_contains(&text, "loss 0 %, up to 50 changes at once");
    let sentence = conclusion(&text);
    assert_contains(&sentence, "do not show O(log N) growth");
    assert_contains(&sentence, "leave out --together");
    let text = space.run("converge --nodes 16 --runs 1");
    assert_contains(&conclusion(&text), "give three or more sizes");
}

#[test]
fn loss_speeds_up_a_change_only_through_the_adaptive_fanout() {
    let space = Workspace::new("fanout");
    let run = |options: &str| {
        let text = space.run(&format!(
            "converge --nodes 64 --loss 0,0.1 --runs 4 --out . {options}"
        ));
        let rows = space.records("converge.jsonl");
        let [calm, lossy] = [0, 1].map(|row| rows[row]["p50_ms"].as_f64().unwrap());
        (text.replace('\n', " "), lossy / calm)
    };
    let (text, ratio) = run("");
    assert!(ratio < 0.9, "{text}");
    assert_contains(&text, "spreads faster at 10 % loss than at 0 % loss");
    assert!(figure(&text, "it takes") < figure(&text, "hops instead of"));
    for fixed in ["--fanout 5", "--fanout 8"] {
        let (text, ratio) = run(fixed);
        assert!(ratio > 1.0 && !text.contains("faster"), "{text}");
    }
}

#[test]
fn the_prediction_follows_the_protocol_and_the_network() {
    let space = Workspace::new("prediction");
    for options in [
        "--both --loss 0,0.3",
        "--loss 0 --fanout 2",
        "--loss 0 --zones a,b --zone-latency 5ms",
        "--loss 0 --zones a,b --zone-latency 5ms --untagged",
    ] {
        space.run(&format!("converge --nodes 48 --runs 8 --out . {options}"));
        for round in space.records("converge-rounds.jsonl") {
            let [seen, model] = ["informed", "predicted"].map(|key| round[key].as_f64().unwrap());
            assert!((seen - model).abs() < 0.1, "{options}: {round}");
        }
        for row in space.records("converge.jsonl") {
            let unit = if row["protocol"] == "rumord" {
                "ms"
            } else {
                "periods"
            };
            let median = |prefix| row[format!("{prefix}p50_{unit}")].as_f64().unwrap();
            assert!(
                (median("") / median("predicted_") - 1.0).abs() < 0.15,
                "{options}: {row}"
            );
        }
    }
}

#[test]
fn waiting_for_a_timer_is_explained_and_not_counted_in_rounds() {
    let space = Workspace::new("waits");
    for (options, cause) in [
        ("--loss 0 --fanout 1", "waits for a retransmission"),
        ("--loss 0.3 --fanout 2", "waits for a retransmission"),
        ("--loss 0.7", "waits for a retransmission"),
        ("--loss 0 --latency 40ms", "members back off"),
    ] {
        let text = space.run(&format!(
            "converge --nodes 16..64 --runs 2 --out . {options}"
        ));
        let sentence = conclusion(&text);
        assert_contains(&sentence, cause);
        assert!(
            !sentence.contains("do not show") && !sentence.contains("takes O(log N)"),
            "{text}"
        );
        let row = text
            .lines()
            .find(|it| it.trim().starts_with("64 "))
            .unwrap();
        assert_eq!(row.split_whitespace().nth_back(1), Some("-"), "{text}");
    }
}

#[test]
fn the_conclusion_claims_only_the_fitted_sizes() {
    let space = Workspace::new("fitted");
    let text = space.run("converge --nodes 8..512 --loss 10% --fanout 3 --runs 2");
    let sentence = conclusion(&text);
    let (claim, exclusion) = sentence
        .split_once("The test for O(log N) excludes")
        .unwrap();
    assert_contains(exclusion, "512 members at 10 % loss (median up to 12");
    assert!(
        !claim.contains("takes O(log N)") || !claim.contains("512 members"),
        "{text}"
    );

    let text = space.run("converge --nodes 2,3,4 --loss 0");
    assert_contains(&conclusion(&text), "span a factor of 8");
}

#[test]
fn a_health_change_is_named_and_costs_fewer_datagrams_than_a_refutation() {
    let space = Workspace::new("health");
    let cost = |flag: &str, change: &str| {
        let text = space.run(&format!(
            "converge --nodes 64 --loss 0 --runs 2 --out . {flag}"
        ));
        assert_contains(
            &conclusion(&text),
            &format!("a {change} reaches 64 members"),
        );

        let row = &space.records("converge.jsonl")[0];
        assert_eq!(row["change"], change);
        row["datagrams_per_member_and_change"].as_f64().unwrap()
    };
    assert!(cost("--health", "health change") < 0.75 * cost("", "refutation"));
}

#[test]
fn a_range_says_where_it_ends() {
    let notes = |nodes: &str| {
        let output = shell(
            repository(),
            &format!("rumord-sim textbook --nodes {nodes}"),
        );
        String::from_utf8(output.stderr)
            .unwrap()
            .matches("ends at 80")
            .count()
    };
    assert_eq!(["10..100", "10..80", "10..100,100"].map(notes), [1, 0, 0]);
}

#[test]
fn textbook_gossip_takes_log2_n_plus_ln_n_rounds_and_a_constant() {
    let space = Workspace::new("textbook");
    let text = space.run("textbook --nodes 2,3,64..2048 --out .");
    assert_contains(&conclusion(&text), "agrees with log2 N + ln N");
    assert_contains(&space.read("textbook.svg"), "omits a constant");
    for row in space.records("textbook.jsonl") {
        let [nodes, mean] = ["nodes", "mean_rounds"].map(|key| row[key].as_f64().unwrap());
        let (expected, margin) = match nodes {
            2.0 => (1.0, 0.0),
            // From the second round on, both senders miss the third member with probability 1/4.
            3.0 => (1.0 + 4.0 / 3.0, 0.15),
            _ => (nodes.log2() + nodes.ln() + 1.0, 0.5),
        };
        assert!((mean - expected).abs() <= margin, "{text}");
    }
}

#[test]
fn textbook_gossip_doubles_the_informed_members_while_they_are_few() {
    let space = Workspace::new("doubling");
    let text = space.run("textbook --nodes 16,1024 --runs 51 --out .");
    assert_contains(&text, "  3        8        8\n");

    let mut rounds = space.records("textbook-rounds.jsonl");
    rounds.retain(|round| round["nodes"] == 1024);
    let informed = Vec::from_iter(
        rounds
            .iter()
            .map(|round| round["p50_informed"].as_u64().unwrap()),
    );
    assert_eq!(informed[..5], [1, 2, 4, 8, 16]);
    assert!(
        informed[10] < 1024 && informed.ends_with(&[1024]),
        "{informed:?}"
    );

    // The axis is logarithmic, so each doubling is the same step, to within a pixel.
    let svg = space.read("textbook-rounds.svg");
    let heights = attributes(&svg, "<circle", "cy").into_iter();
    let heights = Vec::from_iter(heights.map(|y| y.parse::<i32>().unwrap()));
    let step = |round: usize| heights[round] - heights[round + 1];
    assert!(
        step(0) > 20 && step(0).abs_diff(step(3)) <= 1,
        "{heights:?}"
    );
}

/// The larger size takes many times longer than the test waits.
#[test]
fn a_row_is_printed_while_larger_clusters_still_run() {
    // The small size takes a second, and the large one far longer than the timeout. The timeout is long
    // because CI gives this test only idle processor time.
    let space = Workspace::new("rows");
    for command in ["converge", "report"] {
        let mut child = Process::spawn(
            Command::new(env!("CARGO_BIN_EXE_rumord-sim"))
                .args([command, "--nodes=2048,2", "--runs=200", "--threads=1"])
                .current_dir(&*space.0)
                .stdout(Stdio::piped()),
        );
        Lines::of(&mut child.stdout)
            .with_timeout(Duration::from_secs(600))
            .wait_for("the row of 2 members", |it| it.trim().starts_with("2 "));
    }
}
