//! Finds and runs the external programs that tests use.

use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

/// Set where a missing program is a failure, and not a reason to skip a test.
const REQUIRE: &str = "RUMORD_REQUIRE_TOOLS";

/// A file of the repository.
pub fn repository(path: &str) -> String {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join(path);
    path.to_str().expect("a plain path").to_owned()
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
    let path = std::env::var_os("PATH").unwrap_or_default();
    // Daemons are not on the PATH of ordinary users.
    let mut dirs = std::env::split_paths(&path).chain(["/usr/sbin".into(), "/sbin".into()]);
    let found = dirs.find_map(|dir| {
        let file = dir.join(program);
        file.is_file().then_some(file)
    });
    if found.is_none() {
        skip(&format!("{program} is not installed ({hint})"));
    }
    found
}

/// Whether this user can create user, network and PID namespaces. If not, calls [`skip`].
pub fn has_namespaces() -> bool {
    let arguments = ["--map-root-user", "--net", "--pid", "--fork", "true"];
    let output = Command::new("unshare").args(arguments).output();
    let available = output.is_ok_and(|output| output.status.success());
    if !available {
        skip("cannot create namespaces with unshare");
    }
    available
}

/// Reports that the current test is skipped, or fails it if `RUMORD_REQUIRE_TOOLS=1`.
pub fn skip(reason: &str) {
    let required = std::env::var_os(REQUIRE).is_some_and(|value| value == "1");
    assert!(!required, "{reason}, and {REQUIRE}=1");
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

/// Runs `program` to completion with `input` on stdin.
pub fn run(program: &str, arguments: &[&str], input: &str) -> Output {
    let mut child = Command::new(program)
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("it is installed");
    let mut stdin = child.stdin.take().expect("it is piped");
    // A program that fails early closes its stdin.
    let _ = stdin.write_all(input.as_bytes());
    drop(stdin);
    child.wait_with_output().expect("it ends")
}

/// Asserts that the program succeeded and returns its stdout.
pub fn clean(output: &Output) -> String {
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{said}\n{errors}");
    said
}
