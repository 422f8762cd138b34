//! Real nodes on an in-memory network.

use std::time::Duration;

use tokio::time::timeout;

use super::api::SOON;
use crate::member::{Generation, NodeId};
use crate::node::{Builder, Node, TestNetwork};
use crate::protocol::Config;

/// A node that suspects no silent member while a test runs.
pub(super) fn patient(network: &TestNetwork, name: &str) -> Builder {
    network.node(name).config(Config {
        pause_tolerance: Duration::from_secs(120),
        ..Config::lan()
    })
}

/// n1 with the tag `zone=a` and the service `web`.
pub(super) fn n1(network: &TestNetwork) -> Builder {
    patient(network, "n1")
        .identity(Generation(1_764_516_000), NodeId(1))
        .tag("zone", "a")
        .service("web", 8080)
}

/// [`n1`] on a network of its own.
pub(super) fn lone() -> Builder {
    n1(&TestNetwork::new(1))
}

/// Starts `peer`, and waits until it has the same table as `seed`.
pub(super) async fn join(seed: &Node, peer: Builder) -> Node {
    let address = seed.snapshot().node.bound.to_string();
    let peer = peer.join([address]).spawn().await.expect("starts");
    let joined = async {
        let name = peer.wait_ready().await?.local.clone();
        seed.wait_until(|snapshot| {
            let member = snapshot.member(name.as_str());
            member.is_some_and(|member| member.metadata.is_some())
        })
        .await?;
        seed.wait_converged().await
    };
    timeout(SOON, joined).await.expect("in time").expect("runs");
    peer
}
