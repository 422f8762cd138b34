//! A model of each member's tags and services, built from the changes that it accepted.
//!
//! The checks compare every node's table with the model, and require all nodes to store the same
//! contents under one version. A process is *copied* when its host is reverted to a snapshot of its
//! memory. The copy and the original may then publish different contents under one version.

use std::collections::BTreeMap;
use std::sync::Arc;

use rand::seq::IteratorRandom;
use rand::{Rng, RngExt};
use rumord::internals::member::ring::ZONE_TAG;
use rumord::internals::member::{
    Generation, Metadata, MetadataError, NodeId, ServiceChange, ServiceError, ServiceInstance, Tags,
};
use rumord::internals::situation;
use rumord::protocol::MetadataChange;

use crate::engine::instances::{hex, instance, toggle};
use crate::engine::process::ProcessId;
use crate::engine::world::World;
use crate::swarm::plan::operations::Edit;

/// The number of service names. It is small, so that members run several instances of one service.
const SERVICES: usize = 12;
/// The number of tags among which one is edited.
const TAGS: usize = 30;
/// A number of tags that does not fit in one record, and the share of members that get so many.
const MANY_TAGS: usize = 9 * TAGS;
const MANY_TAGS_SHARE: f64 = 0.15;
/// The share of tag edits that remove the tag.
const REMOVAL_SHARE: f64 = 0.2;

/// The metadata that was published under one version. Once a process has been copied, each process
/// has its own entry; until then the only key is `None`.
type Contents = BTreeMap<Option<ProcessId>, Arc<Metadata>>;

/// Identifies one version of one member's metadata.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Version {
    node_id: NodeId,
    generation: Generation,
    number: u32,
}

/// The expected tags and services of all processes.
#[derive(Default)]
pub struct Catalog {
    members: BTreeMap<ProcessId, MemberModel>,
    /// The metadata that resulted from each change.
    published: BTreeMap<Version, Contents>,
    /// Whether a process was copied, after which several may use one version.
    has_copies: bool,
    /// The table revision at which each process was last checked.
    checked: BTreeMap<ProcessId, u64>,
}

/// The tags and services that one process has accepted.
#[derive(Clone, Default)]
struct MemberModel {
    tags: Tags,
    instances: BTreeMap<String, ServiceInstance>,
}

impl Catalog {
    /// Makes a random change of the kind `edit`. Returns whether the member had anything to change.
    pub fn edit(
        &mut self,
        world: &mut World,
        id: ProcessId,
        edit: Edit,
        rng: &mut impl Rng,
    ) -> Result<bool, String> {
        let member = self.members.entry(id).or_default();
        let changes = match (edit, member.instances.values().choose(rng).cloned()) {
            (Edit::Tag, _) => {
                let change = MetadataChange::Tags(edit_tag(member.tags.clone(), rng));
                return self.change_metadata(world, id, change).map(|()| true);
            }
            (Edit::Register(count), _) => {
                let put = |_| ServiceChange::Put(instance(rng.random_range(0..SERVICES), rng));
                (0..count).map(put).collect()
            }
            (Edit::Health, Some(mut chosen)) => {
                chosen.checks.iter_mut().for_each(toggle);
                vec![ServiceChange::Put(chosen)]
            }
            (Edit::Deregister, Some(chosen)) => vec![ServiceChange::Remove(chosen.id)],
            (Edit::Health | Edit::Deregister, None) => return Ok(false),
        };

        match world.change_services(id, &changes) {
            Ok(_) => changes.into_iter().for_each(|change| member.apply(change)),
            // Only a registration may be refused for lack of space.
            Err(ServiceError::Metadata(MetadataError::TooLarge(_)))
                if matches!(edit, Edit::Register(_)) => {}
            other => return Err(format!("{id} answered {edit:?} with {other:?}")),
        }
        self.record(world, id).map(|()| true)
    }

