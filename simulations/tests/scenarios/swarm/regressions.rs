//! Runs the scripts in `simulations/tests/regressions`, which bring about rare situations.
//!
//! A script's `seed` decides only what its statements leave open, such as packet delays. If the
//! expected situation does not arise, the test tries the following seeds.

use std::fs;
use std::ops::ControlFlow;
use std::path::PathBuf;

use rumord_sim::parallel::in_order;
use rumord_sim::swarm::{RunOptions, Script};

const TESTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests");
/// Maximum runs of one script. Any change of the protocol shifts the timing of a run, so a rare
/// situation may then need other packet delays.
const VARIATIONS_MAX: usize = 300;

/// Runs variations of a script until its situations arise. Every one of those runs must pass.
fn check(text: &str) -> Result<(), String> {
    let script: Script = text.parse()?;
    if script.expected().is_empty() {
        return Err("it has no `expect` line".into());
    }
    for variation in script.variations().take(VARIATIONS_MAX) {
        let outcome = variation.run(RunOptions::PLAIN);
        if let Some(failure) = outcome.failure {
            return Err(format!("{failure}\n{variation}"));
        }
        if variation.missed(&outcome).is_none() {
            return Ok(());
        }
    }
    Err(format!("{:?} never arose", script.expected()))
}

#[test]
fn every_script_reaches_its_situation_and_passes() {
    let files = fs::read_dir(format!("{TESTS}/regressions")).unwrap();
    let files: Vec<_> = files.map(|it| it.unwrap().path()).collect();
    assert!(!files.is_empty());
    let mut failures = Vec::new();
    let run = |file: &PathBuf| check(&fs::read_to_string(file).unwrap());
    in_order(&files, 2, run, |file, result| {
        failures.extend(result.err().map(|it| format!("{}: {it}", file.display())));
        ControlFlow::Continue(())
    });
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn a_script_that_misses_its_situation_fails() {
    let calm = "expect events-are-renumbered\nat 0s start n1\nat 0s start n2 joining n1";
    assert!(check(calm).unwrap_err().contains("never arose"));
}

/// Once a fault is fixed, move its script to `regressions`.
#[test]
fn the_known_faults_are_still_open() {
    for (name, invariant) in [
        (
            "duplicate-acknowledges-for-a-member",
            "leaving-hands-over-events",
        ),
        ("duplicate-crosses-a-cut", "a-lone-node-gains-no-keys"),
        ("forgotten-member-returns", "the-forgotten-stay-so"),
        ("future-tombstone-hides-a-member", "the-core-agrees"),
        ("refused-joiner-becomes-a-seed", "nobody-alive-is-buried"),
        (
            "reverted-leaver-counts-as-delivered",
            "reported-deliveries-are-true",
        ),
        ("twice-reverted-origin-misses-its-event", "the-core-agrees"),
    ] {
        let file = format!("{TESTS}/known-faults/{name}.script");
        let script: Script = fs::read_to_string(&file).unwrap().parse().unwrap();
        let outcome = script.run(RunOptions::PLAIN);
        assert_eq!(script.missed(&outcome), None, "{name}");
        assert_eq!(outcome.failure.expect(name).invariant, invariant);
    }
}
