//! Fifty nodes in one process.
//!
//! The test counts the sockets of its process, so it has a binary of its own.

mod cluster;

use std::collections::BTreeSet;
use std::time::Duration;

use rumord::internals::protocol::{Direction, Transport};
use rumord::internals::wire::MessageKind;
use rumord::node::Node;
use support::usage;
use tokio::runtime::Handle;
use tokio::time::sleep;

use cluster::{NODES, soon};

/// Limits on the work of converging, at about twice what nodes on an overloaded core need. Probes are
/// not counted, because their number grows with the elapsed time.
const TABLES_MAX: usize = 3 * NODES;
const NEWS_MAX: usize = 140 * NODES;

fn sent(nodes: &[Node], kind: MessageKind, transport: Transport) -> usize {
    let label = (Direction::Sent, kind, transport);
    let count = |node: &Node| node.snapshot().node.stats.messages.get(label) as usize;
    nodes.iter().map(count).sum()
}

async fn until(what: &str, holds: impl Fn() -> bool) {
    let poll = async {
        while !holds() {
            sleep(Duration::from_millis(5)).await;
        }
    };
    soon(what, poll).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn fifty_nodes_converge_in_one_process() {
    let sockets = usage::open_sockets();
    let nodes = cluster::start().await;
    let snapshot = soon("all agree", nodes[0].wait_converged()).await.unwrap();
    assert_eq!(snapshot.agreement.agree, NODES);
    // A node starved of CPU may have refuted a suspicion in the meantime.
    let tables = || BTreeSet::from_iter(nodes.iter().map(|node| node.snapshot().fingerprint));
    until("all hold one table", || tables().len() == 1).await;
    let tables = sent(&nodes, MessageKind::Table, Transport::Stream);
    assert!((NODES - 1..TABLES_MAX).contains(&tables), "{tables} tables");
    let news = sent(&nodes, MessageKind::News, Transport::Datagram);
    assert!((1..NEWS_MAX).contains(&news), "{news} gossip datagrams");

    for node in &nodes {
        soon("the node stops", node.stop()).await;
    }
    let metrics = Handle::current().metrics();
    until("no task is left", || metrics.num_alive_tasks() == 0).await;
    assert_eq!(usage::open_sockets(), sockets, "a socket is left");
}
