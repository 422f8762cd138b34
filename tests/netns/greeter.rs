//! The processes of `examples/greeter`: three servers, and a client on a fourth host.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use support::netns::{Host, Lab, status, v4};
use support::problems::{await_problem, failed_checks, has_problem};
use support::tools::clean;
use support::{Dir, Process, binary, key_file, poll};

use crate::cluster::{alive, all_alive};

const AGENT: &str = "127.0.0.1:7481";
const BLOCKED_TIME: Duration = Duration::from_secs(30);

/// The gossip key of all members.
const KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";

/// A running `greeter`.
struct Greeter {
    process: Process,
    dir: Dir,
}

impl Greeter {
    fn start(program: &Path, host: &Host, arguments: &str) -> Self {
        let dir = Dir::new();
        let output = File::create(dir.path("output")).unwrap();
        let mut command = Command::new(program);
        if arguments.starts_with("--member") {
            command.args(["--key-file", &key_file(&dir, "key", &[KEY])]);
        }
        command.args(arguments.split(' '));
        command.stdout(output.try_clone().unwrap()).stderr(output);

        let process = host.inside(|| Process::spawn(&mut command));
        Greeter { process, dir }
    }

    fn lines_with(&self, text: &str) -> Vec<String> {
        let output = fs::read_to_string(self.dir.path("output")).unwrap();
        output
            .lines()
            .filter(|line| line.contains(text))
            .map(String::from)
            .collect()
    }

    fn await_line(&self, text: &str) {
        poll(text, || self.lines_with(text).pop());
    }

    /// Waits for further replies from each of the `servers`, over both protocols.
    fn await_replies(&self, servers: &[Greeter]) {
        for server in servers {
            for protocol in ["http", "grpc"] {
                let reply = format!(
                    "{protocol}: hello world, from process {}",
                    server.process.id()
                );
                let before = self.lines_with(&reply).len();
                poll(&reply, || {
                    (self.lines_with(&reply).len() > before).then_some(())
                });
            }
        }
    }

    /// Asserts that every call has succeeded at its first attempt.
    #[track_caller]
    fn assert_no_failure(&self) {
        assert_eq!(self.lines_with("retrying after"), [""; 0]);
        self.assert_no_failed_call();
    }

    #[track_caller]
    fn assert_no_failed_call(&self) {
        for failure in ["http failed", "grpc failed"] {
            assert_eq!(self.lines_with(failure), [""; 0]);
        }
    }

    fn stop(&mut self) {
        self.process.signal(Signal::TERM);
        assert!(
            self.process.wait_for_end().success(),
            "{:#?}",
            self.lines_with("")
        );
    }
}

/// Runs `test` with the example's binary, which Cargo puts beside the agent's. `RUMORD_TEST_GREETER` selects
/// another one.
fn with_program(test: impl FnOnce(&Path)) {
    let named = std::env::var("RUMORD_TEST_GREETER");
    test(
        named
            .unwrap_or_else(|_| binary::built("greeter", "greeter"))
            .as_ref(),
    );
}

fn start_agent(lab: &mut Lab, index: usize, extra: &[&str]) {
    let seeds = [1, 2].map(|number| v4(number).to_string());
    let flags = ["--http", AGENT, "--join", &seeds[0], "--join", &seeds[1]];
    let host = &mut lab.hosts[index];
    host.set_variable("RUMORD_KEY", KEY);
    host.start(&format!("n{}", index + 1), &[&flags, extra].concat());
}

/// Deploys each server again, and then blocks the client's gossip. `start` runs a command on a host.
fn deploy_and_isolate(
    lab: &Lab,
    start: impl Fn(usize, &str) -> Greeter,
) -> (Greeter, [Greeter; 3]) {
    let mut servers = [0, 1, 2].map(|index| start(index, "serve"));
    let client = start(3, "call");
    client.await_replies(&servers);

    for index in 0..servers.len() {
        servers[index].stop();
        servers[index] = start(index, "serve");
        client.await_replies(&servers);
    }
    client.assert_no_failure();

    lab.hosts[3].filter("th dport 7480 drop\nth sport 7480 drop");
    for host in &lab.hosts[..3] {
        host.filter(&format!("ip saddr {} th dport 7480 drop", v4(4)));
    }
    thread::sleep(BLOCKED_TIME);
    client.await_replies(&servers);

    lab.on_all(Host::clear_filter);
    (client, servers)
}

