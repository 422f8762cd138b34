//! Seeds from the output of `join_command`.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::json;
use support::problems::{await_problem, failed_checks, has_problem};
use support::tools::clean;
use support::{Agent, Dir, Starting, accept, all_alive, binary, count, poll};

/// A script that counts its runs, and then does what the test has written to `action`.
struct Script {
    dir: Dir,
    command: String,
}

impl Script {
    fn new(action: &str) -> Self {
        let dir = Dir::new();
        let text = "#!/bin/sh\ncd \"${0%/*}\"\necho >>runs\n. ./action\n";
        let command = format!("sh {} --token hunter2", dir.write("seeds", text));
        let script = Script { dir, command };
        script.set(action);
        script
    }

    fn set(&self, action: &str) {
        fs::rename(self.dir.write("next", action), self.dir.path("action")).unwrap();
    }

    fn runs(&self) -> usize {
        fs::read(self.dir.path("runs")).unwrap_or_default().len()
    }

    fn await_runs(&self, runs: usize) {
        poll("further runs", || (self.runs() >= runs).then_some(()));
    }

    /// Starts an agent that logs to the script's directory.
    fn start(&self, name: &str) -> Agent {
        let wrapper = ["sh", "-c", "exec \"$@\" 2>\"$0\"", &self.dir.path("log")];
        let flags = ["--log-level", "debug", "--join-command", &self.command];
        Starting::spawn_by(&wrapper, name, &flags).ready()
    }

    fn log(&self) -> String {
        fs::read_to_string(self.dir.path("log")).unwrap()
    }
}

fn is_ready(agent: &Agent) -> bool {
    agent.get("/readyz").unwrap().status == 200
}

#[test]
fn an_agent_waits_until_the_command_names_a_member() {
    let n1 = Agent::start("n1", &[]);
    let script = Script::new("echo \"request $$ was denied\" >&2; exit 3");
    let n2 = script.start("n2");
    script.await_runs(2);
    assert!(!is_ready(&n2));
    // A reload cuts the growing pauses short.
    script.set("");
    clean(&n2.command(&["reload"]));
    poll("the empty output is logged", || {
        script.log().find("printed no addresses")
    });
    assert!(!is_ready(&n2));
    script.set(&format!(
        "printf '{}\\tNone\\t{}\\r\\n'",
        n2.gossip, n1.gossip
    ));
    all_alive([&n1, &n2]);
    n2.wait_for_status("/readyz", 200);

    let log = script.log();
    assert_eq!(
        log.matches("join_command failed (exit status: 3)").count(),
        1,
        "{log}"
    );
    assert!(
        log.contains("was denied") && !log.contains("hunter2"),
        "{log}"
    );
}

#[test]
fn a_joiner_founds_no_cluster_with_a_seed_whose_command_is_still_running() {
    let n1 = Agent::start("n1", &[]);
    let script = Script::new(&format!("sleep 2; echo {}", n1.gossip));
    let flags = ["--join-command", &script.command, "--join-retry", "1s"];
    let started = Instant::now();
    let n2 = Agent::start("n2", &flags);
    let n3 = Agent::start("n3", &["--join", &n2.gossip]);
    n3.wait_for_status("/readyz", 200);

    // n2 rightly gives up once it has waited for the command, and then `join_retry` for a stalled n1.
    let knows_n1 = n3.get("/v1/members/n1").unwrap().status == 200;
    assert!(knows_n1 || started.elapsed() >= Duration::from_secs(3));
    all_alive([&n1, &n2, &n3]);
}

