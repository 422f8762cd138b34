//! Embedded nodes in one process.

use std::net::Ipv6Addr;
use std::time::Duration;

use rumord::internals::member::{
    Delivery, EVENT_PAYLOAD_BYTES_MAX, EventKey, EventName, EventRef, Status,
};
use rumord::node::{AcceptError, Draft, Logged, PublishError, TestNetwork};
use rumord::protocol::JoinOutcome;
use support::BOUND;
use tokio::time::timeout;

use super::fixtures::{builder, cluster, gossip_address, node, wait_for};

#[tokio::test]
async fn nodes_find_each_other_and_leave() {
    let first = node("n1", 1, &[]).await;
    let second = node("n2", 2, &[&first]).await;
    let third = node("n3", 3, &[&first]).await;
    for node in [&first, &second, &third] {
        wait_for(node, Status::Alive, 3).await;
    }
    let report = third.leave().await.unwrap();
    assert_eq!((report.acknowledged, report.expected), (2, 2));
    timeout(BOUND, third.stopped())
        .await
        .expect("a node must stop after leaving");
    for node in [&first, &second] {
        wait_for(node, Status::Left, 1).await;
    }
}

fn draft(key: Option<u8>, payload: &[u8]) -> Draft {
    Draft {
        delivery: Delivery::AtLeastOnce,
        key: key.map(|byte| EventKey([byte; 16])),
        name: EventName::new("deploy").unwrap(),
        payload: payload.to_vec(),
    }
}

#[tokio::test(start_paused = true)]
async fn a_program_sends_events_and_tracks_their_delivery() {
    let [first, second] = cluster(&TestNetwork::new(1), ["n1", "n2"]).await;
    let sent = first.publish(draft(Some(7), b"v1")).await.unwrap();
    assert_eq!(first.publish(draft(Some(7), b"v1")).await, Ok(sent.clone()));
    let reused = Err(PublishError::Store(AcceptError::KeyReused));
    assert_eq!(first.publish(draft(Some(7), b"v2")).await, reused);
    let large = vec![0; EVENT_PAYLOAD_BYTES_MAX + 1];
    let refused = first.publish(draft(None, &large)).await;
    assert!(
        matches!(refused, Err(PublishError::Event(_))),
        "{refused:?}"
    );
    let arrived = async {
        let mut changes = second.events().changes();
        loop {
            let page = second.events().read(0, 100);
            let users = page.entries.iter().filter_map(|entry| match &entry.what {
                Logged::User(event) => Some(event.payload.clone()),
                _ => None,
            });
            let users: Vec<_> = users.collect();
            if !users.is_empty() {
                return users;
            }
            changes.changed().await.unwrap();
        }
    };
    let arrived = timeout(BOUND, arrived).await.unwrap();
    assert_eq!(arrived, [b"v1"]);
    let event = EventRef {
        origin: sent.origin.hash(),
        generation: sent.generation,
        delivery: Delivery::AtLeastOnce,
        sequence: sent.sequence,
    };
    let known = async {
        while first
            .delivery(event)
            .await
            .unwrap()
            .is_none_or(|it| !it.owed.is_empty())
        {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(BOUND, known).await.unwrap();
    let has = first.delivery(event).await.unwrap().unwrap();
    assert_eq!(has.delivered.len(), 2);
    assert_eq!(first.backlog().now().events, 0);
    first.leave().await.unwrap();
    let left = first.publish(draft(None, b"x")).await;
    let gone = matches!(left, Err(PublishError::Stopped(_) | PublishError::NotReady));
    assert!(gone, "{left:?}");
}

#[tokio::test]
async fn nodes_find_each_other_over_ipv6() {
    let ipv6 = |name| builder(name).bind((Ipv6Addr::LOCALHOST, 0));
    let first = ipv6("n1").spawn().await.unwrap();
    let second = ipv6("n2").join([gossip_address(&first)]);
    let second = second.spawn().await.unwrap();
    for node in [&first, &second] {
        wait_for(node, Status::Alive, 2).await;
    }
}

#[tokio::test(start_paused = true)]
async fn all_agree_soon_after_a_change() {
    for node in &cluster(&TestNetwork::new(1), ["n1", "n2", "n3"]).await {
        let pause = Duration::from_millis(100);
        let mut converged = node.await_agreement(BOUND, pause).await.unwrap();
        let agreed = converged.wait_for(|converged| *converged);
        timeout(BOUND, agreed).await.unwrap().unwrap();
        let agreement = node.snapshot().agreement.clone();
        assert_eq!((agreement.alive, agreement.agree), (3, 3));
    }
}

/// Without a handle, nothing could ever stop the node.
#[tokio::test(start_paused = true)]
async fn a_node_stops_with_its_last_handle() {
    let network = TestNetwork::new(1);
    let [first] = cluster(&network, ["n1"]).await;
    let mut changes = first.changes();
    drop(first);
    let stopped = async { while changes.changed().await.is_ok() {} };
    timeout(BOUND, stopped).await.unwrap();
    network.node("n1").spawn().await.expect("the port is free");
}

#[tokio::test(start_paused = true)]
async fn a_join_says_how_each_address_answered() {
    let network = TestNetwork::new(1);
    let first = network.node("n1").spawn().await.unwrap();
    let second = network.node("n2").spawn().await.unwrap();
    let asked = ["n1", "n2", "nobody"].map(String::from).to_vec();
    let results = second.join(asked).await.unwrap();
    let outcome = |wanted: &str| {
        let result = results.iter().find(|result| result.address == wanted);
        result
            .expect("every address must have a result")
            .outcome
            .clone()
            .unwrap()
    };
    std::assert_matches!(outcome("n1"), JoinOutcome::Joined { .. });
    assert_eq!(outcome("n2"), JoinOutcome::Itself);
    assert_eq!(outcome("nobody"), JoinOutcome::Unreachable);
    wait_for(&first, Status::Alive, 2).await;
}
