//! The defaults and conclusions of `converge`.

use super::workspace::{Workspace, assert_contains, figure};

/// The last paragraph, as one line.
fn conclusion(text: &str) -> String {
    let last = text.trim_end().rsplit("\n\n").next().unwrap_or_default();
    last.replace('\n', " ")
}

#[test]
fn converge_and_report_agree_with_default_options() {
    let space = Workspace::new("agreement");
    let converge = space.run("converge --nodes 8..32 --out converge");
    space.run("converge --nodes 8..32 --loss 0 --both --out both");
    let report = space.run("report --nodes 8..32 --out report");
    let [plain, both, reported] =
        ["converge", "both", "report"].map(|it| space.records(&format!("{it}/converge.jsonl")));
    assert_eq!(both, reported);
    assert_eq!(plain[..3], reported[..3]);
    assert_eq!(plain[2]["together"], 1);
    assert_contains(&converge, "one change at a time");
    let reported = conclusion(&report);
    let shared = reported.trim_end_matches('.');
    assert_contains(shared, "With rumord, convergence takes O(log N) time");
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
