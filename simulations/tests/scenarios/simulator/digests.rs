//! Compares runs with the digests in `simulations/tests/digests`, so that a refactoring cannot
//! change behaviour unnoticed. After a deliberate change, record them again:
//!
//! ```sh
//! RECORD_DIGESTS=1 cargo test -p rumord-sim --profile sim --test scenarios -- digests --include-ignored
//! ```

use std::path::Path;

use rumord_sim::scenarios::SCENARIOS;
use rumord_sim::swarm::{COVERING_SEEDS, Script};

use super::LARGE;

/// Like the large scenarios, these take too long to record after every change.
const MEDIUM: &[&str] = &[
    "join-storm",
    "slow-node",
    "cpu-starvation",
    "one-way-cuts",
    "blackout",
    "flapping-links",
    "lossy-trunk",
    "events-at-loss",
];

fn compare_or_record(file: &str, lines: &[String]) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/digests")
        .join(file);
    if std::env::var_os("RECORD_DIGESTS").is_some() {
        std::fs::write(&path, lines.join("\n") + "\n").expect("the digest file is writable");
    }
    let recorded = std::fs::read_to_string(&path).expect("the digest file is readable");
    let recorded: Vec<&str> = recorded.lines().collect();
    let changed: Vec<_> = lines
        .iter()
        .filter(|it| !recorded.contains(&it.as_str()))
        .collect();
    assert!(
        recorded == lines,
        "these runs differ from {file}: {changed:?}\n\
         If the change of behaviour is intended, run this test with RECORD_DIGESTS=1."
    );
}

#[test]
fn swarm_runs_match_their_digests() {
    let line = |seed| match Script::draw(seed).digest() {
        Ok(digest) => format!("{digest} {seed}"),
        Err(failure) => panic!("seed {seed}: {failure}"),
    };
    let lines: Vec<String> = (1..=COVERING_SEEDS as u64).map(line).collect();
    compare_or_record("swarm.txt", &lines);
}

#[test]
#[ignore = "slow"]
fn slow_scenarios_match_their_digests() {
    let scenarios = SCENARIOS
        .iter()
        .filter(|it| !LARGE.contains(&it.name) && !MEDIUM.contains(&it.name));
    let lines = scenarios.map(|scenario| match scenario.digest(1) {
        Ok(digest) => format!("{digest} {}", scenario.name),
        Err(reason) => panic!("{}: {reason}", scenario.name),
    });
    compare_or_record("scenarios.txt", &lines.collect::<Vec<_>>());
}
