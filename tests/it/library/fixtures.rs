//! Starts embedded nodes on loopback.

use std::net::SocketAddr;

use rumord::member::{Generation, NodeId, Status};
use rumord::node::{Node, Options, start};
use support::{BOUND, own_address};
use tokio::time::timeout;

pub async fn node(name: &str, id: u64, join: &[&Node]) -> Node {
    node_on(own_address(), name, id, join).await
}

pub async fn node_on(bind: SocketAddr, name: &str, id: u64, join: &[&Node]) -> Node {
    let name = name.parse().unwrap();
    let mut options = Options::new(name, Generation(1_700_000_000), NodeId(id));
    options.bind = bind;
    options.join = join
        .iter()
        .map(|node| node.snapshot().node.bound.to_string())
        .collect();
    start(options).await.unwrap()
}

/// Waits until `node` shows `count` members of `status`.
pub async fn wait_for(node: &Node, status: Status, count: usize) {
    let mut changes = node.changes();
    let reached = async {
        while node.snapshot().count(status) != count {
            changes.changed().await.unwrap();
        }
    };
    timeout(BOUND, reached)
        .await
        .unwrap_or_else(|_| panic!("timed out waiting for {count} {status}"));
}
