//! `rumord service watch`.

use std::net::{SocketAddr, TcpListener};
use std::process::Stdio;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::{Value, json};
use socket2::{Domain, Socket, Type};
use support::tools::{clean, failed};
use support::{Agent, Cluster, Dir, Lines, Process, STEADY, all_alive, binary};

/// A watch of `web`, whose command runs in a directory of its own.
struct Watch {
    process: Process,
    stdout: Lines,
    stderr: Lines,
    dir: Dir,
}

impl Watch {
    fn start(agent: &Agent, arguments: &[&str]) -> Self {
        let (dir, mut command) = (Dir::new(), binary::command());
        command.args(["service", "watch", "web", "--http", &agent.http]);
        command.args(arguments).current_dir(&dir);
        let mut process = Process::spawn(command.stdout(Stdio::piped()).stderr(Stdio::piped()));
        Watch {
            stdout: Lines::of(&mut process.stdout),
            stderr: Lines::of(&mut process.stderr),
            process,
            dir,
        }
    }

    fn with_script(agent: &Agent, script: &str) -> Self {
        Self::start(agent, &["--", "sh", "-c", script])
    }

    fn line(&mut self) -> String {
        self.stdout.next().expect("a line")
    }

    fn list(&mut self) -> Value {
        serde_json::from_str(&self.line()).expect("JSON")
    }

    /// The ports in the next list.
    fn ports(&mut self) -> Vec<Value> {
        let list = self.list();
        let instances = list["instances"].as_array().expect("instances");
        instances.iter().map(|it| it["port"].clone()).collect()
    }

    fn expect_message(&mut self, words: &str) {
        self.stderr.wait_for(words, |line| line.contains(words));
    }
}

fn run(agent: &Agent, line: &str) {
    clean(&agent.command_line(line));
}

#[test]
fn only_a_change_of_the_list_is_printed() {
    let agent = Agent::start("n1", &[]);
    let mut watch = Watch::start(&agent, &[]);
    assert!(watch.ports().is_empty());
    run(&agent, "service add web --port 1 --check-ttl 1h");
    run(&agent, "service report web warning --reason slow");
    assert_eq!(
        watch.list()["instances"],
        agent.json("/v1/services?passing")["instances"]
    );

    run(&agent, "service report web warning --reason slow");
    run(&agent, "service report web warning --reason slower");
    let noted = r#"{"port": 1, "checks": [{"ttl": "2h", "notes": "new"}]}"#;
    assert_eq!(
        agent.put("/v1/self/services/web", noted).unwrap().status,
        200
    );
    run(&agent, "service add db --port 2");
    run(&agent, "tags set zone=a");
    run(&agent, "service report web passing");
    assert_eq!(watch.list()["instances"][0]["health"], "passing");
    run(&agent, "service add web --port 1 --weight 7");
    assert_eq!(watch.list()["instances"][0]["weight"], 7);
    run(&agent, "service disable web");
    assert!(watch.ports().is_empty());
}

#[test]
fn tags_and_nearby_select_instances() {
    let [n1, n2] = Cluster::new(&STEADY).start();
    run(&n1, "tags set zone=a");
    run(&n1, "service add web --port 1 --tag v=1");
    run(&n2, "service add web --port 2 --tag v=2");
    run(&n1, "wait --service web --healthy 2");
    assert_eq!(Watch::start(&n1, &["--instance-tag=v=2"]).ports(), [2]);
    assert_eq!(Watch::start(&n1, &["--nearby=2"]).ports(), [1, 2]);
    let mut nearby = Watch::start(&n1, &["--nearby"]);
    assert_eq!(nearby.ports(), [1]);
    run(&n1, "service disable web");
    assert_eq!(nearby.ports(), [2]);
}

