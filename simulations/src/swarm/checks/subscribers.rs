//! Runs a slow subscriber to a prefix of the tags on every node, and checks what it reads.
//!
//! A subscriber may fall behind and skip values. But each change that it reads must be the latest in
//! its node's table, and once it has read them all it must have the tags that their owners have.

use std::collections::BTreeMap;
use std::sync::Arc;

use rumord::internals::member::{Metadata, NodeName, TagTracker, Tags};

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
        for process in world.up() {
            let subscriber = self.subscriber_of(process);
            subscriber.update_tracker(process);
            subscriber.read_changes(process, READS_PER_POLL)?;
        }
        Ok(())
    }

    /// Lets the subscribers of the converged `members` read all remaining changes, and checks that
    /// they end with exactly the tags that each member has set.
    pub fn check(&mut self, world: &World, members: &[ProcessId]) -> Result<(), String> {
        let of_owner = |owner: &Process| {
            let mut tags = owner.node.own_metadata()?.user_tags();
            tags.retain(|key, _| key.starts_with(PREFIX));
            (!tags.is_empty()).then(|| (owner.name.clone(), tags))
        };
        let processes = || members.iter().map(|&id| world.process(id));
        let expected: BTreeMap<_, _> = processes().filter_map(of_owner).collect();

        for process in processes() {
            let subscriber = self.subscriber_of(process);
            subscriber.update_tracker(process);
            subscriber.read_changes(process, usize::MAX)?;

            subscriber.copy.retain(|_, tags| !tags.is_empty());
            if subscriber.copy != expected {
                return Err(format!(
                    "the subscriber on {} differs from the owners",
                    process.name
                ));
            }
        }
        Ok(())
    }

    /// The subscriber of `process`, which is created at its first use.
    fn subscriber_of(&mut self, process: &Process) -> &mut Subscriber {
        self.0.entry(process.id).or_insert_with(|| Subscriber {
            tracker: TagTracker::new(PREFIX.into()),
            revision: None,
            copy: BTreeMap::new(),
        })
    }
}

impl Subscriber {
    /// Gives the tracker the node's current table, from which it derives the unread changes.
    fn update_tracker(&mut self, process: &Process) {
        let revision = Some(process.node.revision());
        if self.revision == revision {
            return;
        }
        self.revision = revision;

        self.tracker
            .retain(|name| active_metadata(process, name).is_some());
        for record in process.node.records() {
            let metadata = active_metadata(process, &record.name);
            self.tracker.replace(&record.name, metadata);
        }
    }

    /// Applies up to `count` changes to the copy, and checks that none of them is out of date.
    fn read_changes(&mut self, process: &Process, count: usize) -> Result<(), String> {
        for change in std::iter::from_fn(|| self.tracker.pop()).take(count) {
            let metadata = active_metadata(process, &change.member);
            let latest_value = metadata.and_then(|metadata| metadata.tag(&change.key));
            if change.value.as_deref() != latest_value {
                return Err(format!(
                    "the subscriber on {} read {change:?}",
                    process.name
                ));
            }

            let tags = self.copy.entry(change.member).or_default();
            match change.value {
                Some(value) => tags.insert(change.key, value),
                None => tags.remove(&change.key),
            };
        }
        Ok(())
    }
}

/// The metadata of `member` in the table of `observer`, if the member is alive or suspect there.
fn active_metadata<'a>(observer: &'a Process, member: &NodeName) -> Option<&'a Arc<Metadata>> {
    let record = observer.node.record_of(member)?;
    if !record.claim.status.is_active() {
        return None;
    }
    record.current_metadata()
}