fn assert_calls_fail_only_after_the_last_stop(client: &Greeter, mut servers: [Greeter; 3]) {
    servers[0].stop();
    servers[1].stop();
    client.await_replies(&servers[2..]);
    client.assert_no_failure();

    servers[2].stop();
    client.await_line("http failed: the service has no instance");
    client.await_line("grpc failed: timed out");
}

pub fn programs_beside_agents_fail_no_request() {
    with_program(|program| {
        let dir = Dir::new();
        let mut lab = Lab::new(4);
        for index in 0..4 {
            start_agent(
                &mut lab,
                index,
                &["--data-dir", &dir.path(&index.to_string())],
            );
        }
        all_alive(&lab);

        let (client, servers) = deploy_and_isolate(&lab, |index, role| {
            Greeter::start(
                program,
                &lab.hosts[index],
                &format!("--agent {AGENT} {role}"),
            )
        });
        assert!(lab.hosts[3].events("isolated") > 0);
        all_alive(&lab);

        for host in &lab.hosts {
            clean(&host.client(&["restart"]));
        }
        lab.on_all(|host| clean(&host.client(&["restart"])));
        client.await_replies(&servers);
        client.assert_no_failure();

        // This agent loses its state.
        lab.hosts[2].kill();
        lab.hosts[3].wait_for("the crash", |table| status(table, "n3") == "dead");
        start_agent(&mut lab, 2, &[]);
        client.await_replies(&servers);

        assert_calls_fail_only_after_the_last_stop(&client, servers);
    });
}

pub fn members_fail_no_request() {
    with_program(|program| {
        let lab = Lab::new(4);
        let (client, servers) = deploy_and_isolate(&lab, |index, role| {
            let flags = format!("--member m{index} --join {} --join {} {role}", v4(1), v4(2));
            Greeter::start(program, &lab.hosts[index], &flags)
        });
        client.await_line("regained contact");
        assert_eq!(client.lines_with("lost contact").len(), 1);

        client.await_replies(&servers);
        assert_calls_fail_only_after_the_last_stop(&client, servers);
    });
}

/// Kills a server, freezes one, and lets a new version crash. `start` takes a host, a number that is unique on
/// it, and a role.
fn assert_faults_fail_no_call(start: impl Fn(usize, u16, &str) -> Greeter) {
    let mut servers = [0, 1, 2].map(|index| start(index, 0, "serve"));
    let client = start(3, 0, "call");
    client.await_replies(&servers);

    // Longer than all attempts of a call.
    let fault_time = Duration::from_secs(7);
    servers[0].process.signal(Signal::KILL);
    thread::sleep(fault_time);
    servers[0] = start(0, 0, "serve");
    client.await_replies(&servers);

    servers[1].process.signal(Signal::STOP);
    thread::sleep(fault_time);
    servers[1].process.signal(Signal::CONT);
    client.await_replies(&servers);

    let new_version = start(2, 1, "serve 0.0.0.0:8081");
    client.await_replies(std::slice::from_ref(&new_version));
    new_version.process.signal(Signal::KILL);
    thread::sleep(fault_time);
    client.await_replies(&servers);

    assert!(!client.lines_with("retrying after").is_empty());
    client.assert_no_failed_call();
}

pub fn faulty_programs_beside_agents_fail_no_call() {
    with_program(|program| {
        let mut lab = Lab::new(4);
        (0..4).for_each(|index| start_agent(&mut lab, index, &[]));
        all_alive(&lab);
        assert_faults_fail_no_call(|index, _, role| {
            Greeter::start(
                program,
                &lab.hosts[index],
                &format!("--agent {AGENT} {role}"),
            )
        });
    });
}