    /// Sets or removes the tag `zone` of a process.
    pub fn set_zone(
        &mut self,
        world: &mut World,
        id: ProcessId,
        zone: Option<u8>,
    ) -> Result<(), String> {
        let mut tags = self.members.entry(id).or_default().tags.clone();
        tags.remove(ZONE_TAG);
        tags.extend(zone.map(|zone| (ZONE_TAG.into(), zone.to_string())));
        self.change_metadata(world, id, MetadataChange::Tags(tags))
    }

    /// Changes the tags or the maintenance window of a process.
    pub fn change_metadata(
        &mut self,
        world: &mut World,
        id: ProcessId,
        mut change: MetadataChange,
    ) -> Result<(), String> {
        if let MetadataChange::Tags(tags) = &mut change {
            tags.extend(world.presets.zone_tag(&world.process(id).name));
        }

        let member = self.members.get(&id);
        let single_edit = member.and_then(|member| as_single_edit(&member.tags, &change));
        let result = world.try_describe(id, single_edit.as_ref().unwrap_or(&change));

        match (result, change) {
            (Ok(_), MetadataChange::Tags(tags)) => {
                self.members.entry(id).or_default().tags = tags;
            }
            // The model has no maintenance windows, and a refused change leaves it as it was.
            (Ok(_) | Err(MetadataError::TooLarge(_)), _) => {}
            (other, _) => return Err(format!("{id} answered a metadata change with {other:?}")),
        }
        self.record(world, id)
    }

    /// Updates the model of a process that has begun to leave. A leaver that must wait for its peers
    /// withdraws its service instances first, and the model then drops them too.
    pub fn note_leave(&mut self, world: &World, id: ProcessId) {
        if let Some(own) = world.process(id).node.own_metadata()
            && own.service_set().instances().is_empty()
        {
            self.members.entry(id).or_default().instances.clear();
        }
    }

    /// Gives a copy of a process's memory the model of its `original`.
    pub fn inherit(&mut self, copy: ProcessId, original: ProcessId) {
        let member = self.members.get(&original).cloned().unwrap_or_default();
        self.members.insert(copy, member);
        self.has_copies = true;
    }

    /// Records the metadata that a change has produced, and checks it against the model.
    fn record(&mut self, world: &World, id: ProcessId) -> Result<(), String> {
        if let Some(metadata) = world.process(id).node.own_metadata() {
            let contents = self.published.entry(version_of(metadata)).or_default();
            contents.insert(self.has_copies.then_some(id), Arc::clone(metadata));
        }
        self.check_model(world, &[id])
    }

    /// Checks that no node holds other contents under a version than its owner published.
    pub fn check_copies(&mut self, world: &World) -> Result<(), String> {
        // A node also changes its metadata by itself, such as its address.
        for owner in world.processes() {
            if let Some(own) = owner.node.own_metadata()
                && let Some(contents) = self.published.get_mut(&version_of(own))
            {
                contents
                    .entry(self.has_copies.then_some(owner.id))
                    .or_insert_with(|| Arc::clone(own));
            }
        }

        situation::note_if("metadata-version-is-reused", || {
            self.published.values().any(|contents| {
                contents
                    .values()
                    .any(|metadata| Some(metadata) != contents.values().next())
            })
        });

        for observer in world.up() {
            let revision = observer.node.revision();
            let last_checked = self.checked.insert(observer.id, revision);
            if last_checked == Some(revision) {
                continue;
            }
            for record in observer.node.records() {
                if let Some(stored) = record.current_metadata()
                    && let Some(contents) = self.published.get(&version_of(stored))
                    && contents.values().all(|metadata| metadata != stored)
                {
                    return Err(format!(
                        "{} has a wrong copy of version {} of {}",
                        observer.name, stored.version, record.name
                    ));
                }
            }
        }
        Ok(())
    }

