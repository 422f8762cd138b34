//! Runs the swarm, and checks that it catches injected bugs.

mod regressions;
mod scripts;

use std::ops::ControlFlow;

use rumord_sim::engine::world::InjectedBug;
use rumord_sim::parallel::in_order;
use rumord_sim::swarm::{Failure, RunOptions, Script, minimal_faults};

use crate::support::printed;

#[test]
fn a_swarm_passes_on_any_number_of_threads() {
    let two = printed(&["swarm", "--seeds", "1..60", "--threads", "2"]);
    assert_eq!(two.1, None, "{}", two.0);
    assert!(two.0.contains("60 runs, 0 failed"), "{}", two.0);
    for situation in [
        "write-window-is-full",
        "key-has-two-bodies",
        "stored-event-has-expired",
    ] {
        assert!(two.0.contains(situation), "{situation} never arose");
    }
    let one = printed(&["swarm", "--seeds", "1..60", "--threads", "1"]);
    assert!(one == two, "the output depends on the number of threads");
}

#[test]
fn a_replay_is_deterministic() {
    let once = printed(&["replay", "--seed", "3"]);
    assert_eq!(once.1, None);
    assert!(once.0.lines().count() > 1000, "a trace");
    assert!(once == printed(&["replay", "--seed", "3"]));
}

/// The failures of the first `seeds` seeds with this injected bug.
fn failures(injected_bug: InjectedBug, seeds: u64) -> Vec<(u64, Failure)> {
    let options = RunOptions::with_injected_bug(injected_bug);
    let seeds: Vec<u64> = (1..=seeds).collect();
    let mut failures = Vec::new();
    let work = |&seed: &u64| Script::draw(seed).run(options).failure;
    in_order(&seeds, 2, work, |&seed, failure| {
        failures.extend(failure.map(|failure| (seed, failure)));
        ControlFlow::Continue(())
    });
    failures
}

#[test]
fn injected_bugs_violate_the_expected_invariants() {
    let mistakes = [
        (
            InjectedBug::HeartbeatsReviveTheDead,
            "only-the-owner-refutes",
        ),
        (InjectedBug::RefutationsRaiseNothing, "the-core-agrees"),
        (InjectedBug::SuspicionIsAVerdict, "nobody-alive-is-buried"),
    ];
    for (injected_bug, invariant) in mistakes {
        let failures = failures(injected_bug, 16);
        let caught = failures
            .iter()
            .filter(|(_, failure)| failure.invariant == invariant);
        assert!(caught.count() >= 3, "{injected_bug:?}: {failures:?}");
    }
}

#[test]
fn a_failing_schedule_is_shrunk() {
    let options = RunOptions::with_injected_bug(InjectedBug::HeartbeatsReviveTheDead);
    let mut sizes = Vec::new();
    for (seed, failure) in failures(options.injected_bug, 6).iter().take(3) {
        let enough = minimal_faults(*seed, options, &failure.invariant);
        for fault in &enough {
            let fewer = enough.iter().copied().filter(|it| it != fault).collect();
            let other = Script::draw_keeping(*seed, &fewer).run(options).failure;
            let is_needed = other.is_none_or(|it| it.invariant != failure.invariant);
            assert!(is_needed, "#{fault} of seed {seed}");
        }
        let again = Script::draw_keeping(*seed, &enough).run(options).failure;
        assert_eq!(
            again.map(|again| again.invariant),
            Some(failure.invariant.clone())
        );
        sizes.push(enough.len());
    }
    assert!(sizes.iter().any(|&size| size <= 2), "{sizes:?}");
}

/// The file that a swarm writes for a failing seed reproduces the failure.
#[test]
fn a_failing_seed_leaves_a_file_that_fails_again() {
    let path = crate::support::directory("swarm");
    let out = path.to_str().unwrap().to_owned();
    let broken = "heartbeats-revive-the-dead";
    let arguments = [
        "swarm", "--seeds", "1..10", "--broken", broken, "--out", &out,
    ];
    let (told, trouble) = printed(&arguments);
    assert!(trouble.is_some_and(|trouble| trouble.contains("failed with the seeds")));
    assert!(told.contains("rumord-sim replay --seed"), "{told}");
    let files = std::fs::read_dir(&*path).unwrap();
    let file = files
        .map(|file| file.unwrap().path())
        .filter(|file| {
            file.extension()
                .is_some_and(|extension| extension == "json")
        })
        .min()
        .unwrap();
    let (trace, trouble) = printed(&["replay", file.to_str().unwrap()]);
    assert!(trouble.is_some_and(|trouble| trouble.contains("only-the-owner-refutes")));
    assert!(trace.contains(" violation only-the-owner-refutes"));

    let file = file.with_extension("script");
    let replay = ["replay", file.to_str().unwrap(), "--broken", broken];
    assert!(printed(&replay).0 == trace, "the script gives another run");
    let (shrunk, _) = printed(&[&replay[..], &["--shrink"]].concat());
    assert!(2 * shrunk.len() < std::fs::read(&file).unwrap().len());
    std::fs::write(&file, shrunk).unwrap();
    assert!(
        printed(&replay)
            .1
            .unwrap()
            .contains("only-the-owner-refutes")
    );
}
