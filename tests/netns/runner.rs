//! Runs the tests concurrently.

use std::fs::{self, File};
use std::process::{Command, ExitCode};

use libtest_mimic::{Arguments, Completion, Failed, Trial};
use support::cpu::Slots;
use support::watchdog::Watched;
use support::{Dir, netns};

/// Concurrent tests with client load. Each takes about a third of a core and has tight deadlines.
static LOADED: Slots = Slots::new(2);
/// Concurrent tests beside those. They mostly wait, so the CPU count is irrelevant.
static IDLE: Slots = Slots::new(IDLE_SLOTS);
const IDLE_SLOTS: usize = 4;

/// A named test.
pub struct Case {
    /// The test's path.
    pub name: String,
    /// Panics on failure.
    pub run: Box<dyn Fn() + Send + Sync>,
}

/// Runs the tests that the command line selects. They are all ignored by default, and `--skip '[slow]'` leaves
/// only the quick ones.
pub fn run(quick: Vec<Case>, slow: Vec<Case>, loaded: Vec<Case>) -> ExitCode {
    let mut arguments = Arguments::from_args();
    // The loaded tests come first, and each holds a thread while it waits for its slot.
    arguments
        .test_threads
        .get_or_insert(loaded.len() + IDLE_SLOTS);
    let runs_ignored = arguments.ignored || arguments.include_ignored;
    let prepared = runs_ignored.then(netns::prepare);
    let captures = !arguments.nocapture;

    let trial = |case: Case, slots: &'static Slots| {
        let prepared = prepared.clone();
        let trial = Trial::ignorable_test(case.name.clone(), move || {
            let _slot = slots.acquire();
            match prepared {
                None => Ok(Completion::ignored_with("needs ip, nft and namespaces")),
                Some(Err(reason)) => Err(reason.into()),
                Some(Ok(())) if captures => run_captured(&case.name),
                Some(Ok(())) => {
                    let _watched = Watched::new(&case.name);
                    (case.run)();
                    Ok(Completion::Completed)
                }
            }
        });
        // The harness prints a reason only for a test that ignores itself.
        trial.with_ignored_flag(runs_ignored)
    };

    let mut trials = Vec::new();
    for (cases, slots, kind) in [
        (loaded, &LOADED, "slow"),
        (slow, &IDLE, "slow"),
        (quick, &IDLE, ""),
    ] {
        trials.extend(cases.into_iter().map(|it| trial(it, slots).with_kind(kind)));
    }
    libtest_mimic::run(&arguments, trials).exit_code()
}

/// Runs one test in a child process, because this harness cannot capture output. The error is
/// everything that the test and its agents printed. The child's watchdog limits the wait.
fn run_captured(name: &str) -> Result<Completion, Failed> {
    let dir = Dir::new();
    let output = File::create(dir.path("output"))?;
    let status = Command::new(std::env::current_exe()?)
        .args(["--exact", name, "--include-ignored", "--nocapture"])
        .stdout(output.try_clone()?)
        .stderr(output)
        .status()?;
    let output = String::from_utf8_lossy(&fs::read(dir.path("output"))?).into_owned();
    match status.success() && output.contains("1 passed") {
        true => Ok(Completion::Completed),
        false => Err(output.into()),
    }
}