    /// Checks that each of `nodes` shows the modelled tags and services for all of them.
    pub fn check_model(&self, world: &World, nodes: &[ProcessId]) -> Result<(), String> {
        let processes = || nodes.iter().map(|&id| world.process(id));
        for owner in processes() {
            let mut model = self.members.get(&owner.id).cloned().unwrap_or_default();
            model.tags.extend(world.presets.zone_tag(&owner.name));
            for observer in processes() {
                let record = observer.node.record_of(&owner.name);
                let stored = record.and_then(|record| record.current_metadata());
                if !stored.is_some_and(|stored| model.matches(stored)) {
                    return Err(format!(
                        "{} does not show the tags and services that {} accepted",
                        observer.name, owner.name
                    ));
                }
            }
        }
        Ok(())
    }
}

impl MemberModel {
    fn apply(&mut self, change: ServiceChange) {
        match change {
            ServiceChange::Put(instance) => self.instances.insert(instance.id.clone(), instance),
            ServiceChange::Remove(id) => self.instances.remove(&id),
            other => unreachable!("the workload has no {other:?}"),
        };
    }

    fn matches(&self, metadata: &Metadata) -> bool {
        // Check outputs are shortened when the metadata is nearly full.
        let without_outputs = |instance: &ServiceInstance| {
            let mut instance = instance.clone();
            instance
                .checks
                .iter_mut()
                .for_each(|check| check.output.clear());
            instance
        };
        let services = metadata.service_set();
        let shown = services.instances().iter().map(without_outputs);
        metadata.user_tags() == self.tags && shown.eq(self.instances.values().map(without_outputs))
    }
}

fn version_of(metadata: &Metadata) -> Version {
    Version {
        node_id: metadata.node_id,
        generation: metadata.generation,
        number: metadata.version,
    }
}

/// The change of one tag that has the effect of `change`, if that concerns only one of the `old` tags.
fn as_single_edit(old: &Tags, change: &MetadataChange) -> Option<MetadataChange> {
    let MetadataChange::Tags(new) = change else {
        return None;
    };

    // A key that is in both maps occurs twice.
    let mut changed_keys = old
        .keys()
        .chain(new.keys())
        .filter(|&key| old.get(key) != new.get(key));
    let key = changed_keys.next()?;
    if changed_keys.any(|other| other != key) {
        return None;
    }
    Some(MetadataChange::Tag(key.clone(), new.get(key).cloned()))
}

/// Changes or removes one tag, after adding many if there are few.
fn edit_tag(mut tags: Tags, rng: &mut impl Rng) -> Tags {
    if tags.len() < TAGS / 2 {
        let count = if rng.random_bool(MANY_TAGS_SHARE) {
            MANY_TAGS
        } else {
            TAGS
        };
        tags.extend((0..count).map(|number| (format!("tag{number}"), hex(24, rng))));
    }

    let key = format!("tag{}", rng.random_range(0..TAGS));
    if rng.random_bool(REMOVAL_SHARE) {
        tags.remove(&key);
    } else {
        tags.insert(key, hex(rng.random_range(0..100), rng));
    }
    tags
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::engine::world::Options;
    use crate::rng::{Consumer, fork};

    #[test]
    fn the_model_detects_a_change_that_has_not_arrived() {
        let mut world = World::new(Options::seeded(1));
        let mut catalog = Catalog::default();
        let nodes = world.start_full(3);
        let mut rng = fork(1, Consumer::Scenario);
        for edit in [Edit::Register(5), Edit::Health, Edit::Deregister, Edit::Tag] {
            assert_eq!(catalog.edit(&mut world, nodes[0], edit, &mut rng), Ok(true));
            assert!(catalog.check_model(&world, &nodes).is_err(), "{edit:?}");
            world.run_for(Duration::from_secs(5));
            assert_eq!(catalog.check_model(&world, &nodes), Ok(()), "{edit:?}");
        }

        for metadata in catalog
            .published
            .values_mut()
            .flat_map(BTreeMap::values_mut)
        {
            Arc::make_mut(metadata).tags = Tags::new().into();
        }
        assert!(catalog.check_copies(&world).is_err());
    }
}
