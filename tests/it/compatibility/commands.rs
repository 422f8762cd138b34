//! The commands of one version with the agents of the other. An upgrade installs the command before it
//! restarts the agent, and an operator's machine may be upgraded before or after the cluster.

use std::process::{Output, Stdio};

use support::tools::{self, clean, failed};
use support::{Agent, Cluster, Dir, Lines, Process, Run, binary, own_address, poll, release};

/// Commands in the order in which they run on `n1`, each with a part of its output.
const SUCCESSES: &[(&str, &str)] = &[
    ("members", "n3"),
    ("members --format json", r#""n3""#),
    ("info", "n1"),
    ("explain n2", "n2"),
    ("reachability", ""),
    ("tags set zone=a", ""),
    ("members --tag zone=a", "n1"),
    ("service add web --port 80 --tag v=2 --check-ttl 1h", "web"),
    ("service report service:web passing", "passing"),
    ("wait --service web --member n1 --converged", ""),
    ("service list --nearby", "web"),
    ("service summary", "web"),
    ("ring user-1 --service web", "n1"),
    ("event deploy v1", "deploy"),
    ("query name", "n2"),
    ("history", "n2"),
    ("outbox list", ""),
    ("keys list", "yes"),
    ("voters", "leader"),
    ("lock job -- echo locked", "locked"),
    ("locks", ""),
    ("maintenance on --for 1m", "maintenance"),
    ("maintenance off", ""),
];

/// Commands that fail, with their exit codes.
const FAILURES: &[(&str, i32)] = &[
    ("tags set =1", 2),
    ("members --status bogus", 2),
    ("forget nobody", 1),
    ("explain nobody", 1),
    ("outbox redrive 9", 1),
    ("wait --alive 5 --timeout 100ms", 1),
];

/// The command `line` of `program`, for `agent`.
fn command(program: &str, agent: &Agent, line: &str) -> std::process::Command {
    let mut command = binary::isolated(program);
    command
        .env("RUMORD_HTTP", &agent.http)
        .args(line.split(' '));
    command
}

fn operate(commands: &str, agents: &str) {
    let cluster = Cluster::new(&["--event-handler", "query:name=echo present"]);
    let cluster = cluster.voters(3).encrypted().program(agents);
    // `rumord restart` expects the agent back on the same port.
    let http = format!("{}:7481", own_address().ip());
    let n1 = cluster.launch(0, &["--http", &http]);
    let [_n2, mut n3] = [1, 2].map(|index| cluster.launch(index, &["--join", &n1.gossip]));
    let run = |line: &str| -> Output { command(commands, &n1, line).run() };

    clean(&run("wait --alive 3 --converged"));
    for line in ["voters init n1 n2 n3", "lock job -- true", "doctor"] {
        poll(line, || run(line).status.success().then_some(()));
    }
    for (line, expected) in SUCCESSES {
        let printed = clean(&run(line));
        assert!(printed.contains(expected), "{line}: {printed}");
    }
    for &(line, code) in FAILURES {
        failed(&run(line), code);
    }

    let mut watch = command(commands, &n1, "service watch web");
    let mut watch = Process::spawn_logged("watch", watch.stdout(Stdio::piped()));
    let mut lists = Lines::of(&mut watch.stdout);
    lists.wait_for("the instance", |list| list.contains(r#""port":80"#));
    clean(&run("service disable web"));
    lists.wait_for("no instance", |list| list.contains(r#""instances":[]"#));
    clean(&run("service remove web"));

    assert!(clean(&run("restart")).contains("acknowledged by"));
    clean(&run("wait --alive 3 --converged"));

    n3.kill();
    poll("the death", || {
        let report = String::from_utf8(run("doctor").stdout).unwrap();
        report.contains("dead since").then_some(())
    });
    assert!(clean(&run("forget n3")).contains("n3"));
    clean(&run("leave"));
}

#[test]
#[ignore = "needs the last release"]
fn commands_operate_the_agents_of_the_last_release() {
    operate(binary::path(), &release::last_program());
}

#[test]
#[ignore = "needs the last release"]
fn commands_of_the_last_release_operate_the_agents() {
    operate(&release::last_program(), binary::path());
}

#[test]
#[ignore = "needs the last release"]
fn the_settings_file_of_the_last_release_is_accepted() {
    let defaults = tools::run(&release::last_program(), &["config", "default"], "");
    let dir = Dir::new();
    let file = dir.write("rumord.toml", &clean(&defaults));
    clean(&binary::run(
        &["config", "check", &file],
        &[binary::INSECURE],
    ));
}
