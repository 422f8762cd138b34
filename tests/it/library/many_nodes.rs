//! Fifty nodes that start at once.

use std::time::Duration;

use rumord::internals::protocol::{Direction, Transport};
use rumord::internals::wire::MessageKind;
use rumord::node::{Node, TestNetwork};
use support::BOUND;
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

const NODES: usize = 50;
/// Limits on the work of converging, at about twice what it needs.
const TABLES_MAX: usize = 2 * NODES;
const NEWS_MAX: usize = 40 * NODES;

fn sent(nodes: &[Node], kind: MessageKind, transport: Transport) -> usize {
    let label = (Direction::Sent, kind, transport);
    let count = |node: &Node| node.snapshot().node.stats.messages.get(label) as usize;
    nodes.iter().map(count).sum()
}

#[tokio::test(start_paused = true)]
async fn fifty_nodes_converge_with_bounded_work() {
    let network = TestNetwork::new(1);
    let mut nodes = Vec::new();
    for number in 0..NODES {
        let builder = network.node(&format!("n{number}")).join(["n0"]);
        nodes.push(builder.spawn().await.unwrap());
    }
    for node in &nodes {
        timeout(BOUND, node.wait_for(NODES)).await.unwrap().unwrap();
    }
    let snapshot = timeout(BOUND, nodes[0].wait_converged())
        .await
        .unwrap()
        .unwrap();
    assert_eq!(snapshot.agreement.agree, NODES);
    assert!(
        nodes
            .iter()
            .all(|node| node.snapshot().fingerprint == snapshot.fingerprint)
    );

    let tables = sent(&nodes, MessageKind::Table, Transport::Stream);
    assert!((NODES - 1..TABLES_MAX).contains(&tables), "{tables} tables");
    let news = sent(&nodes, MessageKind::News, Transport::Datagram);
    assert!((1..NEWS_MAX).contains(&news), "{news} gossip datagrams");

    for node in &nodes {
        node.stop().await;
    }
    // The network still has packets to deliver.
    sleep(Duration::from_secs(1)).await;
    assert_eq!(Handle::current().metrics().num_alive_tasks(), 0);
}
