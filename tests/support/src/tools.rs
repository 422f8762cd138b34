//! Finds and runs the external programs that tests use.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use crate::{Run, binary};

/// A file of the repository.
pub fn repository(path: &str) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2);
    let root = root.expect("this crate is in tests/support");
    root.join(path).display().to_string()
}

/// The path of `program`, if it is installed.
pub fn find(program: &str) -> Option<PathBuf> {
    std::env::split_paths(&search_path())
        .map(|dir| dir.join(program))
        .find(|file| file.is_file())
}

/// The path of `program`, which must be installed. Mark the test with `#[ignore = "needs PROGRAM"]`.
#[track_caller]
pub fn require(program: &str) -> PathBuf {
    let Some(path) = find(program) else {
        panic!("{program} is not on the PATH; `.ci/run` installs it");
    };
    path
}

/// `PATH` and the directories of daemons, which ordinary users do not have on it.
fn search_path() -> String {
    std::env::var("PATH").unwrap_or_default() + ":/usr/sbin:/sbin"
}

/// A command that is searched in the same directories as [`find`].
pub fn command(program: &str) -> Command {
    let mut command = Command::new(program);
    command.env("PATH", search_path()).envs([binary::IN_MEMORY]);
    command
}

/// A command prefix that shifts only the wall clock, by a setting such as `FAKETIME=+5m`.
///
/// The library is preloaded directly because the `faketime` program refuses to start if a killed
/// process with the same PID used it before.
pub fn with_fake_clock(setting: &str) -> [&str; 4] {
    require("faketime");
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
