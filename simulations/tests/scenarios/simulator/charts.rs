//! Each chart is right without the output of its command.

use super::workspace::{Workspace, assert_contains, figure};

/// The colours of the first two series.
const FIRST: &str = "#0072B2";
const SECOND: &str = "#D55E00";

/// The panels of the picture `name`, from top to bottom.
pub fn panels(space: &Workspace, name: &str) -> Vec<String> {
    let svg = space.read(name);
    svg.split("<g transform")
        .skip(1)
        .map(str::to_owned)
        .collect()
}

/// The heights in pixels of the dots that have `colour` as their `fill`, or of the rings that have it
/// as their `stroke`.
fn heights(panel: &str, attribute: &str, colour: &str) -> Vec<i32> {
    let style = format!("{attribute}=\"{colour}\"");
    let circles = panel
        .lines()
        .filter(|line| line.starts_with("<circle") && line.contains(&style));
    let height = |line: &str| {
        let (_, rest) = line.split_once("cy=\"").expect("a centre");
        let (y, _) = rest.split_once('"').expect("a closing quote");
        -y.parse::<i32>().expect("a pixel")
    };
    circles.map(height).collect()
}

#[test]
fn the_faster_protocol_is_drawn_lower_and_rounds_of_different_lengths_are_named() {
    let space = Workspace::new("both");
    space.run("converge --both --nodes 16,64 --loss 0 --runs 1 --out .");

    let [times, rounds] = &panels(&space, "converge.svg")[..] else {
        panic!("expected two panels");
    };
    let rumord = heights(times, "fill", FIRST);
    let swim = heights(times, "fill", SECOND);
    assert!(rumord[1] + 150 < swim[0], "{rumord:?} {swim:?}");
    for text in [
        " ms at 64 members",
        " s at 64 members",
        "\n10 ms\n",
        "\n1 s\n",
    ] {
        assert_contains(times, text);
    }
    assert!(!times.contains("fanout") && !times.contains("retransmission"));
    assert_contains(rounds, "rumord, loss 0 %: rounds of 450µs");
    assert_contains(rounds, "SWIM piggybacking, loss 0 %: rounds of 1s");

    let informed = panels(&space, "converge-rounds.svg");
    assert_contains(&informed[0], "rounds of 450µs");
    assert_contains(&informed[1], "rounds of 1s");
    assert!(!informed[0].contains("uninformed"));
}

#[test]
fn loss_shows_its_tail_and_the_adaptive_fanout() {
    let space = Workspace::new("tail");
    space.run("converge --nodes 128 --loss 0,30% --runs 6 --out .");

    let panels = panels(&space, "converge.svg");
    let tail =
        |colour| heights(&panels[0], "stroke", colour)[0] - heights(&panels[0], "fill", colour)[0];
    assert!(tail(FIRST) < 30 && tail(SECOND) > 150, "{}", panels[0]);
    assert_contains(&panels[0], "\n100 ms\n");
    assert_contains(&panels[0], "of 60 changes waited for a retransmission");
    for picture in [&panels[0], &panels[1], &space.read("converge-hops.svg")] {
        assert_contains(picture, "fanout adapts");
    }
}

#[test]
fn a_few_retransmissions_stretch_neither_the_rounds_nor_their_chart() {
    let space = Workspace::new("rounds");
    let text = space.run("converge --nodes 128 --loss 30% --runs 6 --out .");
    let record = space.records("converge.jsonl").remove(0);
    let median = figure(&text.replace('\n', " "), "in a median of");
    assert!(
        record["mean_rounds"].as_f64().unwrap() > 1.5 * median,
        "{record}"
    );

    let row = text
        .lines()
        .find(|line| line.trim().starts_with("128 "))
        .unwrap();
    let column: f64 = row.split_whitespace().nth_back(1).unwrap().parse().unwrap();
    assert!((column - median).abs() < 0.06, "{text}");

    let svg = space.read("converge-rounds.svg");
    let dots = heights(&svg, "fill", FIRST).len();
    assert!((5..10).contains(&dots), "{dots} rounds");
    assert_contains(&svg, "of members are still uninformed");
    assert_eq!(space.records("converge-rounds.jsonl").len(), 41);
}

