//! Finds and runs the external programs that tests use.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use crate::Run;

/// Set to 1 to fail a test instead of skipping it.
const REQUIRE: &str = "RUMORD_REQUIRE_TOOLS";

/// A file of the repository.
pub fn repository(path: &str) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2);
    let root = root.expect("this crate is in tests/support");
    root.join(path).display().to_string()
}

/// Whether [`find`] finds `program`.
pub fn has(program: &str, package: &str) -> bool {
    find(program, package).is_some()
}

/// The path of `program`. If it is missing, [`skip`] names the Debian `package` to install.
pub fn find(program: &str, package: &str) -> Option<PathBuf> {
    find_with_hint(program, &format!("apt-get install {package}"))
}

/// Like [`find`], with a `hint` on how to install the program.
pub fn find_with_hint(program: &str, hint: &str) -> Option<PathBuf> {
    let found = std::env::split_paths(&search_path()).find_map(|dir| {
        let file = dir.join(program);
        file.is_file().then_some(file)
    });
    if found.is_none() {
        skip(&format!("{program} is not installed ({hint})"));
    }
    found
}

/// `PATH` and the directories of daemons, which ordinary users do not have on it.
fn search_path() -> String {
    std::env::var("PATH").unwrap_or_default() + ":/usr/sbin:/sbin"
}

/// A command that is searched in the same directories as [`find`].
pub fn command(program: &str) -> Command {
    let mut command = Command::new(program);
    command.env("PATH", search_path());
    command
}

/// Whether a test must fail instead of being skipped.
pub fn are_required() -> bool {
    std::env::var_os(REQUIRE).is_some_and(|value| value == "1")
}

/// Whether this user can create user, network and PID namespaces. If not, calls [`skip`].
pub fn has_namespaces() -> bool {
    let arguments = ["--map-root-user", "--net", "--pid", "--fork", "true"];
    let available = Command::new("unshare").args(arguments).succeeds();
    if !available {
        skip("cannot create namespaces with unshare");
    }
    available
}

/// Reports that the current test is skipped, or fails it if `RUMORD_REQUIRE_TOOLS=1`.
pub fn skip(reason: &str) {
    assert!(!are_required(), "{reason}, and {REQUIRE}=1");
    let thread = std::thread::current();
    let test = thread.name().unwrap_or_default();
    // The harness would capture the output of `eprintln!`.
    let _ = writeln!(std::io::stderr(), "skipped {test}: {reason}");
}

/// A command prefix that shifts only the wall clock, by a setting such as `FAKETIME=+5m`.
///
/// The library is preloaded directly because the `faketime` program refuses to start if a killed
/// process with the same PID used it before.
pub fn with_fake_clock(setting: &str) -> [&str; 4] {
    [
        "env",
        "LD_PRELOAD=/usr/$LIB/faketime/libfaketime.so.1",
        "FAKETIME_DONT_FAKE_MONOTONIC=1",
        setting,
    ]
}

/// A wall clock whose offset can be changed while programs use it.
pub struct AdjustableClock {
    dir: crate::Dir,
    setting: String,
}

impl AdjustableClock {
    /// Creates a clock with an offset such as `+2h`.
    pub fn new(offset: &str) -> Self {
        let dir = crate::Dir::new();
        let setting = format!("FAKETIME_TIMESTAMP_FILE={}", dir.write("offset", offset));
        AdjustableClock { dir, setting }
    }

    /// Replaces the offset atomically.
    pub fn set(&self, offset: &str) {
        std::fs::rename(self.dir.write("next", offset), self.dir.path("offset"))
            .expect("set the clock");
    }

    /// The command prefix that runs a program with this clock.
    pub fn wrapper(&self) -> Vec<&str> {
        [
            &with_fake_clock(&self.setting)[..],
            &["FAKETIME_NO_CACHE=1"],
        ]
        .concat()
    }
}

/// Runs `program` to completion with `input` on stdin.
pub fn run(program: &str, arguments: &[&str], input: &str) -> Output {
    command(program)
        .args(arguments)
        .run_with_input(input.as_bytes())
}

/// Asserts that the program succeeded and returns its stdout.
#[track_caller]
pub fn clean(output: &Output) -> String {
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stdout}\n{errors}");
    stdout
}

/// Asserts that the program exited with `code` and returns its stderr.
#[track_caller]
pub fn failed(output: &Output, code: i32) -> String {
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}
