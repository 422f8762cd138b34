//! A private network namespace, where every port is free and the loopback counters include only
//! the benchmark's traffic.

use std::os::unix::process::CommandExt;
use std::process::{self, Command};

use crate::flags::Flags;

/// Passed to the copy of this program that runs in the namespace.
const IN_NAMESPACE: &str = "--in-namespace";

/// Re-executes this program in a new namespace, unless that has already happened.
pub fn enter(flags: &Flags) {
    if flags.has(IN_NAMESPACE) {
        return;
    }
    let error = Command::new("unshare")
        .args(["--map-root-user", "--net", "sh", "-c"])
        .args([r#"ip link set lo up && exec "$@""#, "sh"])
        .arg(std::env::current_exe().expect("find this executable"))
        .args(std::env::args_os().skip(1))
        .arg(IN_NAMESPACE)
        .exec();
    eprintln!("cannot run unshare (from util-linux): {error}");
    process::exit(2)
}
