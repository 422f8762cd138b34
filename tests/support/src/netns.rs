//! Test networks of Linux network namespaces.

mod host;
mod lab;

use std::os::unix::process::CommandExt;
use std::process::Stdio;

use crate::tools::{self, command};
use crate::{Lines, Process, Run};

pub use host::{Host, status};
pub use lab::{Lab, Namespace, on_all, v4, v6};

/// Program, an argument that does nothing, and the Debian package that holds it.
const PROGRAMS: [(&str, &str, &str); 5] = [
    ("ip", "-V", "iproute2"),
    ("nft", "--version", "nftables"),
    ("unshare", "--version", "util-linux"),
    ("nsenter", "--version", "util-linux"),
    ("mount", "--version", "mount"),
];
/// Set for the process that runs inside a user namespace, so that it does not make another.
const INSIDE: &str = "NETNS_TESTS_INSIDE_USER_NAMESPACE";

/// Checks that this process can create network namespaces. An unprivileged process re-executes
/// itself in a user namespace, where it can. The error says what is missing.
pub fn prepare() -> Result<(), String> {
    let missing: Vec<String> = PROGRAMS
        .iter()
        .filter(|(program, argument, _)| !succeeds(program, &[argument]))
        .map(|(program, _, package)| format!("`{program}` (apt-get install {package})"))
        .collect();
    if !missing.is_empty() {
        return Err(format!("missing {}", missing.join(", ")));
    }
    // Some hosts allow a namespace but not its configuration, so try both.
    let trial = [
        "--net",
        "--mount",
        "sh",
        "-c",
        "ip link add v0 type veth peer name v1 && ip link add b0 type bridge && nft add table inet t",
    ];
    if succeeds("unshare", &trial) {
        return Ok(());
    }
    let as_root = ["--user", "--map-root-user"];
    if std::env::var_os(INSIDE).is_some() || !succeeds("unshare", &[&as_root[..], &trial].concat())
    {
        return Err(
            "this user cannot create network namespaces: run as root (in a container, with \
                    CAP_SYS_ADMIN and CAP_NET_ADMIN) or allow unprivileged user namespaces"
                .into(),
        );
    }
    let program = std::env::current_exe().expect("find this executable");
    let error = command("unshare")
        .args(as_root)
        .arg(program)
        .args(std::env::args_os().skip(1))
        .env(INSIDE, "1")
        .exec();
    Err(format!("cannot start `unshare`: {error}"))
}

/// Creates namespaces of these kinds and runs `script` in them. The returned process holds them
/// until its stdin closes.
pub fn hold(kinds: &[&str], script: &str) -> Process {
    let held = format!("{script} && echo up && exec cat");
    let mut unshare = command("unshare");
    unshare.args(kinds).args(["--", "sh", "-c", &held]);
    let mut holder = Process::spawn(unshare.stdin(Stdio::piped()).stdout(Stdio::piped()));
    let line = Lines::of(&mut holder.stdout).next();
    assert_eq!(
        line.as_deref(),
        Some("up"),
        "`{script}` failed in new namespaces"
    );
    holder
}

/// Runs `program` with `script` on stdin, and panics on failure.
fn configure(program: &str, arguments: &[&str], script: &str) {
    let output = tools::run(program, arguments, script);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success(),
        "{program} {arguments:?}: {stderr}\n{script}"
    );
}

fn succeeds(program: &str, arguments: &[&str]) -> bool {
    command(program).args(arguments).succeeds()
}
