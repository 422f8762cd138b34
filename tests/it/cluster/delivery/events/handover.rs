//! An origin's last events before it stops, and after it was reverted.

use std::thread;

use rumord::internals::wire::{self, ClusterTag, Extension, Gossip, Message, News, Sender};
use rumord::member::{Generation, NodeName, Version};
use rustix::process::Signal;
use serde_json::{Value, json};
use support::event_log::user_events;
use support::{Agent, Cluster, all_alive, poll, tools};

use super::retention::{publish, terminate, wait_for_payloads};
use crate::cluster::NO_DEATHS;

/// Publishes until the agent refuses. Returns the number of accepted events.
fn publish_steadily(agent: &Agent) -> usize {
    let body = json!({ "name": "deploy" }).to_string();
    let statuses = (0..).map_while(|_| agent.post("/v1/events", &body).map(|it| it.status));
    let accepted = statuses.take_while(|&status| status != 503);
    accepted.inspect(|&status| assert_eq!(status, 201)).count()
}

#[test]
fn every_event_of_steady_publishers_outlives_a_stop() {
    let cluster = Cluster::new(&["--leave-timeout", "5m", NO_DEATHS]).persistent();
    let (peer, mut accepted) = (cluster.launch(0, &[]), 0);
    // The restart comes last, because later origins would wait for its return.
    for (index, signal) in [(1, Signal::TERM), (2, Signal::TERM), (3, Signal::USR2)] {
        let mut origin = cluster.launch(index, &["--join", &peer.gossip]);
        origin.wait_for_status("/readyz", 200);
        accepted += thread::scope(|scope| {
            let publishers = [(); 3].map(|()| scope.spawn(|| publish_steadily(&origin)));
            wait_for_payloads(&peer, accepted + 10);
            origin.signal(signal);
            publishers
                .map(|it| it.join().unwrap())
                .iter()
                .sum::<usize>()
        });
        assert!(origin.wait_for_end().success());
        assert_eq!(user_events(&peer).len(), accepted, "{signal:?}");
    }
}

#[test]
fn origins_that_stop_together_wait_for_the_member_that_stays() {
    let [stayer, mut origins @ ..] = Cluster::new(&["--leave-timeout", "5m", NO_DEATHS])
        .persistent()
        .start::<3>();
    stayer.signal(Signal::STOP);
    // A datagram would wait in the socket, but these events must be fetched.
    for origin in &origins {
        publish(origin, &"x".repeat(5000));
    }
    for origin in &origins {
        wait_for_payloads(origin, 2);
        origin.signal(Signal::TERM);
        origin.wait_for_status("/readyz", 503);
    }
    stayer.signal(Signal::CONT);
    assert!(origins.iter_mut().all(|it| it.wait_for_end().success()));
    assert_eq!(user_events(&stayer).len(), 2);
}

#[test]
fn events_that_some_members_have_are_counted_separately() {
    let [origin, holder, absent] = Cluster::new(&["--leave-timeout", "1s", NO_DEATHS]).start();
    absent.signal(Signal::STOP);
    let path = publish(&origin, "stored once");
    poll("the ack", || {
        (origin.json(&path)["owed"] == serde_json::json!(["n3"])).then_some(())
    });
    holder.signal(Signal::STOP);
    for payload in ["lost", "lost too"] {
        publish(&origin, payload);
    }
    let result = origin.post("/v1/leave", "{}").unwrap().json();
    assert_eq!(result["events_not_handed_over"], 2, "{result}");
    assert_eq!(result["events_partly_handed_over"], 1, "{result}");
}

#[test]
fn a_later_run_reports_exactly_the_events_that_are_still_not_handed_over() {
    let cluster = Cluster::new(&["--leave-timeout", "200ms", NO_DEATHS]).persistent();
    let mut agents: [Agent; 2] = cluster.start();
    let path = publish(&agents[0], "stored");
    poll("the ack", || {
        (agents[0].json(&path)["complete"] == true).then_some(())
    });
    agents[1].signal(Signal::STOP);
    publish(&agents[0], "lost");
    for _ in 0..2 {
        terminate(&mut agents[0]);
        cluster.restart(&mut agents, 0);
    }
    let message = tools::failed(&agents[0].command(&["leave"]), 1);
    let report = "1 of this node's events were not handed over";
    assert!(message.contains(report), "{message}");
}

/// The push with which the member `name` tells `generation` that it knows a later heartbeat.
fn ahead(name: &str, sender: &Value, generation: u64) -> Vec<u8> {
    let content = (generation, 1_000_000_u64, None::<u64>);
    let bytes = bincode::encode_to_vec(content, bincode::config::standard()).unwrap();
    let extension = Extension {
        tag: Extension::AHEAD,
        bytes: bytes.into(),
    };
    let news = News {
        sender: Sender {
            member: name.parse::<NodeName>().unwrap().hash(),
            generation: Generation(sender["generation"].as_u64().unwrap()),
            version: Version(1),
        },
        gossip: Gossip {
            extensions: vec![extension].into(),
            ..Gossip::default()
        },
    };
    wire::encode(ClusterTag::of("default"), &Message::News(news))
}

#[test]
fn a_reverted_agent_renumbers_its_unacknowledged_events_on_disk() {
    let cluster = Cluster::new(&["--leave-timeout", "100ms", NO_DEATHS]).persistent();
    let mut agents: [Agent; 2] = cluster.start();
    let path = publish(&agents[0], "stored");
    poll("the ack", || {
        (agents[0].json(&path)["complete"] == true).then_some(())
    });
    let peer = agents[1].json("/v1/self");
    agents[1].kill();
    let path = publish(&agents[0], "renumbered");
    let generation = |agent: &Agent| agent.json("/v1/self")["generation"].as_u64().unwrap();
    let old = generation(&agents[0]);
    poll("a new generation", || {
        agents[0].send_datagram(&ahead("n2", &peer, old));
        (generation(&agents[0]) > old).then_some(())
    });
    assert_eq!(agents[0].json(&path)["complete"], false);
    assert_eq!(agents[0].json(&path)["uid"], format!("n1/{}/1", old + 1));
    publish(&agents[0], "later");
    terminate(&mut agents[0]);
    (0..2).for_each(|index| cluster.restart(&mut agents, index));
    all_alive(&agents);

    let expected = [("stored", old), ("renumbered", old + 1), ("later", old + 2)];
    let expected =
        expected.map(|(payload, generation)| json!([payload, format!("n1/{generation}/1")]));
    for agent in &agents {
        wait_for_payloads(agent, 3);
        let events = user_events(agent);
        let events = events.iter().map(|it| json!([it["payload"], it["uid"]]));
        assert_eq!(Vec::from_iter(events), expected);
    }
}
