//! The text form of a run.

use rumord_sim::swarm::{RunOptions, Script};

const PAIR: &str = "at 0s start n1\nat 0s start n2 joining n1\nheal at 9s\n";

#[test]
fn the_text_holds_everything_that_a_seed_draws() {
    for seed in 1..=300 {
        let script = Script::draw(seed);
        assert_eq!(script.to_string().parse(), Ok(script));
    }
}

#[test]
fn comments_line_ends_and_the_place_of_the_profile_do_not_matter() {
    let plain = format!("profile wan\ndead_retention 120s\n{PAIR}");
    let saved = format!("# Two nodes.\n\n\tdead_retention  2m # short\n{PAIR}profile wan");
    let script: Script = saved.replace('\n', "\r\n").parse().unwrap();
    assert_eq!(script.to_string(), plain);
}

#[test]
fn a_wrong_script_is_refused_with_the_cause() {
    for (line, cause) in [
        ("at 1s crash", "line 4"),
        ("at 1s crash n1 twice", "line 4"),
        ("at 1s crash n256", "line 4"),
        ("lose 1.5", "line 4"),
        ("at 1s n1 publishes 1 events of 99999999999 bytes", "line 4"),
        ("at 1s start n2", "n2 starts twice"),
        ("at 1s crash n9", "n9 never starts"),
        ("disk latency 600s", "line 4"),
        ("at 10s crash n1", "would never run"),
        ("then stop n1", "fewer than two"),
        ("event_retention 1s", "event_retention"),
    ] {
        let error = format!("{PAIR}{line}").parse::<Script>().unwrap_err();
        assert!(error.contains(cause), "{line}: {error}");
    }
}

#[test]
fn a_verdict_is_judged_by_the_tolerance_of_its_observer() {
    let text =
        format!("{PAIR}n1 has pause_tolerance 2s and dead_retention 1h\nat 2s pause n2 for 3.9s");
    let outcome = text.parse::<Script>().unwrap().run(RunOptions::PLAIN);
    assert_eq!(outcome.failure, None);
    assert!(outcome.coverage.counts().any(|it| it.1 == "member-dead"));
}
