//! The in-memory network for tests.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use super::Builder;
use crate::node::api::handle::Node;
use crate::node::net::memory::{Switch, VirtualHost};

/// An in-memory network on which real [`Node`]s follow tokio's clock. Cheap to clone. See the
/// [tutorial](crate#testing-in-virtual-time).
///
/// Create it inside a `#[tokio::test(start_paused = true)]`, which needs tokio's feature `test-util`.
/// Time then jumps to the next timer whenever all tasks wait. Wall clocks start on 2040-01-01.
///
/// Hosts have names, which serve as join addresses. A host exists from its first mention, and refuses
/// connections until a node runs on it.
///
/// A seed gives the same run every time, if the test is deterministic too. Tokio picks the branch of
/// a `select!` at random unless it is `biased`, and wakes tasks that wait on one node in any order.
///
/// The network carries gossip, events and queries, but not locks or the program's own traffic. Keep
/// the default store, because the SQLite store runs in real time.
///
/// A node that misses most of its cluster [tries the missing instances](Builder::doubt_timeout). Here, those
/// of a running node accept, even across a partition. No real connection is opened.
#[derive(Clone, Debug)]
pub struct TestNetwork(Arc<Switch>);

impl Builder {
    /// Runs the node on `host` of an in-memory network. The member name defaults to `host`.
    ///
    /// Of the bind address only the port applies, by default 7480. The advertised address and
    /// [`dedicated_thread`](Self::dedicated_thread) are ignored.
    pub fn network(mut self, network: &TestNetwork, host: &str) -> Self {
        self.name.get_or_insert_with(|| host.into());
        self.options.host = Some(VirtualHost {
            switch: Arc::clone(&network.0),
            ip: network.0.fabric().address_of(host),
        });
        self
    }
}

impl TestNetwork {
    /// Creates a network that loses nothing and delays each packet by 1 to 3 ms. `seed` decides all
    /// random choices, including those of its nodes.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        TestNetwork(Arc::new(Switch::new(seed)))
    }

    /// Shorthand for `Node::builder().network(self, host)`.
    pub fn node(&self, host: &str) -> Builder {
        Node::builder().network(self, host)
    }

    /// Stops `node` as a power cut would: its host is silent until a node starts there again.
    /// [`Node::stop`] ends only the process, which peers notice sooner. A node that has stopped is
    /// ignored, since another may run on its host by now.
    pub async fn crash(&self, node: &Node) {
        if node.stop_cause().is_some() {
            return;
        }
        self.0
            .fabric()
            .crashed
            .insert(node.snapshot().node.bound.ip());
        node.stop().await;
    }

    /// Drops all packets between two groups of hosts. Give host names, even if the members have others.
    pub fn partition(&self, one: &[impl AsRef<str>], other: &[impl AsRef<str>]) {
        for one in one {
            for other in other {
                self.block(one.as_ref(), other.as_ref());
                self.block(other.as_ref(), one.as_ref());
            }
        }
    }

    /// Drops the packets from one host to another.
    pub fn block(&self, from: &str, to: &str) {
        let mut fabric = self.0.fabric();
        let link = (fabric.address_of(from), fabric.address_of(to));
        fabric.blocked.insert(link);
    }

    /// Ends all partitions and blocks.
    pub fn heal(&self) {
        self.0.fabric().blocked.clear();
    }

    /// Sets the share of packets that are lost. TCP retransmits them after 200 ms.
    ///
    /// # Panics
    /// `share` is not between 0 and 1.
    #[track_caller]
    pub fn set_loss(&self, share: f64) {
        assert!(
            (0.0..=1.0).contains(&share),
            "the loss is {share}; expected a share from 0 to 1"
        );
        self.0.fabric().loss = share;
    }

    /// Sets the range of each packet's delay. Datagrams can overtake each other.
    ///
    /// # Panics
    /// The range is empty.
    #[track_caller]
    pub fn set_delay(&self, delay: RangeInclusive<Duration>) {
        assert!(
            !delay.is_empty(),
            "the delay is {delay:?}; put the shorter time first"
        );
        self.0.fabric().delay = delay;
    }
}
