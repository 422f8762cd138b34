//! Embedded nodes on real sockets, with only the features that also work on Windows.

#![cfg(test)]

use std::net::{TcpListener, UdpSocket};
use std::time::Duration;

use rumord::node::Subscription;
use rumord::{Key, Logged, Node, Notice, Selection, Status};

/// Fails the test unless `step` ends within a minute.
async fn within<T>(what: &str, step: impl Future<Output = T>) -> T {
    let limited = tokio::time::timeout(Duration::from_secs(60), step);
    limited.await.expect(what)
}

async fn await_status(node: &Node, name: &str, status: Status) {
    let reached = node.wait_until(|table| {
        table
            .member(name)
            .is_some_and(|member| member.status == status)
    });
    within(name, reached).await.unwrap();
}

/// Returns the payload of the next user event.
async fn next_event(subscription: &mut Subscription) -> Vec<u8> {
    loop {
        if let Notice::Event(entry) = within("an event", subscription.next()).await.unwrap()
            && let Logged::User(event) = &entry.what
        {
            return event.payload.to_vec();
        }
    }
}

#[tokio::test]
async fn two_nodes_share_services_and_events_until_one_leaves() {
    let builder = |name| Node::builder().name(name).key(Key::from([7; 32]));
    let (first, metrics) = builder("n1").spawn_with_metrics().await.unwrap();
    let seed = first.snapshot().node.bound.to_string();
    let second = builder("n2").service("web", 80).join([seed]);
    let second = second.spawn().await.unwrap();

    let web = first.follow_service(&Selection::all().with_service("web"));
    within("the service", web.wait_for(1)).await.unwrap();
    within("the join", second.wait_ready()).await.unwrap();
    assert!(metrics.render(&first.snapshot()).contains("rumord_members"));

    let mut subscription = first.subscribe();
    second.send_event("deploy", "v1").await.unwrap();
    assert_eq!(next_event(&mut subscription).await, b"v1");

    second.leave().await.unwrap();
    await_status(&first, "n2", Status::Left).await;
}

#[tokio::test]
async fn a_tcp_port_is_not_shared_with_another_listener() {
    let listeners = (0..100).map(|_| TcpListener::bind("127.0.0.1:0").unwrap());
    let mut usable = listeners.filter(|tcp| UdpSocket::bind(tcp.local_addr().unwrap()).is_ok());
    let taken = usable.next().unwrap();

    let builder = Node::builder().bind(taken.local_addr().unwrap());
    let error = builder.spawn().await.unwrap_err();
    assert!(
        matches!(error, rumord::node::StartError::Bind { .. }),
        "{error}"
    );
}

#[cfg(windows)]
#[tokio::test]
async fn an_srv_lookup_says_that_it_knows_no_name_server() {
    let node = Node::builder().name("n1").spawn().await.unwrap();
    let results = node
        .join(vec!["_gossip._tcp.invalid".into()])
        .await
        .unwrap();
    let error = results[0].outcome.clone().unwrap_err().to_string();
    assert!(error.contains("no name server for SRV"), "{error}");
}

#[tokio::test]
#[ignore = "the script among-agents plays the other side"]
async fn a_node_works_among_agents() {
    tracing_subscriber::fmt()
        .with_max_level(tracing::Level::WARN)
        .init();
    let builder = Node::builder()
        .name("guest")
        .bind(([0, 0, 0, 0], 7490))
        .key(std::env::var("GOSSIP_KEY").unwrap().parse().unwrap())
        .join(["127.0.0.1:7410"]);
    let node = builder.spawn().await.unwrap();
    let mut subscription = node.subscribe();
    within("the agents", node.wait_for(4)).await.unwrap();

    node.set_tag("step", "joined").await.unwrap();
    let has_answered = node.wait_until(|table| {
        let metadata = table
            .member("n1")
            .and_then(|member| member.metadata.as_ref());
        metadata.is_some_and(|metadata| metadata.tags.contains_key("greeted"))
    });
    within("the tag", has_answered).await.unwrap();

    let payload = next_event(&mut subscription).await;
    node.send_event("echo", payload).await.unwrap();

    await_status(&node, "n3", Status::Dead).await;
    assert_eq!(node.leave().await.unwrap().acknowledged, 2);
}
