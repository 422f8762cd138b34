//! How the commands behave on terminals, in pipes and in scripts.

use std::io::{Write, pipe};
use std::process::{Command, Output, Stdio};

use serde_json::Value;
use support::{Agent, Process, Run, binary, poll};

fn rumord(arguments: &[&str]) -> Command {
    let mut command = binary::command();
    command.args(arguments);
    for variable in ["NO_COLOR", "CLICOLOR_FORCE"] {
        command.env_remove(variable);
    }
    command
}

fn url(agent: &Agent) -> String {
    format!("http://{}", agent.http)
}

/// Runs `command` with stdout or stderr connected to a closed pipe.
fn without_reader(mut command: Command, of_stderr: bool) -> Output {
    let (reader, mut writer) = pipe().unwrap();
    drop(reader);
    // Another test's child may hold the reader until it executes its program.
    poll("the pipe to close", || writer.write(b"x").err());
    match of_stderr {
        true => command.stderr(writer).stdout(Stdio::piped()),
        false => command.stdout(writer).stderr(Stdio::piped()),
    };
    Process::spawn(&mut command).output()
}

/// `rumord members | head -1` must succeed.
#[test]
fn a_closed_pipe_ends_a_command_quietly() {
    let agent = Agent::start("n1", &[]);
    let url = url(&agent);
    assert!(agent.command(&["event", "deploy"]).status.success());
    for line in [
        &["members"][..],
        &["members", "--watch"],
        &["info", "--format", "json"],
        &["explain", "n1"],
        &["reachability", "--watch"],
        &["watch", "--after", "0"],
        &["doctor"],
    ] {
        let line = [line, &["--http", &url]].concat();
        let output = without_reader(rumord(&line), false);
        assert_eq!(output.status.code(), Some(0), "{line:?} {output:?}");
        assert!(output.stderr.is_empty(), "{line:?} {output:?}");
    }
    for line in [
        &["man"][..],
        &["completions", "bash"],
        &["config", "default"],
        &["--help"],
    ] {
        let output = without_reader(rumord(line), false);
        assert_eq!(output.status.code(), Some(0), "{line:?} {output:?}");
        assert!(output.stderr.is_empty(), "{line:?} {output:?}");
    }
    // A closed stderr does not change the exit code.
    let output = without_reader(rumord(&["members", "--http", "127.0.0.1:1"]), true);
    assert_eq!(output.status.code(), Some(69), "{output:?}");
}

#[test]
fn piped_output_is_coloured_only_when_forced() {
    let agent = Agent::start("n1", &[]);
    let url = url(&agent);
    for line in [["members", "--http", &url], ["doctor", "--http", &url]] {
        let escapes = |variables: &[(&str, &str)]| {
            let mut command = rumord(&line);
            command.envs(variables.iter().copied());
            let output = command.run();
            assert!(!output.stdout.is_empty(), "{output:?}");
            output.stdout.contains(&0x1b)
        };
        assert!(!escapes(&[]), "{line:?}");
        assert!(escapes(&[("CLICOLOR_FORCE", "1")]), "{line:?}");
        assert!(
            !escapes(&[("CLICOLOR_FORCE", "1"), ("NO_COLOR", "1")]),
            "{line:?}"
        );
    }
}

#[test]
fn commands_support_json_output() {
    let mut agent = Agent::start("n1", &[]);
    let own = agent.gossip.clone();
    for line in [
        &["members"][..],
        &["explain", "n1"],
        &["info"],
        &["reachability"],
        &["doctor"],
        &["wait", "--alive", "1", "--converged"],
        &["tags", "set", "zone=a"],
        &["tags", "unset", "zone"],
        &["service", "add", "web", "--port", "8080"],
        &["service", "remove", "web"],
        &["maintenance", "on", "--for", "60s"],
        &["maintenance", "off"],
        &["event", "deploy", "v1"],
        &["outbox", "list"],
        &["join", &own],
        &["leave"],
    ] {
        let output = agent.command(&[line, &["--format", "json"]].concat());
        let body: Result<Value, _> = serde_json::from_slice(&output.stdout);
        assert!(
            body.is_ok_and(|body| body.is_object()),
            "{line:?} {output:?}"
        );
    }
    agent.wait_for_end();
}

#[test]
fn the_member_columns_keep_their_order() {
    let agent = Agent::start("n1", &[]);
    let output = agent.command(&["members"]);
    let text = String::from_utf8_lossy(&output.stdout);
    let heading: Vec<&str> = text
        .lines()
        .next()
        .unwrap_or_default()
        .split_whitespace()
        .collect();
    let promised = [
        "NAME",
        "ADDRESS",
        "STATUS",
        "GENERATION",
        "INCARNATION",
        "PHI",
        "RTT",
        "SINCE",
        "TAGS",
    ];
    assert_eq!(heading[..promised.len()], promised);
}

/// Every error is one line on stderr, prefixed with the program's name.
#[test]
fn errors_are_one_line_with_the_exit_code_of_their_kind() {
    let agent = Agent::start("n1", &[]);
    let url = url(&agent);
    let token = "/nonexistent/token";
    for (code, line) in [
        (1, &["explain", "nobody", "--http", &url][..]),
        (1, &["forget", "nobody", "--http", &url]),
        (
            1,
            &["wait", "--alive", "9", "--timeout", "10ms", "--http", &url],
        ),
        (1, &["top", "--http", &url]),
        (2, &["members", "--status", "gone"]),
        (2, &["members", "--http", "ftp://x"]),
        (2, &["nonsense"]),
        (69, &["doctor", "--http", "127.0.0.1:1"]),
        (69, &["keys", "list", "--http", "127.0.0.1:1"]),
        (78, &["info", "--token-file", token, "--http", &url]),
        (78, &["config", "check", "/nonexistent/file"]),
    ] {
        let output = rumord(line).run();
        let error = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{line:?} {error}");
        assert!(error.starts_with("rumord: "), "{line:?} {error}");
        assert_eq!(error.lines().count(), 1, "{line:?} {error}");
    }
}

#[test]
fn top_requires_a_terminal() {
    let output = rumord(&["top"]).run();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(error.contains("must be a terminal"), "{error}");
    assert!(error.contains("rumord members --watch"), "{error}");
    assert!(output.stdout.is_empty());
}

#[test]
fn completions_and_the_manual_have_every_command() {
    let text = |line: &[&str]| {
        let output = rumord(line).run();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    let manual = text(&["man"]);
    let scripts = ["bash", "zsh", "fish"].map(|shell| (shell, text(&["completions", shell])));
    for command in ["top", "doctor", "members"] {
        for (shell, script) in &scripts {
            assert!(script.contains(command), "{command} in {shell}");
        }
        assert!(manual.contains(&format!("rumord\\-{command}")), "{command}");
    }
    assert!(
        manual.contains("hide columns in this order"),
        "the layout rules of top"
    );
}
