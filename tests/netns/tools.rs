//! Runs the system programs that build test networks.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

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
    let program = std::env::current_exe().expect("this program has a path");
    let error = command("unshare")
        .args(as_root)
        .arg(program)
        .args(std::env::args_os().skip(1))
        .env(INSIDE, "1")
        .exec();
    Err(format!("cannot start `unshare`: {error}"))
}

/// A command that is also searched in the sbin directories.
pub fn command(program: &str) -> Command {
    let path = std::env::var("PATH").unwrap_or_default();
    let mut command = Command::new(program);
    command.env("PATH", format!("{path}:/usr/sbin:/sbin"));
    command
}

/// Creates namespaces of these kinds and runs `script` in them. The returned process holds them
/// until its stdin closes.
pub fn hold(kinds: &[&str], script: &str) -> Child {
    let mut holder = command("unshare")
        .args(kinds)
        .args([
            "--",
            "sh",
            "-c",
            &format!("{script} && echo up && exec cat"),
        ])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("`unshare` starts");
    let stdout = holder.stdout.as_mut().expect("it is piped");
    let mut line = String::new();
    BufReader::new(stdout)
        .read_line(&mut line)
        .expect("it writes");
    assert_eq!(line, "up\n", "`{script}` in namespaces of its own");
    holder
}

/// Runs `program` with `input`, and panics with its stderr on failure.
pub fn run(program: &str, arguments: &[&str], input: &str) {
    let mut child = command(program)
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap_or_else(|error| panic!("{program}: {error}"));
    let mut stdin = child.stdin.take().expect("it is piped");
    stdin.write_all(input.as_bytes()).expect("it reads");
    drop(stdin);
    let output = child.wait_with_output().expect("it is ours");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success(),
        "{program} {arguments:?}: {said}\n{input}"
    );
}

fn succeeds(program: &str, arguments: &[&str]) -> bool {
    let mut command = command(program);
    command.args(arguments).stdin(Stdio::null());
    let status = command.stdout(Stdio::null()).stderr(Stdio::null()).status();
    status.is_ok_and(|status| status.success())
}
