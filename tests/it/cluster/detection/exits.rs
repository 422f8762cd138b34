//! Exit detection between real agents. The namespace tests cover firewalls and proxies.

use std::net::TcpStream;
use std::time::Duration;

use rustix::process::Signal;
use support::event_log::{await_kinds, head};
use support::watches::{accepted_watches, await_watches, explain, knows_exit};
use support::{Agent, Cluster, Dir, count, key_file, keygen, member, poll};

use crate::cluster::NO_DEATHS;

/// The agent `n1`, and its `peers`.
fn cluster(peers: usize, flags: &[&str]) -> (Agent, Vec<Agent>) {
    let mut agents = Cluster::new(&[flags, &["--profile=lan"]].concat()).start_many(1 + peers);
    (agents.remove(0), agents)
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn every_agent_learns_of_a_kill_and_then_of_one_restart() {
    let dir = Dir::new();
    let keys = key_file(&dir, "keys", &[&keygen()]);
    for (peers, encryption) in [(1, &[][..]), (3, &["--key-file", &keys])] {
        let flags = [&[NO_DEATHS], encryption].concat();
        let (mut victim, others) = cluster(peers, &flags);
        await_watches(&victim, peers.min(2));
        let logged: Vec<u64> = others.iter().map(head).collect();
        victim.kill();
        for agent in &others {
            let explained = poll("the exit", || {
                Some(explain(agent, "n1"))
                    .filter(|it| it["rule"] == "exited" && it["decision"].is_object())
            });
            assert_eq!(explained["status"], "suspect");
            assert!(
                explained["decision"]["phi"].as_f64() >= Some(4.0),
                "{explained:#}"
            );
            let summary = explained["summary"].as_str().unwrap();
            assert!(summary.contains("Its process exited"), "{summary}");
        }
        let again = ["--bind", &victim.gossip, "--join", &others[0].gossip];
        let restarted = Agent::start("n1", &[&flags[..], &again, &["--profile=lan"]].concat());
        for (agent, after) in others.iter().zip(logged) {
            await_kinds(agent, after, "n1", &["member-restarted"]);
        }
        await_watches(&restarted, peers.min(2));
    }
}

/// A handler that inherited the agent's sockets would keep them open.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_surviving_child_process_does_not_hide_an_exit() {
    // The handler runs until its directory is removed.
    let dir = Dir::new();
    let running = dir.path("running");
    let handler = format!(
        "user=[ $SERF_SELF_NAME = n1 ] || exit 0; touch '{running}'; \
         while [ -e '{running}' ]; do sleep 0.1; done"
    );
    let (mut victim, others) = cluster(2, &[NO_DEATHS, "--event-handler", &handler]);
    await_watches(&victim, 2);
    assert!(victim.command(&["event", "start"]).status.success());
    poll("the handler", || std::fs::metadata(&running).ok());
    victim.kill();
    for agent in &others {
        poll("the exit", || knows_exit(agent, "n1").then_some(()));
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_stopped_agent_with_a_full_backlog_has_not_exited() {
    let dir = Dir::new();
    let keys = key_file(&dir, "keys", &[&keygen()]);
    for encryption in [&[][..], &["--key-file", &keys]] {
        let (stopped, others) = cluster(2, &[&[NO_DEATHS], encryption].concat());
        await_watches(&stopped, 2);
        stopped.signal(Signal::STOP);
        let address = stopped.gossip.parse().unwrap();
        let is_full = |_| TcpStream::connect_timeout(&address, Duration::from_millis(500)).is_err();
        assert!((0..10_000).any(is_full));
        for agent in &others {
            agent.wait_for("a suspicion", |table| {
                member(table, "n1")["status"] == "suspect"
            });
            assert!(!knows_exit(agent, "n1"));
        }
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn an_agent_with_the_setting_off_neither_holds_nor_accepts_watches() {
    let (first, others) = cluster(1, &[NO_DEATHS]);
    let mut off = Agent::start(
        "off",
        &[
            "--profile=lan",
            "--exit-detection",
            "off",
            "--join",
            &first.gossip,
        ],
    );
    off.wait_for_status("/readyz", 200);
    await_watches(&first, 1);
    await_watches(&others[0], 1);
    assert!(accepted_watches(&off).is_empty());
    off.kill();
    first.wait_for("a suspicion", |table| {
        member(table, "off")["status"] == "suspect"
    });
    assert!(!knows_exit(&first, "off"));
}

/// The owners of a key of the service `web`, with all replicas.
fn owners(agent: &Agent) -> usize {
    let ring = agent.client().json("/v1/ring/key?n=3&service=web");
    ring.map_or(0, |ring| ring["owners"].as_array().unwrap().len())
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn the_survivor_of_two_exits_declares_them_dead_and_is_not_isolated() {
    let (survivor, mut peers) = cluster(2, &["--service", "web=80"]);
    poll("three owners", || (owners(&survivor) == 3).then_some(()));
    peers.iter().for_each(|peer| await_watches(peer, 2));
    peers.iter_mut().for_each(Agent::kill);
    survivor.wait_for("both dead", |table| count(table, "dead") == 2);

    let targets = survivor
        .wait_for_status("/v1/sd/prometheus?passing", 200)
        .json();
    assert_eq!(targets.as_array().unwrap().len(), 1, "{targets:#}");
    poll("one owner", || (owners(&survivor) == 1).then_some(()));
    let readiness = survivor.wait_for_status("/readyz?verbose", 200).body;
    assert!(!readiness.contains("isolated"), "{readiness}");
    assert_eq!(survivor.json("/v1/services?passing")["complete"], true);
}
