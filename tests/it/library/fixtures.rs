//! Starts embedded nodes on loopback or in memory.

use std::time::Duration;

use rumord::member::{Generation, NodeId, Status};
use rumord::node::{Builder, FollowedService, Node, TestNetwork};
use rumord::protocol::Config;
use support::{BOUND, own_address, watchdog};
use tokio::time::timeout;

/// The virtual time in which a change reaches every node, and a new cluster becomes quiet.
///
/// An idle node needs over a millisecond of CPU time per virtual second in a debug build, so a test should wait
/// only a little longer than the timer in question.
pub const SPREAD: Duration = Duration::from_secs(5);

/// A node on loopback, with timeouts that a busy machine does not reach. A test that needs a verdict or a
/// timeout belongs on a [`TestNetwork`].
pub fn builder(name: &str) -> Builder {
    let config = Config {
        pause_tolerance: BOUND,
        ack_timeout: Duration::from_millis(250),
        relay_timeout: Duration::from_millis(500),
        ..Config::default()
    };
    let builder = Node::builder().name(name).bind(own_address());
    builder.config(config).leave_timeout(BOUND)
}

pub fn gossip_address(node: &Node) -> String {
    node.snapshot().node.bound.to_string()
}

pub async fn node(name: &str, id: u64, join: &[&Node]) -> Node {
    let builder = builder(name)
        .identity(Generation(1_700_000_000), NodeId(id))
        .join(join.iter().copied().map(gossip_address));
    soon("the node starts", builder.spawn()).await.unwrap()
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

/// Starts a cluster in memory, and waits until all nodes list each other.
pub async fn cluster<const N: usize>(network: &TestNetwork, hosts: [&str; N]) -> [Node; N] {
    watchdog::watch();
    let mut nodes = Vec::new();
    for host in hosts {
        nodes.push(network.node(host).join([hosts[0]]).spawn().await.unwrap());
    }
    for node in &nodes {
        soon("all members alive", node.wait_for(N)).await.unwrap();
    }
    nodes.try_into().unwrap()
}

pub async fn soon<T>(what: &str, future: impl Future<Output = T>) -> T {
    watchdog::watch();
    let outcome = timeout(BOUND, future).await;
    outcome.unwrap_or_else(|_| panic!("timed out waiting for: {what}"))
}

/// The ports of the listed instances, sorted.
pub fn ports(service: &FollowedService) -> Vec<u16> {
    let mut ports = Vec::from_iter(service.instances().iter().map(|found| found.instance.port));
    ports.sort_unstable();
    ports
}

/// Waits until the instances of `service` have exactly the `wanted` ports.
pub async fn await_ports(service: &FollowedService, wanted: &[u16]) {
    await_state(service, &format!("{wanted:?}"), |service| {
        ports(service) == wanted
    })
    .await;
}

/// Waits until a change of `service` makes `condition` hold.
pub async fn await_state(
    service: &FollowedService,
    what: &str,
    condition: impl Fn(&FollowedService) -> bool,
) {
    let mut watched = service.clone();
    let reached = async {
        while !condition(service) {
            watched.changed().await.unwrap();
        }
    };
    let outcome = timeout(BOUND, reached).await;
    outcome.unwrap_or_else(|_| panic!("timed out waiting for {what}: {service:?}"));
}
