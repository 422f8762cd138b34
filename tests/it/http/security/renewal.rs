//! Long-running commands outlast the renewal of certificates and tokens.

use std::process::Stdio;

use rustix::process::Signal;
use support::tools::clean;
use support::{Agent, Dir, Lines, Process, binary, poll};

use super::files::{Authority, program};

/// A running command.
struct Watch {
    process: Process,
    stdout: Lines,
    stderr: Lines,
}

impl Watch {
    fn start(line: &str, flags: &[&str]) -> Self {
        let mut command = binary::command();
        command.args(line.split(' ')).args(flags);
        let mut process = Process::spawn(command.stdout(Stdio::piped()).stderr(Stdio::piped()));
        Watch {
            stdout: Lines::of(&mut process.stdout),
            stderr: Lines::of(&mut process.stderr),
            process,
        }
    }

    fn expect_output(&mut self, words: &str) {
        self.stdout.wait_for(words, |line| line.contains(words));
    }

    fn expect_message(&mut self, words: &str) {
        self.stderr.wait_for(words, |line| line.contains(words));
    }
}

#[test]
fn commands_follow_an_agent_that_returns_with_a_renewed_certificate() {
    let dir = Dir::new();
    let authority = Authority::new("ca");
    let [certificate, key] = authority.server(&dir, "server");
    let mut agent = Agent::start("n1", &["--tls-cert", &certificate, "--tls-key", &key]);
    let settings = format!(
        "tls_cert = '{certificate}'\ntls_key = '{key}'\nhttp = '{}'",
        agent.http
    );
    let flags = ["--config", &dir.write("rumord.toml", &settings)];

    let mut wait = Watch::start("wait --service web --timeout 5m", &flags);
    let mut watches = [
        "service watch web",
        "members --watch",
        "reachability --watch",
        "watch --after 0",
    ]
    .map(|line| Watch::start(line, &flags));
    clean(&program(&["event", "first", flags[0], flags[1]], &[]));
    watches.iter_mut().for_each(|watch| watch.expect_output(""));

    agent.kill();
    watches
        .iter_mut()
        .for_each(|watch| watch.expect_message("Connection refused"));

    // The agent has the whole new certificate, while the commands can read only half of it.
    let [renewed, key] = authority.server(&dir, "renewed");
    let pem = std::fs::read_to_string(&renewed).unwrap();
    dir.write("server.crt", &pem[..pem.len() / 2]);
    let _agent = Agent::start(
        "n1",
        &[
            "--tls-cert",
            &renewed,
            "--tls-key",
            &key,
            "--http",
            &agent.http,
            "--service=web=8080",
        ],
    );
    watches
        .iter_mut()
        .for_each(|watch| watch.expect_message("TLS connection"));

    dir.write("server.crt", &pem);
    clean(&program(&["event", "second", flags[0], flags[1]], &[]));
    watches
        .iter_mut()
        .for_each(|watch| watch.expect_message("reconnected"));
    watches[0].expect_output("8080");
    assert!(wait.process.wait_for_end().success());
}

#[test]
fn a_half_written_token_ends_no_watch_but_a_revoked_or_wrong_one_does() {
    let dir = Dir::new();
    let write =
        |file, letter: &str, length| dir.secret(file, &format!("ops:{}", letter.repeat(length)));
    let accepted = write("accepted", "a", 32);
    let agent = Agent::start(
        "n1",
        &["--http-token-file", &accepted, "--http-reads=authenticated"],
    );
    let start = |file: &str| {
        Watch::start(
            "service watch web",
            &["--http", &agent.http, "--token-file", file],
        )
    };
    let add = |port| {
        let line = format!("service add web --port {port} --token-file {accepted}");
        poll("the reload", || {
            agent.command_line(&line).status.success().then_some(())
        });
    };

    let mut renewed = start(&write("renewed", "a", 32));
    let mut revoked = start(&write("revoked", "a", 32));
    let mut wrong = start(&write("wrong", "c", 32));
    renewed.expect_output("instances");
    revoked.expect_output("instances");
    assert_eq!(wrong.process.wait_for_end().code(), Some(1));

    dir.secret("renewed", "");
    write("accepted", "b", 32);
    agent.signal(Signal::HUP);
    add(8080);
    assert_eq!(revoked.process.wait_for_end().code(), Some(1));
    renewed.expect_message("contains no token");

    write("renewed", "b", 20);
    renewed.expect_message("invalid token");
    write("renewed", "b", 32);
    add(8081);
    renewed.expect_output(r#""port":8081"#);
}

#[test]
fn changed_settings_do_not_move_a_watch_to_another_agent() {
    let dir = Dir::new();
    let point_to = |agent: &Agent| dir.write("rumord.toml", &format!("http = '{}'", agent.http));
    let mut agent = Agent::start("n1", &["--service=web=8080"]);
    let other = Agent::start("other", &["--service=web=9090"]);
    let mut watch = Watch::start("service watch web", &["--config", &point_to(&agent)]);
    watch.expect_output(r#""port":8080"#);

    point_to(&other);
    agent.kill();
    watch.expect_message("Connection refused");

    let _agent = Agent::start("n1", &["--http", &agent.http, "--service=web=8081"]);
    watch.expect_output(r#""port":8081"#);
}
