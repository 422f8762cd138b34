//! The HTML report.

use super::workspace::{Workspace, assert_contains};

#[test]
fn the_page_is_self_contained_and_its_command_reproduces_it() {
    let space = Workspace::new("report");
    space.write("agent.toml", "pause_tolerance = '3s'");
    space.run(
        "report --nodes 4..16 --runs 2 --seed 9 --config agent.toml --zones \"<script>,it's\" \
               --zone-latency 1500us --jitter 100us --stalling 100% --stall-every 1500ms --threads 1",
    );
    let page = space.read("report.html");
    assert_eq!(page.matches("<svg").count(), 12);
    for expected in [
        "lines predicted",
        "a health change reaches 16 members",
        "a tag change reaches 16 members",
        "mean and range",
        "agrees with log2 N + ln N",
        "log2 N (R²",
        "pause tolerance 3s",
        "Idle traffic",
    ] {
        assert_contains(&page, expected);
    }
    for unexpected in ["<script", "src=", "href=", "NaN", "p99"] {
        assert!(!page.contains(unexpected), "{unexpected}");
    }
    let (_, rest) = page.split_once("<pre>rumord-sim ").unwrap();
    let command = rest
        .split_once("</pre>")
        .unwrap()
        .0
        .replace("&lt;", "<")
        .replace("&gt;", ">");
    space.run(&format!("{command} --out again.html"));
    assert!(space.read("again.html") == page);
}
