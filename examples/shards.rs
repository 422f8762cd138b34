//! Work shared among instances: each works on the shards that it owns on the ring.
//!
//! ```text
//! cargo run --example shards --features runtime -- n1 127.0.0.1:7480
//! cargo run --example shards --features runtime -- n2 127.0.0.1:0 127.0.0.1:7480
//! ```
//!
//! There is no coordinator: instances with the same table compute the same owners. While tables
//! differ, usually for milliseconds after a change, a shard may have two owners or none. The work
//! must tolerate that, or take a lock per shard. A new instance takes only its own share of the
//! shards; no others move.

use std::collections::BTreeSet;
use std::error::Error;

use rumord::node::{Node, Notice, Selection, Subscription};

/// The number of shards, much larger than the number of instances.
pub const SHARDS: u32 = 1000;
/// The service that instances of this program offer.
pub const SERVICE: &str = "worker";

/// The shards of one instance.
pub struct Worker {
    node: Node,
    subscription: Subscription,
    held: BTreeSet<u32>,
}

/// A change in an instance's shards.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Moves {
    /// Newly acquired shards.
    pub taken: BTreeSet<u32>,
    /// Released shards.
    pub given: BTreeSet<u32>,
}

impl Worker {
    /// Follows the members of `node`.
    pub fn new(node: Node) -> Self {
        Worker {
            subscription: node.subscribe(),
            node,
            held: BTreeSet::new(),
        }
    }

    /// The shards that this instance owns, as of the last [`next`](Worker::next).
    pub fn held(&self) -> &BTreeSet<u32> {
        &self.held
    }

    /// Waits for the next ownership change. Returns `None` once the node has stopped.
    pub async fn next(&mut self) -> Option<Moves> {
        loop {
            match self.subscription.next().await? {
                // Recompute after any notice, since membership may have changed.
                Notice::Table(_) | Notice::Event(_) | Notice::Gap { .. } => {}
                _ => continue,
            }
            let moves = self.compare();
            if moves != Moves::default() {
                return Some(moves);
            }
        }
    }

    fn compare(&mut self) -> Moves {
        let now = owned(&self.node);
        let moves = Moves {
            taken: now.difference(&self.held).copied().collect(),
            given: self.held.difference(&now).copied().collect(),
        };
        self.held = now;
        moves
    }
}

/// The shards that `node` owns now.
pub fn owned(node: &Node) -> BTreeSet<u32> {
    let snapshot = node.snapshot();
    let ring = snapshot.ring(&Selection::all().with_service(SERVICE));
    let owns = |shard: &u32| ring.owner(shard.to_be_bytes()) == Some(&snapshot.local);
    (0..SHARDS).filter(owns).collect()
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut words = std::env::args().skip(1);
    let name = words.next().unwrap_or_else(|| "n1".to_owned());
    let gossip: std::net::SocketAddr = match words.next() {
        Some(address) => address.parse()?,
        None => ([127, 0, 0, 1], 0).into(),
    };
    let node = Node::builder()
        .name(name)
        .bind(gossip)
        .join(words)
        .service(SERVICE, 1)
        .spawn()
        .await?;
    println!("gossiping on {}", node.snapshot().node.bound);
    let mut worker = Worker::new(node.clone());
    loop {
        tokio::select! {
            moves = worker.next() => match moves {
                Some(moves) => println!(
                    "{} shards: {} acquired, {} released",
                    worker.held().len(), moves.taken.len(), moves.given.len()
                ),
                None => return Ok(()),
            },
            _ = tokio::signal::ctrl_c() => {
                node.leave().await?;
                return Ok(());
            }
        }
    }
}