pub fn faulty_members_fail_no_call() {
    with_program(|program| {
        let lab = Lab::new(4);
        let seeds = format!("--join {} --join {}", v4(1), v4(2));
        assert_faults_fail_no_call(|index, number, role| {
            let flags = format!(
                "--member m{index}-{number} --bind :{} {seeds} {role}",
                7480 + number
            );
            Greeter::start(program, &lab.hosts[index], &flags)
        });
    });
}

/// Two servers and a client use their agents. The third server and another client are members.
pub fn blocked_gossip_on_all_hosts_fails_no_request() {
    with_program(|program| {
        let mut lab = Lab::new(5);
        (0..3).for_each(|index| start_agent(&mut lab, index, &[]));
        let start = |index: usize, role| {
            let flags = match lab.hosts[index].runs() {
                true => format!("--agent {AGENT} {role}"),
                false => format!("--member m{index} --cluster lab --join {} {role}", v4(1)),
            };
            Greeter::start(program, &lab.hosts[index], &flags)
        };
        let servers = [0, 1, 3].map(|index| start(index, "serve"));
        let clients = [2, 4].map(|index| start(index, "call"));
        let await_replies = || {
            clients
                .iter()
                .for_each(|client| client.await_replies(&servers))
        };
        await_replies();

        lab.on_all(|host| host.filter("th dport 7480 drop\nth sport 7480 drop"));
        thread::sleep(Duration::from_secs(60));
        await_replies();

        lab.on_all(Host::clear_filter);
        alive(&lab, 5);
        await_replies();
        clients.iter().for_each(Greeter::assert_no_failure);
    });
}

pub fn a_member_logs_each_cause_once() {
    with_program(|program| {
        let mut lab = Lab::new(3);
        start_agent(&mut lab, 0, &[]);
        start_agent(&mut lab, 1, &[]);
        all_alive(&lab);
        lab.hosts[2].filter("tcp dport 7480 drop");

        let seeds = format!("--join {AGENT} --join {} --join {}", v4(2), v4(3));
        let flags = format!("--member n1 --cluster lab --bind :7000 {seeds} serve");
        let member = Greeter::start(program, &lab.hosts[0], &flags);

        // The other addresses are retried while the first attempt on the filtered one times out.
        for cause in [
            "no response",
            "HTTP port",
            "defaults to the host name",
            "name of two processes",
        ] {
            member.await_line(cause);
            assert_eq!(
                member.lines_with(cause).len(),
                1,
                "{:#?}",
                member.lines_with("")
            );
        }

        lab.hosts[0].kill();
        member.await_line("taken over its name");
    });
}

pub fn a_loopback_address_is_a_problem_only_among_several_hosts() {
    with_program(|program| {
        let mut lab = Lab::new(2);
        start_agent(&mut lab, 0, &["--advertise", &v4(1).to_string()]);
        let flags = "--member web --cluster lab --bind 127.0.0.1:7000 --join 127.0.0.1 serve";
        let member = Greeter::start(program, &lab.hosts[0], flags);

        member.await_line("joined");
        lab.hosts[0].wait_for("the member", |table| {
            table.to_string().contains("127.0.0.1:7000")
        });
        assert!(!lab.hosts[0].ask(|agent| has_problem(agent, "loopback-address")));
        assert_eq!(member.lines_with("loopback"), [""; 0]);

        start_agent(&mut lab, 1, &[]);
        member.await_line("advertises a loopback address");
        lab.on_all(|host| {
            host.ask(|agent| await_problem(agent, "loopback-address", "web"));
            let failed = host.ask(failed_checks);
            assert!(
                failed.contains("127.0.0.1:7000") && !failed.contains("firewall"),
                "{failed}"
            );
        });

        member.await_line("UDP sends fail");
        assert_eq!(member.lines_with("firewall, routes"), [""; 0]);

        drop(member);
        poll("the end of the problem", || {
            lab.hosts[0].ask(|agent| (!has_problem(agent, "loopback-address")).then_some(()))
        });
    });
}
