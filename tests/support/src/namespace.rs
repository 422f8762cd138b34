//! A private network namespace, where every port is free and the loopback counters include only
//! the traffic of one benchmark or test.

use std::os::unix::process::CommandExt;
use std::process::{self, Command};
use std::{env, thread};

use crate::flags::Flags;
use crate::{Dir, Run, tools};

/// Passed to the copy of this program that runs in the namespace.
const IN_NAMESPACE: &str = "--in-namespace";
/// Set in the copy of a test program that runs in the namespace.
const INSIDE: &str = "TEST_IN_NAMESPACE";

/// Re-executes this program in a new namespace, unless that has already happened.
pub fn enter(flags: &Flags) {
    if flags.has(IN_NAMESPACE) {
        return;
    }
    // A user namespace may not rewrite packets, and root does not need one.
    let is_root = rustix::process::geteuid().is_root();
    let error = Command::new("unshare")
        .args((!is_root).then_some("--map-root-user"))
        .args(["--net", "sh", "-c"])
        .args([r#"ip link set lo up && exec "$@""#, "sh"])
        .arg(env::current_exe().expect("find this executable"))
        .args(env::args_os().skip(1))
        .arg(IN_NAMESPACE)
        .exec();
    eprintln!("cannot run unshare (from util-linux): {error}");
    process::exit(2)
}

/// Runs the calling test again in namespaces with only loopback, whose processes end with it. Only
/// that copy calls `test`.
pub fn isolate(test: impl FnOnce()) {
    if env::var_os(INSIDE).is_some() {
        return test();
    }
    tools::require("ip");

    let dir = Dir::new();
    let settings = dir.write("resolv.conf", "nameserver 127.0.0.1\n");
    let script = r#"ip link set lo up && mount --bind "$0" /etc/resolv.conf && "$@""#;
    let mut command = tools::command("unshare");
    command.args([
        "--map-root-user",
        "--net",
        "--pid",
        "--mount-proc",
        "--kill-child",
    ]);
    command.args(["sh", "-c", script, &settings]);
    command.arg(env::current_exe().expect("find this executable"));
    command.args([
        "--exact",
        thread::current().name().expect("a test's thread"),
    ]);
    command.args(["--include-ignored", "--nocapture"]);
    let output = command.env(INSIDE, "1").run();
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    assert!(stdout.contains("1 passed"), "{stdout}\n{stderr}");
    print!("{stdout}");
}
