//! Retried requests, on one node and across nodes.

use std::collections::BTreeMap;
use std::io::Write;
use std::thread;

use serde_json::{Value, json};
use support::event_log::user_events;
use support::{Agent, Answer, Cluster, Dir, all_alive, cpu, poll};

/// Keys that are sent to three nodes at once.
const KEYS: usize = 20;

fn body(payload: &str) -> String {
    json!({ "name": "charge", "payload": payload }).to_string()
}

/// How often each uid is in the log.
fn uids(agent: &Agent) -> BTreeMap<String, usize> {
    let mut uids = BTreeMap::new();
    for event in user_events(agent) {
        let uid = event["uid"].as_str().unwrap().to_owned();
        *uids.entry(uid).or_default() += 1;
    }
    uids
}

/// The client times out at one node and retries at another: still one event.
#[test]
fn the_same_key_at_three_nodes_at_once_is_one_event_everywhere() {
    let agents = Cluster::new(&[]).start::<3>();
    for n in 0..KEYS {
        let key = format!("order-{n}");
        let sent: Vec<Answer> = thread::scope(|scope| {
            let send = |agent| {
                let key = &key;
                scope.spawn(move || agent_post(agent, &body("5"), key))
            };
            let senders: Vec<_> = agents.iter().map(send).collect();
            let answers = senders.into_iter().map(|sender| sender.join());
            answers.map(|answer| answer.unwrap()).collect()
        });
        let uid = |answer: &Answer| {
            let json: Value = answer.json();
            json["uid"].as_str().unwrap().to_owned()
        };
        let first = uid(&sent[0]);
        for answer in &sent {
            // Each node saw the key for the first time.
            assert_eq!((answer.status, uid(answer)), (201, first.clone()));
        }
    }
    for agent in &agents {
        let uids = poll("all keys", || {
            let uids = uids(agent);
            (uids.len() == KEYS).then_some(uids)
        });
        assert!(uids.values().all(|&times| times == 1), "{uids:?}");
        // A repeat anywhere is the same event.
        let again = agent_post(agent, &body("5"), "order-7");
        assert_eq!(again.status, 200);
    }
}

fn agent_post(agent: &Agent, body: &str, key: &str) -> Answer {
    agent.post_once("/v1/events", body, key).unwrap()
}

/// The key also covers an event received from another node.
#[test]
fn a_retry_at_another_node_finds_the_event_and_another_body_is_refused() {
    let agents = Cluster::new(&[]).start::<3>();
    let first = agent_post(&agents[0], &body("5"), "k");
    assert_eq!(first.status, 201);
    let first: Value = first.json();
    poll("the event", || {
        uids(&agents[1])
            .contains_key(first["uid"].as_str()?)
            .then_some(())
    });
    let other = agent_post(&agents[1], &body("6"), "k");
    assert_eq!(other.status, 422, "{}", other.body);
    // The conflicting request does not claim the key.
    assert_eq!(agent_post(&agents[1], &body("5"), "k").status, 201);
    assert_eq!(agent_post(&agents[1], &body("5"), "k").status, 200);
    assert_eq!(agent_post(&agents[1], &body("6"), "k").status, 422);
    poll("the event", || {
        uids(&agents[2])
            .contains_key(first["uid"].as_str()?)
            .then_some(())
    });
    let retry = agent_post(&agents[2], &body("5"), "k");
    assert_eq!(retry.status, 201, "the first request at this node");
    let retry: Value = retry.json();
    for field in ["uid", "origin", "origin_generation", "sequence"] {
        assert_eq!(retry[field], first[field], "{field}");
    }
    let own = user_events(&agents[2]);
    assert_eq!((own.len(), &own[0]["id"]), (1, &retry["id"]));
}

/// Two disconnected nodes accept different requests with the same key.
#[test]
fn conflicting_events_with_one_key_resolve_to_one_winner() {
    let first = Agent::start("n1", &[]);
    let second = Agent::start("n2", &[]);
    assert_eq!(agent_post(&first, &body("5"), "k").status, 201);
    // This one is later, so it loses.
    thread::sleep(std::time::Duration::from_millis(20));
    assert_eq!(agent_post(&second, &body("6"), "k").status, 201);
    let before = support::event_log::head(&second);
    publish_other(&first);
    let join = json!({ "addresses": [first.gossip] }).to_string();
    assert_eq!(second.post("/v1/join", &join).unwrap().status, 200);
    let conflict = poll("the conflict", || {
        let events = support::event_log::events(&second, before);
        events.into_iter().find(|event| event["kind"] == "conflict")
    });
    assert_eq!(
        (
            &conflict["payload"],
            &conflict["origin"],
            &conflict["overruled"]["origin"]
        ),
        (&json!("5"), &json!("n1"), &json!("n2"))
    );
    assert_eq!(conflict["overruled"]["id"], before);
    let retry = agent_post(&second, &body("6"), "k");
    assert_eq!(retry.status, 422, "{}", retry.body);
    assert_eq!(agent_post(&first, &body("5"), "k").status, 200);
    assert_eq!(agent_post(&second, &body("5"), "k").status, 201);
    let conflicts = |agent: &Agent| {
        let all = support::event_log::events(agent, 0);
        all.iter()
            .filter(|event| event["kind"] == "conflict")
            .count()
    };
    poll("the winner's conflict", || {
        (conflicts(&first) > 0).then_some(())
    });
    assert_eq!((conflicts(&first), conflicts(&second)), (1, 1));
}