#[test]
fn a_list_of_fanouts_gives_the_results_of_each_and_names_them() {
    const COMMAND: &str = "converge --nodes 8,32 --loss 0,10% --runs 2 --zones a,b --out .";
    let space = Workspace::new("fanouts");
    let exports = || ["converge.jsonl", "converge-zones.jsonl"].map(|name| space.records(name));

    let mut separate = [Vec::new(), Vec::new()];
    for fanout in ["--fanout 6", "", "--fanout 2"] {
        space.run(&format!("{COMMAND} {fanout}"));
        for (all, records) in separate.iter_mut().zip(exports()) {
            all.extend(records);
        }
    }
    assert_contains(&space.read("converge.svg"), "rumord, loss 0 %, fanout 2");

    let command = format!("{COMMAND} --fanout 6,adaptive,2,6");
    let text = space.run(&command);
    assert_eq!(exports(), separate);
    assert_eq!(separate[0][0]["fanout"], 6);
    for expected in [
        "With rumord at fanout 6,",
        "With rumord,",
        "fanout 6/adaptive/2",
    ] {
        assert_contains(&text, expected);
    }
    for name in ["converge.svg", "converge-hops.svg", "converge-rounds.svg"] {
        for fanout in ["fanout 6", "adaptive fanout", "fanout 2"] {
            assert_contains(&space.read(name), &format!("loss 10 %, {fanout}"));
        }
    }

    for shard in 0..2 {
        space.run(&format!("sweep --shard {shard}/2 {command}"));
    }
    assert_eq!(space.run("merge ."), text);
}

#[test]
fn piggybacking_is_measured_once_for_all_fanouts() {
    let space = Workspace::new("once");
    space.run("converge --both --nodes 8 --loss 0 --runs 1 --fanout 3,4 --out .");
    let records = space.records("converge.jsonl");
    let fanouts = Vec::from_iter(records.iter().map(|row| row["fanout"].as_u64()));
    assert_eq!(fanouts, [Some(3), Some(4), None]);
}

#[test]
fn invalid_fanouts_are_refused() {
    let space = Workspace::new("refused");
    for (arguments, cause) in [
        ("converge --fanout 2,0", "from 1 to 255"),
        ("converge --fanout 256", "from 1 to 255"),
        ("detect --fanout 2,3", "only converge compares"),
        ("report --fanout 2 --fanout 3", "multiple times"),
    ] {
        assert_contains(&space.exits(2, arguments), cause);
    }
}

#[test]
fn detect_draws_every_cell_and_names_its_conditions() {
    let space = Workspace::new("cells");
    space.run(
        "detect --nodes 6 --runs 2 --loss 0,1%,2% --detector rumord,swim --failure process \
         --fanout 3 --set relays=2 --out .",
    );
    let panels = panels(&space, "detect.svg");
    assert_eq!(panels.len(), 6);
    for text in ["a killed process", "loss 2 %", "fanout 3, relays=2"] {
        assert_contains(&panels[5], text);
    }
    assert!(!panels[0].contains("undetected"));
}

#[test]
fn compare_draws_every_loss_rate_even_for_one_size() {
    let space = Workspace::new("losses");
    space.run("compare --nodes 5 --loss 0,10% --runs 1 --measures crash --out .");
    let panels = panels(&space, "compare.svg");
    assert_eq!(panels.len(), 2);
    for (panel, loss) in panels.iter().zip(["loss 0 %", "loss 10 %"]) {
        assert_contains(panel, loss);
        assert_eq!(heights(panel, "fill", FIRST).len(), 1);
    }

    space.run("compare --nodes 5 --loss 0 --runs 1 --measures change --out .");
    assert_contains(&space.read("compare.svg"), "This was not measured");
}

#[test]
fn interval_shows_zeros_and_names_what_it_leaves_out() {
    let space = Workspace::new("zeros");
    space
        .run("interval --nodes 8 --slow 1 --length 500 --lasting 5 --detector rumord,foca --out .");
    let svg = space.read("interval.svg");
    assert_eq!(svg.matches("<circle").count(), 2);
    assert_contains(&svg, "All values are zero.");
    assert_contains(&svg, "foca is left out");
}
