//! Work shared among instances: each works on the shards that it owns, and publishes its progress.
//!
//! ```text
//! cargo run --example shards --features runtime -- n1 127.0.0.1:7480
//! cargo run --example shards --features runtime -- n2 127.0.0.1:0 127.0.0.1:7480
//! ```
//!
//! There is no coordinator: instances with the same table compute the same owners. While tables
//! differ, for milliseconds after a change or throughout a partition, a shard may have two owners or
//! none. The work must tolerate that, or take a lock per shard.

#[path = "common/shutdown.rs"]
mod shutdown;

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use rumord::node::{DescribeError, TagChange};
use rumord::{Node, RingChange, Selection};

/// The number of shards, much larger than the number of instances.
pub const SHARDS: u32 = 1000;
/// The service that instances of this program offer.
pub const SERVICE: &str = "worker";
/// The tag `shard:N` holds the number of steps done in shard N. It stays when the shard moves, so that
/// the next owner can read it.
const PREFIX: &str = "shard:";
const STEP_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Default)]
struct Worker {
    held: BTreeSet<u32>,
    /// The furthest progress that any instance has published, from which a new owner continues.
    steps: BTreeMap<u32, u64>,
}

/// Works on the shards of `node` until it leaves or stops. A node that is not ready has none.
pub async fn work(node: &Node) -> Result<(), DescribeError> {
    let mut rings = node.follow_ring(&Selection::all().with_service(SERVICE));
    let mut progress = node.follow_tags(PREFIX);
    let mut timer = tokio::time::interval(STEP_INTERVAL);
    let mut worker = Worker::default();

    loop {
        let outcome = tokio::select! {
            biased;
            Some(tag) = progress.next() => {
                worker.note_progress(&tag);
                continue;
            }
            change = rings.next() => match change {
                Some(change) => {
                    worker.rebalance(&change);
                    worker.adopt(node).await
                }
                None => return Ok(()),
            },
            _ = timer.tick() => worker.step(node).await,
        };

        match outcome {
            Err(DescribeError::Stopped(_)) => return Ok(()),
            other => other?,
        }
    }
}

impl Worker {
    fn note_progress(&mut self, tag: &TagChange) {
        if let Ok(shard) = tag.key[PREFIX.len()..].parse()
            && let Some(Ok(steps)) = tag.value.as_deref().map(str::parse)
        {
            self.steps.insert(shard, self.steps_in(shard).max(steps));
        }
    }

    fn rebalance(&mut self, change: &RingChange) {
        let before = self.held.len();
        self.held.retain(|shard| !change.lost(shard.to_be_bytes()));
        let kept = self.held.len();

        self.held
            .extend((0..SHARDS).filter(|shard| change.gained(shard.to_be_bytes())));
        let held = self.held.len();

        println!(
            "{held} shards: {} acquired, {} released",
            held - kept,
            before - kept
        );
    }

    /// Publishes the progress of the held shards, because their former owners' tags go with them.
    async fn adopt(&self, node: &Node) -> Result<(), DescribeError> {
        let progress: Vec<_> = self
            .steps
            .iter()
            .filter(|&(shard, _)| self.held.contains(shard))
            .map(|(shard, steps)| (format!("{PREFIX}{shard}"), steps.to_string()))
            .collect();

        node.update_tags(|tags| tags.extend(progress.clone()))
            .await
            .map(drop)
    }

    /// Advances the shard that is furthest behind.
    async fn step(&mut self, node: &Node) -> Result<(), DescribeError> {
        if let Some(&shard) = self.held.iter().min_by_key(|&&shard| self.steps_in(shard)) {
            let steps = self.steps_in(shard) + 1;
            self.steps.insert(shard, steps);
            node.set_tag(format!("{PREFIX}{shard}"), steps.to_string())
                .await?;
        }
        Ok(())
    }

    fn steps_in(&self, shard: u32) -> u64 {
        self.steps.get(&shard).copied().unwrap_or(0)
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let stop = shutdown::requested()?;
    let mut words = std::env::args().skip(1);
    let name = words.next().unwrap_or_else(|| "n1".to_owned());
    let gossip: SocketAddr = words.next().as_deref().unwrap_or("127.0.0.1:0").parse()?;

    let builder = Node::builder().name(name).bind(gossip).join(words);
    let node = builder.service(SERVICE, 1).spawn().await?;
    println!("gossiping on {}", node.snapshot().node.bound);

    let outcome = tokio::select! {
        outcome = work(&node) => outcome,
        () = stop => Ok(()),
    };

    // The other instances take over the shards at once.
    node.leave().await?;
    Ok(outcome?)
}