#[test]
fn a_key_that_is_reused_on_a_new_host_is_reported_and_not_delivered() {
    let cluster = Cluster::new(&[]).persistent();
    let mut agents = cluster.start_many(1);
    for key in ["retried", "reused"] {
        assert_eq!(agent_post(&agents[0], &body("5"), key).status, 201);
    }
    agents.push(cluster.launch(1, &["--join", &agents[0].gossip]));
    all_alive(&agents);
    let paths = [("retried", "5"), ("reused", "6")].map(|(key, payload)| {
        let accepted: Value = agent_post(&agents[1], &body(payload), key).json();
        format!("/v1/events/{}", accepted["id"])
    });
    let check = |agents: &[Agent]| {
        let states = paths.each_ref().map(|path| {
            let state = poll("the answer", || {
                Some(agents[1].json(path)).filter(|it| it["owed"] == json!([]))
            });
            json!([state["complete"], state["missed"]])
        });
        assert_eq!(states, [json!([true, []]), json!([false, ["n1"]])]);
        let log = agents[0].json("/v1/events?kind=conflict,gap");
        let [conflict] = &log["events"].as_array().unwrap()[..] else {
            panic!("{log}");
        };
        let delivered = user_events(&agents[0]);
        assert_eq!(delivered.len(), 2);
        assert_eq!([&conflict["kind"], &conflict["origin"]], ["conflict", "n2"]);
        assert_eq!(conflict["rejected"]["winner_id"], delivered[1]["id"]);
        // Consumers apply a conflict that has these fields.
        assert!(conflict["overruled"].is_null() && conflict["payload"].is_null());
    };
    check(&agents);
    for index in 0..2 {
        agents[index].kill();
        cluster.restart(&mut agents, index);
        all_alive(&agents);
    }
    check(&agents);
}

/// Events from before the merge are not retried; the keyed ones arrive with later events.
fn publish_other(agent: &Agent) {
    let answer = agent.post("/v1/events", &body("other")).unwrap();
    assert_eq!(answer.status, 201);
}

/// Keys also work for writes whose effect is not in the store.
#[test]
fn a_repeated_change_of_tags_is_one_change() {
    let dir = Dir::new();
    let data = dir.path("n1");
    let agent = Agent::start("n1", &["--data-dir", &data]);
    let join = json!({ "addresses": [agent.gossip] }).to_string();
    let first = agent.post_once("/v1/join", &join, "j").unwrap();
    let again = agent.post_once("/v1/join", &join, "j").unwrap();
    assert_eq!((first.status, again.status), (200, 200));
    assert_eq!(first.body, again.body);
    let lease = json!({ "for": "60s" }).to_string();
    let first = agent.post_once("/v1/maintenance", &lease, "m").unwrap();
    let again = agent.post_once("/v1/maintenance", &lease, "m").unwrap();
    assert_eq!(first.body, again.body, "not a new lease");
    let other = agent.post_once("/v1/maintenance", &lease, "j").unwrap();
    assert_eq!(other.status, 422);
    assert_eq!(agent.metric("rumord_idempotency_keys", &[]), 2.0);
}

/// Many concurrent requests with one key create one event.
#[test]
fn concurrent_requests_with_one_key_create_one_event() {
    let _turn = cpu::heavy();
    let agent = Agent::start("n1", &[]);
    for (arguments, events) in [(&["--key", "k"][..], Some(1)), (&[], None)] {
        let command = [&["bench", "charge", "--seconds", "1"], arguments].concat();
        let before = uids(&agent).len();
        let output = agent.command(&command);
        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(
            output.status.success(),
            "{said}{}",
            String::from_utf8_lossy(&output.stderr)
        );
        if let Some(events) = events {
            assert!(said.contains("distinct bodies  1\n"), "{said}");
            assert_eq!(uids(&agent).len() - before, events);
        }
    }
}

/// The agent stores the response before it exits, so a retry after a restart does not leave again.
#[test]
fn a_leave_whose_client_hung_up_is_done_once() {
    let dir = Dir::new();
    let data = dir.path("n1");
    let start = || Agent::start("n1", &["--data-dir", &data]);
    let mut agent = start();
    for round in 0..5 {
        let key = format!("leave-{round}");
        let mut stream = std::net::TcpStream::connect(&agent.http).unwrap();
        let request = format!(
            "POST /v1/leave HTTP/1.1\r\nHost: localhost\r\nIdempotency-Key: {key}\r\n\
             Content-Length: 0\r\n\r\n"
        );
        stream.write_all(request.as_bytes()).unwrap();
        thread::sleep(std::time::Duration::from_micros(450 * round));
        drop(stream);
        // Retry if the agent never read the request.
        let asked = agent.post_once("/v1/leave", "", &key);
        assert!(asked.is_none_or(|answer| [202, 409].contains(&answer.status)));
        agent.wait_for_end();
        agent = start();
        let repeat = agent.post_once("/v1/leave", "", &key).unwrap();
        assert_eq!(repeat.status, 202);
        let own = agent.get("/readyz").unwrap();
        assert_eq!(own.status, 200, "the agent left again: {}", own.body);
    }
}
