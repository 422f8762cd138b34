//! Runs the tests concurrently, or reports them as skipped where namespaces are unavailable.

use std::fs::{self, File};
use std::process::{Command, ExitCode};

use libtest_mimic::{Arguments, Completion, Failed, Trial};
use support::cpu::Slots;
use support::watchdog::Watched;
use support::{Dir, netns, tools};

/// Default number of concurrent tests. They mostly wait, so the CPU count is irrelevant.
const THREADS: usize = 16;
/// Concurrent tests with client load. Each takes about a third of a core and has tight deadlines.
static LOADED: Slots = Slots::new(2);
/// Concurrent tests beside those, in a run that includes slow tests.
static IDLE: Slots = Slots::new(4);

/// A named test.
pub struct Case {
    /// The test's path.
    pub name: String,
    /// Panics on failure.
    pub run: Box<dyn Fn() + Send + Sync>,
}

/// Runs the tests that the command line selects. Those in `slow` and `loaded` need `--ignored`.
pub fn run(quick: Vec<Case>, slow: Vec<Case>, loaded: Vec<Case>) -> ExitCode {
    let mut arguments = Arguments::from_args();
    let runs_slow = arguments.ignored || arguments.include_ignored;
    arguments.test_threads.get_or_insert(THREADS);
    let prepared = netns::prepare();
    let captures = !arguments.nocapture;
    let trial = |case: Case, slots: Option<&'static Slots>| {
        let prepared = prepared.clone();
        Trial::ignorable_test(case.name.clone(), move || {
            let _slot = slots.map(Slots::acquire);
            match prepared {
                Ok(()) if captures => run_captured(&case.name),
                Ok(()) => {
                    let _watched = Watched::new(&case.name);
                    (case.run)();
                    Ok(Completion::Completed)
                }
                Err(reason) if tools::are_required() => Err(reason.into()),
                Err(reason) => Ok(Completion::ignored_with(format!("skipped: {reason}"))),
            }
        })
    };
    let mut trials = Vec::new();
    for (cases, slots, is_ignored) in [
        (loaded, Some(&LOADED), true),
        (slow, Some(&IDLE), true),
        (quick, runs_slow.then_some(&IDLE), false),
    ] {
        let group = cases.into_iter().map(|case| trial(case, slots));
        trials.extend(group.map(|trial| trial.with_ignored_flag(is_ignored)));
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