#[test]
fn a_restarted_agent_that_lacks_the_table_causes_no_run() {
    let cluster = Cluster::new(&["--pause-tolerance=5m"]);
    let mut agents: [Agent; 2] = cluster.start();
    run(&agents[1], "service add web --port 1");
    run(&agents[0], "wait --service web");
    let mut watch = Watch::start(&agents[0], &["--", "cat"]);
    assert_eq!(watch.ports(), [1]);

    agents[1].signal(Signal::STOP);
    agents[0].kill();
    watch.expect_message("cannot reach an agent");
    cluster.restart(&mut agents, 0);
    watch.expect_message("reconnected");
    watch.expect_message("retrying");
    let mut late = Watch::start(&agents[0], &[]);
    late.expect_message("retrying");

    agents[1].signal(Signal::CONT);
    watch.expect_message("answers lookups again");
    assert_eq!(late.ports(), [1]);
    run(&agents[1], "service add web --port 2");
    assert_eq!(watch.ports(), [2]);
}

#[test]
#[ignore = "slow"]
fn slow_an_isolated_agent_yields_no_empty_list() {
    let cluster = Cluster::new(&[]);
    let n1 = cluster.launch(0, &["--doubt-timeout=2s"]);
    let peers = [1, 2].map(|index| cluster.launch(index, &["--join", &n1.gossip]));
    all_alive(peers.iter().chain([&n1]));

    let backend = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = backend.local_addr().unwrap().port();
    run(
        &peers[0],
        &format!("service add web --address 127.0.0.1 --port {port}"),
    );
    run(&n1, "wait --service web");
    let mut watch = Watch::start(&n1, &[]);
    assert_eq!(watch.ports(), [port]);
    peers.iter().for_each(|it| it.signal(Signal::STOP));
    watch.expect_message("lost contact");
    run(&n1, "service add web --port 2 --tag own");
    let mut ports = std::iter::repeat_with(|| watch.ports());
    assert_eq!(ports.find(|it| *it != [port]).unwrap(), [2]);

    let mut own = Watch::start(&n1, &["--instance-tag=own"]);
    assert_eq!(own.list()["complete"], false);
    peers.iter().for_each(|it| it.signal(Signal::CONT));
    assert_eq!(own.list()["complete"], true);
}

#[test]
#[ignore = "slow"]
fn slow_an_unchanged_list_is_repeated_after_an_isolation() {
    let cluster = Cluster::new(&[]);
    let n1 = cluster.launch(0, &["--doubt-timeout=1h"]);
    let peers = [1, 2].map(|index| cluster.launch(index, &["--join", &n1.gossip]));
    all_alive(peers.iter().chain([&n1]));

    // The socket holds the port, but refuses connections.
    let backend = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    backend
        .bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into())
        .unwrap();
    let port = backend.local_addr().unwrap().as_socket().unwrap().port();
    run(
        &peers[0],
        &format!("service add web --address 127.0.0.1 --port {port}"),
    );
    run(&n1, "wait --service web");
    let mut watch = Watch::start(&n1, &[]);
    assert_eq!(watch.ports(), [port]);

    peers.iter().for_each(|it| it.signal(Signal::STOP));
    watch.expect_message("lost contact");
    peers.iter().for_each(|it| it.signal(Signal::CONT));
    assert_eq!(watch.ports(), [port]);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn changes_during_a_run_become_one_run_after_it() {
    let agent = Agent::start("n1", &["--service=web=1"]);
    let script = "cat; timeout 60 sh -c 'until [ -e go ]; do sleep 0.05; done'; echo end";
    let mut watch = Watch::with_script(&agent, script);
    assert_eq!(watch.ports(), [1]);
    for port in 2..=6 {
        run(
            &agent,
            &format!("service add web --port {port} --tag p{port}"),
        );
    }
    run(&agent, "wait --service web --instance-tag p6");
    watch.dir.write("go", "");
    assert_eq!(watch.line(), "end");
    assert_eq!(watch.ports(), [6]);
}