#[test]
fn a_host_name_is_resolved_and_survives_invalid_output() {
    let seed = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = seed.local_addr().unwrap().port();
    let script = Script::new(&format!("echo localhost:{port}"));
    let flags = ["--bind", "127.0.0.1:0", "--join-command", &script.command];
    let agent = Agent::start("n1", &flags);
    accept(&seed);

    // The second of these runs shows that the output of the first has been handled.
    script.set("echo '<html>'");
    let runs = script.runs() + 2;
    poll("two further runs", || {
        while seed.accept().is_ok() {}
        (script.runs() >= runs).then_some(())
    });
    while seed.accept().is_ok() {}
    accept(&seed);
    assert!(!is_ready(&agent));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_reload_replaces_a_hanging_command_and_removes_one() {
    let n1 = Agent::start("n1", &[]);
    let dir = Dir::new();
    let write = |command: &str| {
        let line = format!("join_command = {command:?}\n");
        let line = if command.is_empty() { "" } else { &line };
        dir.write("rumord.toml", &format!("log_level = 'error'\n{line}"))
    };
    let pid_file = dir.path("pid");
    let hang = format!("echo $$ >{pid_file}; exec sleep 100");
    let n2 = Agent::start("n2", &["--config", &write(&hang)]);
    let reload = |command: &str| {
        write(command);
        let output = n2.command(&["reload"]);
        assert!(output.status.success(), "{output:?}");
    };
    let take_pid = || -> u32 {
        let read = || fs::read_to_string(&pid_file).ok()?.trim().parse().ok();
        let pid = poll("the command runs", read);
        fs::remove_file(&pid_file).unwrap();
        pid
    };
    let await_end = |pid: u32| {
        let stat = || fs::read_to_string(format!("/proc/{pid}/stat"));
        poll("the command is killed", || {
            (!stat().is_ok_and(|it| !it.contains(") Z "))).then_some(())
        });
    };
    let pid = take_pid();
    assert!(!is_ready(&n2));
    reload(&format!("echo {}", n1.gossip));
    all_alive([&n1, &n2]);
    await_end(pid);

    reload(&hang);
    let pid = take_pid();
    reload("");
    await_end(pid);
    assert_eq!(count(&n2.json("/v1/members"), "alive"), 2);
}

#[test]
fn a_join_request_cannot_run_a_command() {
    let dir = Dir::new();
    let (marker, agent) = (dir.path("ran"), Agent::start("n1", &[]));
    let touch = format!("touch {marker}");
    for text in [
        touch.clone(),
        format!("exec={touch}"),
        format!("$({touch})"),
    ] {
        assert_eq!(agent.command(&["join", &text]).status.code(), Some(2));
        for body in [json!({"addresses": [text]}), json!({"join_command": text})] {
            let answer = agent.post("/v1/join", &body.to_string()).unwrap();
            assert!(answer.status >= 400, "{body}: {}", answer.body);
        }
    }
    assert!(!Path::new(&marker).exists());
}

#[test]
fn cloud_auto_join_points_to_the_command_and_keeps_its_secret() {
    let dir = Dir::new();
    let cloud = "provider=aws tag_key=role secret_access_key=hun/ter2";
    let file = dir.write("rumord.toml", &format!("join = [{cloud:?}]"));
    let serf = dir.write("serf.json", &json!({"retry_join": [cloud]}).to_string());
    for output in [
        binary::run(&["agent", "--join", cloud], &[]),
        binary::run(&["agent"], &[("RUMORD_JOIN", cloud)]),
        binary::run(&["config", "check", &file], &[]),
        binary::run(&["config", "import", &serf], &[]),
    ] {
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(
            error.contains("set join_command") && !error.contains("ter2"),
            "{error}"
        );
    }
}

#[test]
fn a_check_names_a_missing_program_and_runs_nothing() {
    let dir = Dir::new();
    let check = |command: &str| {
        let file = dir.write("rumord.toml", &format!("join_command = {command:?}"));
        let output = binary::run(&["config", "check", &file], &[binary::INSECURE]);
        (
            output.status.success(),
            String::from_utf8_lossy(&output.stderr).into_owned(),
        )
    };
    let marker = dir.path("ran");
    assert_eq!(check(&format!("touch {marker}")), (true, String::new()));
    assert!(!Path::new(&marker).exists());
    let (is_valid, warning) = check("/no/such/program --token hunter2");
    assert!(
        is_valid && warning.contains("\"/no/such/program\" is missing"),
        "{warning}"
    );
    assert!(!warning.contains("hunter2"));
    assert!(!check(" ").0);
}

#[test]
fn an_agent_that_finds_only_itself_founds_a_cluster_and_keeps_running_the_command() {
    let script = Script::new("");
    let agent = script.start("n1");
    script.set(&format!("echo {}", agent.gossip));
    agent.wait_for_status("/readyz", 200);
    // At the pace of an agent with peers, these runs would outlast the wait.
    script.await_runs(5);
    let other = Agent::start("n2", &[]);
    script.set(&format!("echo {} {}", agent.gossip, other.gossip));
    all_alive([&agent, &other]);
}

#[test]
fn the_loss_of_all_peers_runs_the_command_and_its_failure_is_a_problem() {
    let seed = Agent::start("n1", &[]);
    let script = Script::new(&format!("echo {}", seed.gossip));
    let agent = script.start("n2");
    all_alive([&seed, &agent]);
    script.set("echo hunter2 >&2; exit 3");
    drop(seed);
    let problem = await_problem(&agent, "join-command-failing", "join command").to_string();
    assert!(
        problem.contains("exit status: 3") && !problem.contains("hunter2"),
        "{problem}"
    );
    assert!(failed_checks(&agent).contains("join_command failed"));

    let replacement = Agent::start("n3", &[]);
    script.set(&format!("echo {}", replacement.gossip));
    assert!(agent.command(&["reload"]).status.success());
    replacement.wait_for("n2", |table| count(table, "alive") == 2);
    assert!(!has_problem(&agent, "join-command-failing"));
}

#[test]
#[ignore = "slow"]
fn slow_the_loss_of_all_seeds_runs_the_command() {
    let seed = Agent::start("n1", &[]);
    let script = Script::new(&format!("echo {}", seed.gossip));
    let agent = script.start("n2");
    let workers = ["n3", "n4"].map(|name| Agent::start(name, &["--join", &seed.gossip]));
    all_alive([&seed, &agent, &workers[0], &workers[1]]);
    // After the third run, the pause is longer than a wait of this test.
    script.await_runs(2);
    script.await_runs(3);

    let replacement = Agent::start("n5", &[]);
    script.set(&format!("echo {}", replacement.gossip));
    drop(seed);
    replacement.wait_for("the workers", |table| count(table, "alive") == 4);
}
