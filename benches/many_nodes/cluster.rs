//! Starts fifty nodes at once.

use rumord::node::Node;
use rumord::protocol::Config;
use support::{BOUND, own_address};
use tokio::task::JoinSet;
use tokio::time::timeout;

pub const NODES: usize = 50;

/// Returns the nodes once each lists all of them as alive.
pub async fn start() -> Vec<Node> {
    let first = node(0, None).await;
    let seed = first.snapshot().node.bound.to_string();
    let starting = JoinSet::from_iter((1..NODES).map(|number| node(number, Some(seed.clone()))));
    let mut nodes = starting.join_all().await;
    nodes.push(first);
    for node in &nodes {
        soon("all are alive", node.wait_for(NODES))
            .await
            .expect("the node runs");
    }
    nodes
}

async fn node(number: usize, seed: Option<String>) -> Node {
    let builder = Node::builder()
        .name(format!("n{number}"))
        .bind(own_address());
    let builder = builder.config(Config::local()).join(seed);
    soon("the node starts", builder.spawn())
        .await
        .expect("start the node")
}

pub async fn soon<T>(what: &str, future: impl Future<Output = T>) -> T {
    let outcome = timeout(BOUND, future).await;
    outcome.unwrap_or_else(|_| panic!("timed out waiting for: {what}"))
}
