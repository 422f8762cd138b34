//! Released and current agents in one cluster.

use std::sync::Mutex;
use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::json;
use support::event_log::user_events;
use support::{Agent, Cluster, Dir, Starting, all_alive, binary, member, poll};

use super::{Release, get_json};

const NAMES: [&str; 3] = ["n1", "n2", "n3"];

/// Three agents with data directories. A slot is empty while its agent is being replaced.
struct Upgrade {
    agents: [Mutex<Option<Agent>>; 3],
    /// The payloads that each agent has accepted, in order.
    accepted: [Mutex<Vec<String>>; 3],
    cluster: Cluster,
}

impl Upgrade {
    fn start(cluster: Cluster) -> Self {
        Upgrade {
            agents: cluster.start().map(|agent| Mutex::new(Some(agent))),
            accepted: Default::default(),
            cluster,
        }
    }

    fn with_agent<T>(&self, index: usize, action: impl FnOnce(&Agent) -> T) -> Option<T> {
        self.agents[index].lock().unwrap().as_ref().map(action)
    }

    fn accepted(&self, index: usize) -> Vec<String> {
        self.accepted[index].lock().unwrap().clone()
    }

    /// Publishes one event at every running agent. Every fifth is too large for a datagram.
    fn publish(&self, round: usize) {
        let padding = if round.is_multiple_of(5) { 2000 } else { 0 };
        let payload = format!("{round}{}", " ".repeat(padding));
        let request = json!({"name": "tick", "payload": payload}).to_string();
        for (index, accepted) in self.accepted.iter().enumerate() {
            let post = |agent: &Agent| agent.post("/v1/events", &request).unwrap();
            if let Some(response) = self.with_agent(index, post) {
                assert_eq!(response.status, 201, "{}", response.body);
                accepted.lock().unwrap().push(payload.clone());
            }
        }
    }

    fn wait_for_more_events(&self, origin: usize) {
        let wanted = self.accepted(origin).len() + 5;
        poll("more events", || {
            (self.accepted(origin).len() >= wanted).then_some(())
        });
    }

    /// Restarts an agent as `program`, with the same address and data directory.
    fn replace(&self, index: usize, program: &str, signal: Signal) {
        let peer = (index + 1) % NAMES.len();
        let seed = self.with_agent(peer, |agent| agent.gossip.clone()).unwrap();
        let mut old = self.agents[index].lock().unwrap().take().unwrap();
        let node_id = get_json(&old, "/v1/self")["node_id"].clone();
        old.signal(signal);
        old.wait_for_end();
        self.wait_for_more_events(peer);

        let flags = ["--bind", &old.gossip, "--join", &seed];
        let new = self.cluster.launch_program(program, index, &flags);
        for condition in [&["wait", "--alive", "3"][..], &["wait", "--converged"]] {
            let output = new.command(&[condition, &["--timeout", "60s"]].concat());
            assert!(output.status.success(), "{output:?}");
        }
        assert_eq!(get_json(&new, "/v1/self")["node_id"], node_id);
        // Agents of 0.1.0 do not order events across a sender's restarts.
        self.assert_delivered(index);
        *self.agents[index].lock().unwrap() = Some(new);
        self.wait_for_more_events(index);
    }

    /// Asserts that every running agent logs the events of `origin` once and in order.
    fn assert_delivered(&self, origin: usize) {
        let accepted = self.accepted(origin);
        for (index, receiver) in NAMES.iter().enumerate() {
            let what = format!("the events of {} at {receiver}", NAMES[origin]);
            self.with_agent(index, |agent| {
                let logged = poll(&what, || {
                    let mut events = user_events(agent);
                    events.retain(|event| event["origin"] == NAMES[origin]);
                    (events.len() >= accepted.len()).then_some(events)
                });
                let payloads: Vec<_> = logged
                    .iter()
                    .map(|event| event["payload"].clone())
                    .collect();
                assert_eq!(payloads, accepted, "{what}");
            });
        }
    }
}

