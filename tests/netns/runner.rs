//! Runs the tests concurrently, or reports them as skipped where namespaces are unavailable.

use std::process::ExitCode;

use libtest_mimic::{Arguments, Completion, Trial};

use crate::tools;

/// Default number of concurrent tests. They mostly wait, so the CPU count is irrelevant.
const THREADS: usize = 6;
/// The same for slow tests, whose larger clusters would saturate two cores.
const SLOW_THREADS: usize = 3;

/// A named test.
pub struct Case {
    /// The test's path.
    pub name: String,
    /// Panics on failure.
    pub run: Box<dyn Fn() + Send + Sync>,
}

/// Runs the tests that the command line selects. Those in `slow` need `--ignored`.
pub fn run(quick: Vec<Case>, slow: Vec<Case>) -> ExitCode {
    let mut arguments = Arguments::from_args();
    let runs_slow = arguments.ignored || arguments.include_ignored;
    arguments
        .test_threads
        .get_or_insert(if runs_slow { SLOW_THREADS } else { THREADS });
    let prepared = tools::prepare();
    let required = std::env::var_os("RUMORD_REQUIRE_TOOLS").is_some_and(|value| value == "1");
    let trial = |case: Case| {
        let prepared = prepared.clone();
        Trial::ignorable_test(case.name, move || match prepared {
            Ok(()) => {
                (case.run)();
                Ok(Completion::Completed)
            }
            Err(reason) if required => Err(reason.into()),
            Err(reason) => Ok(Completion::ignored_with(format!("skipped: {reason}"))),
        })
    };
    let slow = slow
        .into_iter()
        .map(|case| trial(case).with_ignored_flag(true));
    let trials = slow.chain(quick.into_iter().map(trial)).collect();
    libtest_mimic::run(&arguments, trials).exit_code()
}
