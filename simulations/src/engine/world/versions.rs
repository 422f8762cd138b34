//! Times the spread of metadata versions in a cluster whose members do not restart.
//!
//! The owner of a version is the member that it describes, and a holder is a process that has
//! received it or a later one.
//!
//! Every node decodes its own copy of a new version. The tracker replaces that copy by the owner's,
//! so that memory does not grow with the product of members, changes and metadata size.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use rumord::internals::member::{Metadata, NameHash, NodeName, Status};
use rumord::internals::protocol::{Node, TableCursor};
use rumord::time::Instant;

use super::World;
use crate::engine::process::{Process, ProcessId};

/// The spread of the versions published since [`World::track_versions`].
#[derive(Default)]
pub(crate) struct Versions {
    owners: BTreeMap<NameHash, Owner>,
    zones: BTreeMap<ProcessId, usize>,
    /// For each version, the time until every running member had it or a later one.
    pub latencies: Vec<Duration>,
    /// For each entry of `latencies`: the owner, and for each zone the member that received the version
    /// last, with its delay.
    pub last_receipts: Vec<(ProcessId, Vec<(ProcessId, Duration)>)>,
    /// The running members that any node has declared dead.
    pub false_deaths: BTreeSet<NameHash>,
}

/// A member whose metadata is tracked.
struct Owner {
    id: ProcessId,
    name: NodeName,
    /// Its latest version.
    latest: u32,
    /// The versions that some member lacks, oldest first.
    pending: VecDeque<Pending>,
}

/// A version that has not reached every member yet.
struct Pending {
    metadata: Arc<Metadata>,
    since: Instant,
    holders: BTreeSet<ProcessId>,
    /// The latest holder in each zone, and its delay.
    last_receipts: BTreeMap<usize, (ProcessId, Duration)>,
}

impl Versions {
    /// The number of versions that some running member lacks.
    pub fn pending(&self) -> usize {
        self.owners.values().map(|owner| owner.pending.len()).sum()
    }

    /// Inspects the members that have changed in the table of `process` since `cursor`.
    pub(super) fn update(&mut self, process: &mut Process, cursor: TableCursor, now: Instant) {
        if self.owners.is_empty() {
            return;
        }

        let changed: Vec<NameHash> = match process.node.changed_since(cursor) {
            Some(members) => members.collect(),
            // The table no longer knows what has changed since the cursor.
            None => self.owners.keys().copied().collect(),
        };
        let member_count = self.owners.len();
        for member in changed {
            let Some(owner) = self.owners.get_mut(&member) else {
                continue;
            };
            if process.node.status_of(&owner.name) == Some(Status::Dead) {
                self.false_deaths.insert(member);
            }

            owner.update(
                process.id,
                self.zones.get(&process.id).copied(),
                &mut process.node,
                now,
            );

            let complete = owner
                .pending
                .partition_point(|version| version.holders.len() == member_count);
            for version in owner.pending.drain(..complete) {
                self.latencies.push(now.since(version.since));
                self.last_receipts
                    .push((owner.id, version.last_receipts.into_values().collect()));
            }
        }
    }
}

impl Owner {
    /// Records the versions that `observer` has. A new version starts when its owner has it.
    fn update(&mut self, observer: ProcessId, zone: Option<usize>, node: &mut Node, now: Instant) {
        let record = node.record_of(&self.name);
        let Some(stored) = record.and_then(|record| record.current_metadata()) else {
            return;
        };

        let version = stored.version;
        if observer == self.id && version > self.latest {
            self.latest = version;
            self.pending.push_back(Pending {
                metadata: Arc::clone(stored),
                since: now,
                holders: BTreeSet::new(),
                last_receipts: BTreeMap::new(),
            });
        }

        for pending in &mut self.pending {
            // `share_metadata` swaps the node's copy for the owner's, and fails if the two differ.
            let has_version = pending.metadata.version < version
                || node.share_metadata(self.name.hash(), &pending.metadata);
            if !has_version {
                continue;
            }

            let is_new_holder = pending.holders.insert(observer);
            if is_new_holder {
                let receipt = (observer, now.since(pending.since));
                pending
                    .last_receipts
                    .extend(zone.map(|zone| (zone, receipt)));
            }
        }
    }
}

impl World {
    /// Starts tracking the metadata of the running processes, which must all keep running.
    pub(crate) fn track_versions(&mut self) {
        let owner = |process: &Process| {
            let owner = Owner {
                id: process.id,
                name: process.name.clone(),
                latest: process.node.own_metadata()?.version,
                pending: VecDeque::new(),
            };
            Some((process.name.hash(), owner))
        };
        self.versions.owners = self.up().filter_map(owner).collect();
        self.versions.zones = self
            .up()
            .filter_map(|process| Some((process.id, self.zone_of(process.id)?)))
            .collect();
    }
}