#[test]
fn a_failed_run_is_retried_with_backoff_even_without_the_agent() {
    let (mut agent, started) = (Agent::start("n1", &["--service=web=1"]), Instant::now());
    let mut watch = Watch::with_script(&agent, "[ -e mended ] || exit 3; cat");
    watch.expect_message("(exit status: 3); retrying in 1s");
    agent.kill();
    watch.expect_message("retrying in 2s");
    watch.dir.write("mended", "");
    assert_eq!(watch.ports(), [1]);
    assert!(started.elapsed() >= Duration::from_secs(3));
}

#[test]
fn a_command_need_not_read_a_list_that_exceeds_the_pipe() {
    let agent = Agent::start("n1", &[]);
    let tags = Vec::from_iter((0..100).map(|it| format!("{it:0200}")));
    for port in 1..=8 {
        let body = json!({"name": "web", "port": port, "tags": tags}).to_string();
        let answer = agent
            .put(&format!("/v1/self/services/w{port}"), &body)
            .unwrap();
        assert_eq!(answer.status, 201, "{}", answer.body);
    }
    run(&agent, "wait --service web --healthy 8");
    assert!(Watch::with_script(&agent, "cat").line().len() > 128 << 10);
    let mut watch = Watch::with_script(&agent, "echo ran");
    assert_eq!(watch.line(), "ran");
    run(&agent, "service remove w1");
    assert_eq!(watch.line(), "ran");
    watch.process.signal(Signal::TERM);
    assert_eq!(watch.stderr.next(), None);

    let mut hung = Watch::start(&agent, &["--run-timeout=100ms", "--", "sleep", "100"]);
    hung.expect_message("--run-timeout 100ms); retrying in 2s");
    hung.process.signal(Signal::TERM);
    assert_eq!(hung.stdout.next(), None);
}

#[test]
fn sigterm_ends_all_processes_of_the_run() {
    let agent = Agent::start("n1", &[]);
    for (action, output) in [("echo stopped; exit", &["stopped"][..]), ("", &[])] {
        let script = format!("trap '{action}' TERM; sleep 100 & echo started; wait");
        let mut watch = Watch::with_script(&agent, &script);
        assert_eq!(watch.line(), "started");
        watch.process.signal(Signal::TERM);
        // The output ends only when `sleep` has exited too.
        assert_eq!(Vec::from_iter(watch.stdout), output);
        assert!(watch.process.wait_for_end().success());
    }
}

#[test]
fn a_closed_pipe_ends_the_watch_without_a_change() {
    let agent = Agent::start("n1", &["--service=web=1"]);
    let mut watch = Watch::start(&agent, &[]);
    assert_eq!(watch.ports(), [1]);
    drop(watch.stdout);
    assert!(watch.process.wait_for_end().success());
}

#[test]
fn a_missing_program_is_an_error() {
    let agent = Agent::start("n1", &[]);
    let line = ["service", "watch", "web", "--", "/no/such/program"];
    let error = failed(&binary::run(&line, &[("RUMORD_HTTP", &agent.http)]), 1);
    assert!(error.contains("cannot run \"/no/such/program\""), "{error}");
}

#[test]
fn a_seed_that_restarts_without_its_peers_yields_no_empty_list() {
    /// The time for which the watch holds back the removals of a restarted agent.
    const HOLD: Duration = Duration::from_secs(5);

    let [mut n1, n2, _n3] = Cluster::new(&[]).start();
    run(&n2, "service add web --port 1");
    run(&n1, "wait --service web");
    let mut watch = Watch::start(&n1, &[]);
    assert_eq!(watch.ports(), [1]);
    n1.kill();
    let restarted = Instant::now();
    let n1 = Agent::start("n1", &["--bind", &n1.gossip, "--http", &n1.http]);
    watch.expect_message("reconnected");
    run(&n1, &format!("join {}", n2.gossip));
    run(&n2, "service add web --port 2");

    // The old list is repeated if the agent has refused a lookup while it joined.
    let mut ports = watch.ports();
    while ports == [1] || ports.is_empty() && restarted.elapsed() >= HOLD {
        ports = watch.ports();
    }
    assert_eq!(ports, [2]);
}
