//! Refreshes *samples* on demand. These are the values in a snapshot that drift while the member table stays the same,
//! such as phi and round-trip times.

use std::time::Duration;

use crate::node::api::handle::Node;
use crate::node::driver::Driver;
use crate::node::driver::publisher::sampling::SampleGuard;

/// Maximum wait for samples. A reader of a stalled node gets the old ones.
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(1);

/// # Sampling in large clusters
impl Node {
    /// Saves CPU time in large clusters by refreshing phi, round trips, heartbeats, laggards and
    /// explanations only while a guard from [`samples`](Self::samples) exists. By default they are
    /// refreshed every second. The rest of a snapshot is always current.
    #[doc(hidden)]
    pub async fn sample_on_demand(&self) {
        // A stopped node takes no samples anyway.
        let _ = self.submit(Driver::sample_on_demand).await;
    }

    /// Waits up to a second for a snapshot with current samples, and keeps them current while the
    /// guard exists. Needed only after [`sample_on_demand`](Self::sample_on_demand).
    #[doc(hidden)]
    pub async fn samples(&self) -> SampleGuard {
        let mut guard = self.sampling.guard();
        if !guard.is_current() {
            let refreshed = async {
                // The empty request wakes the node's event loop, which then sees the new guard and takes samples.
                if self.turn().await.is_ok() {
                    guard.until_current().await;
                }
            };
            let _ = tokio::time::timeout(SAMPLE_TIMEOUT, refreshed).await;
        }
        guard
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::{Generation, NodeId, Status, Tags};
    use crate::node::TestNetwork;
    use crate::node::driver::requests::results::Expected;
    use crate::node::snapshot::Snapshot;
    use crate::protocol::MetadataChange;

    async fn spawn(network: &TestNetwork, id: u64, seed: Option<&Node>) -> Node {
        let builder = network
            .node(&format!("n{id}"))
            .identity(Generation(1), NodeId(id))
            .join(seed.map(|seed| seed.snapshot().node.bound.to_string()));
        builder.spawn().await.unwrap()
    }

    async fn until(node: &Node, done: impl Fn(&Snapshot) -> bool) {
        let polling = async {
            while !done(&node.snapshot()) {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), polling)
            .await
            .unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn changes_are_always_published_and_samples_only_for_a_guard() {
        let network = TestNetwork::new(1);
        let node = spawn(&network, 2, None).await;
        node.sample_on_demand().await;
        node.turn().await.unwrap();
        let alone = node.snapshot();
        let _peers = [
            spawn(&network, 3, Some(&node)).await,
            spawn(&network, 1, Some(&node)).await,
        ];
        until(&node, |snapshot| snapshot.count(Status::Alive) == 3).await;
        for round in 0..5 {
            let tags = Tags::from([("round".into(), round.to_string())]);
            let change = MetadataChange::Tags(tags.clone());
            node.describe(change, Expected::Any).await.unwrap();
            let members = &node.snapshot().members;
            let names = members.iter().map(|member| member.name.as_str());
            assert!(names.eq(["n1", "n2", "n3"]));
            assert_eq!(
                members[1].metadata.as_ref().unwrap().tags["round"],
                tags["round"]
            );
        }
        assert_eq!(alone.members.len(), 1);
        assert!(node.snapshot().explanations.is_empty());

        let _guard = node.samples().await;
        until(&node, |it| {
            it.members[0].rtt.is_some() && !it.explanations.is_empty()
        })
        .await;
    }
}