fn upgrade_under_traffic(release: Release, cluster: Cluster) {
    let Some(released) = release.selected() else {
        return;
    };
    let cluster = Upgrade::start(cluster.persistent().program(&released));
    thread::scope(|scope| {
        let operator = scope.spawn(|| {
            cluster.wait_for_more_events(0);
            cluster.replace(0, binary::path(), Signal::TERM);
            cluster.replace(1, binary::path(), Signal::KILL);
            cluster.replace(2, binary::path(), Signal::TERM);
            cluster.replace(0, &released, Signal::TERM);
            cluster.replace(0, binary::path(), Signal::TERM);
        });
        for round in (0..).take_while(|_| !operator.is_finished()) {
            cluster.publish(round);
            thread::sleep(Duration::from_millis(50));
        }
    });
    (0..NAMES.len()).for_each(|origin| cluster.assert_delivered(origin));
}

#[test]
#[ignore = "needs released binaries"]
fn a_rolling_upgrade_and_a_rollback_lose_no_event() {
    for release in Release::ALL {
        upgrade_under_traffic(release, Cluster::new(&[]));
    }
}

#[test]
#[ignore = "needs released binaries"]
fn an_encrypted_rolling_upgrade_and_a_rollback_lose_no_event() {
    for release in Release::ALL {
        upgrade_under_traffic(release, Cluster::new(&[]).encrypted());
    }
}

#[test]
#[ignore = "needs released binaries"]
fn attributes_and_capabilities_pass_through_a_released_agent() {
    let released = Release::V0_1.program();
    let full_name = "gke-production-europe-west1-default-pool-4f9c2a1b-x7kq.c.example.internal";
    let short_name = rumord::member::NodeName::shorten(full_name).unwrap();
    // The origin must not be declared dead while it is stopped.
    let patient = ["--pause-tolerance", "5m"];
    let forwarder = Starting::spawn_program(&[&released], "old", &patient).ready();
    let origin = Agent::start(full_name, &["--join", &forwarder.gossip]);
    let agents = [forwarder, origin];
    all_alive(&agents);
    // With the origin stopped, only the released agent can supply its record.
    agents[1].signal(Signal::STOP);
    let reader = Agent::start("new", &["--join", &agents[0].gossip]);
    let table = reader.wait_for("the forwarded attribute", |table| {
        member(table, short_name.as_str())["full_name"] == full_name
    });
    assert_eq!(member(&table, short_name.as_str())["wire_version"], 5);
    assert_eq!(member(&table, "old")["wire_version"], 1);
}

/// An agent of 0.1.0 knows only an origin's last four generations and forwards no links to earlier
/// ones. Current agents must not lose events by catching up from it.
#[test]
#[ignore = "needs released binaries"]
fn a_released_seed_does_not_hide_early_generations() {
    let released = Release::V0_1.program();
    let dir = Dir::new();
    let seed = Starting::spawn_program(&[&released], "n1", &[]).ready();
    let start = |name: &str, flags: &[&str]| {
        let common = ["--data-dir", &dir.path(name), "--join", &seed.gossip];
        let agent = Agent::start(name, &[&common[..], flags].concat());
        agent.wait_for_status("/readyz", 200);
        agent
    };
    let has = |agent: &Agent, payload: &str| {
        poll(payload, || {
            (user_events(agent).last()?["payload"] == payload).then_some(())
        });
    };
    let (mut receiver, mut sender) = (start("n3", &[]), start("n2", &[]));
    let expected: Vec<String> = (0..=8).map(|n| n.to_string()).collect();
    for payload in &expected {
        sender.kill();
        sender = start("n2", &["--bind", &sender.gossip]);
        sender.post(
            "/v1/events",
            &json!({"name": "tick", "payload": payload}).to_string(),
        );
        has(&seed, payload);
        if payload == "0" {
            has(&receiver, payload);
            receiver.kill();
        }
    }
    let receiver = start("n3", &["--bind", &receiver.gossip]);
    has(&receiver, "8");
    let events = user_events(&receiver);
    let payloads: Vec<_> = events
        .iter()
        .map(|event| event["payload"].clone())
        .collect();
    assert_eq!(payloads, expected);
}
