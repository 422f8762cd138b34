//! Runs the files in `scenarios/`, and one generated scenario.

use std::path::PathBuf;

use support::tools;

use crate::chaos::plan;
use crate::chaos::play::play;
use crate::chaos::scenario::Scenario;
use crate::runner::Case;

/// Seed of the generated scenario.
const RNG_SEED: u64 = 1;

/// One test per scenario file.
pub fn cases() -> Vec<Case> {
    let directory = tools::repository("tests/netns/scenarios");
    let entries = std::fs::read_dir(&directory).unwrap();
    let files = entries.map(|entry| entry.unwrap().path());
    let mut files: Vec<PathBuf> = files.collect();
    files.sort();
    assert!(!files.is_empty(), "no scenario in {directory}");
    files.into_iter().map(of_file).collect()
}

fn of_file(path: PathBuf) -> Case {
    let stem = path
        .file_stem()
        .map(|stem| stem.to_string_lossy().into_owned());
    Case {
        name: format!("scenario_files::{}", stem.unwrap_or_default()),
        run: Box::new(move || must_hold(&Scenario::read(&path).unwrap())),
    }
}

/// A seeded scenario with every kind of fault. `cargo bench --bench soak` runs longer ones.
pub fn a_minute_of_faults_from_a_seed() {
    let input = plan::draw(RNG_SEED, 1.0, plan::NODES_MIN);
    must_hold(&Scenario::parse(&input).unwrap());
}

fn must_hold(scenario: &Scenario) {
    let outcome = play(scenario);
    assert!(outcome.passed(), "{}\n{outcome}", scenario.about);
    println!("{}\n{outcome}", scenario.about);
}
