//! Runs a slow subscriber to a prefix of the tags on every node, and checks what it reads.

use std::collections::BTreeMap;

use rumord::member::{NodeName, TagTracker, Tags};

use crate::engine::process::{Process, ProcessId};
use crate::engine::world::World;

/// Selects a part of the tags that the workload edits.
const PREFIX: &str = "tag1";
/// The changes that a subscriber reads per poll. A burst leaves it behind.
const READS_PER_POLL: usize = 3;

/// The subscriber of each process.
#[derive(Default)]
pub struct Subscribers(BTreeMap<ProcessId, Subscriber>);

struct Subscriber {
    tracker: TagTracker,
    /// The table revision that the tracker has seen.
    revision: Option<u64>,
    /// The tags of each member, as built from the changes read so far.
    copy: BTreeMap<NodeName, Tags>,
}

impl Subscribers {
    /// Lets every subscriber read a few changes, and checks them against its node's table.
    pub fn poll(&mut self, world: &World) -> Result<(), String> {
        world
            .up()
            .try_for_each(|process| self.read(process, READS_PER_POLL).map(drop))
    }

    /// Checks that the subscribers of a converged `core` end with exactly the owners' tags.
    pub fn check(&mut self, world: &World, core: &[ProcessId]) -> Result<(), String> {
        let of_owner = |owner: &Process| {
            let mut tags = owner.node.own_metadata()?.user_tags();
            tags.retain(|key, _| key.starts_with(PREFIX));
            (!tags.is_empty()).then(|| (owner.name.clone(), tags))
        };
        let processes = || core.iter().map(|&id| world.process(id));
        let expected: BTreeMap<_, _> = processes().filter_map(of_owner).collect();

        for process in processes() {
            let copy = &mut self.read(process, usize::MAX)?.copy;
            copy.retain(|_, tags| !tags.is_empty());
            if *copy != expected {
                return Err(format!(
                    "the subscriber on {} differs from the owners",
                    process.name
                ));
            }
        }
        Ok(())
    }

    /// Brings the subscriber of `process` up to date with its table, and reads up to `count`
    /// changes.
    fn read(&mut self, process: &Process, count: usize) -> Result<&mut Subscriber, String> {
        let node = &process.node;
        let subscriber = self.0.entry(process.id).or_insert_with(|| Subscriber {
            tracker: TagTracker::new(PREFIX.into()),
            revision: None,
            copy: BTreeMap::new(),
        });

        let active_metadata = |name: &NodeName| {
            node.record_of(name)
                .filter(|record| record.standing.status.is_active())?
                .current_metadata()
        };
        if subscriber.revision.replace(node.revision()) != Some(node.revision()) {
            subscriber
                .tracker
                .retain(|name| active_metadata(name).is_some());
            for record in node.records() {
                subscriber
                    .tracker
                    .replace(&record.name, active_metadata(&record.name));
            }
        }

        for change in std::iter::from_fn(|| subscriber.tracker.pop()).take(count) {
            if change.value.as_deref()
                != active_metadata(&change.member).and_then(|metadata| metadata.tag(&change.key))
            {
                return Err(format!(
                    "the subscriber on {} read {change:?}",
                    process.name
                ));
            }
            let tags = subscriber.copy.entry(change.member).or_default();
            match change.value {
                Some(value) => tags.insert(change.key, value),
                None => tags.remove(&change.key),
            };
        }
        Ok(subscriber)
    }
}
