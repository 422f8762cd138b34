//! The differences between two versions of a member's metadata, entry by entry.
//!
//! Service instances are stored in two long tags, one with their definitions and one with their health states.
//! [`Entries`] splits those by instance, so that a change of one instance does not repeat both tags.

use bincode::{Decode, Encode};

use crate::member::{Entries, Entry, Metadata, NodeName, Service};
use crate::util::sorted::outer_join;
use crate::wire::List;

/// The maximum number of edits of one kind. It is a generous bound: the size limit of a patch usually applies first.
const EDITS_MAX: usize = 128;

/// The edits from one version to the next.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub(super) struct Edits {
    /// Keys with their new values, or `None` for a removal.
    tags: List<(String, Option<String>), EDITS_MAX>,
    instances: List<InstanceEdit, EDITS_MAX>,
    services: ServicesEdit,
}

/// A change of one service instance, or of the health checks that belong to the node rather than to an instance.
/// `states` holds the health states. A change of health alone omits the definition.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
enum InstanceEdit {
    Put { definition: String, states: String },
    Remove { id: String },
    Health { id: String, states: String },
    NodeChecks { definition: String, states: String },
    NodeHealth { states: String },
}

/// A change of [`Metadata::services`]. Variant 2 is retired.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
enum ServicesEdit {
    Keep,
    /// The services to remove, and those to add.
    Replace(List<NodeName, EDITS_MAX>, List<Service, EDITS_MAX>),
}

impl Edits {
    /// Returns `None` if there are too many edits, or if a field has changed that edits cannot express.
    pub(super) fn between(base: &Metadata, target: &Metadata) -> Option<Self> {
        let [old, new] =
            [base, target].map(|metadata| (metadata.address, metadata.wire, &metadata.maintenance));
        if old != new {
            return None;
        }

        // The two tags that hold the instances get instance edits instead of tag edits. If either version cannot be
        // split by instance, `entries` is `None`, and they are edited like any other tag.
        let entries = Entries::read(&base.tags).zip(Entries::read(&target.tags));
        let tags = base
            .tags
            .differences(&target.tags)
            .filter_map(|[old, new]| {
                let (key, _) = old.or(new)?;
                let is_split = entries.is_some() && Entries::KEYS.contains(&key.as_str());
                (!is_split).then(|| (key.clone(), new.map(|(_, value)| value.clone())))
            });
        let instances = entries
            .iter()
            .flat_map(|(old, new)| InstanceEdit::between(old, new));
        Some(Edits {
            tags: limited(tags)?,
            services: ServicesEdit::between(base, target)?,
            instances: limited(instances)?,
        })
    }

    /// Returns `None` if the edits do not fit `metadata`, which is then partly changed and must be discarded.
    pub(super) fn apply(&self, metadata: &mut Metadata) -> Option<()> {
        for (key, value) in self.tags.iter() {
            match value {
                Some(value) => metadata.tags.insert(key.clone(), value.clone()),
                None => metadata.tags.remove(key),
            }
        }

        if !self.instances.is_empty() {
            let mut entries = Entries::read(&metadata.tags)?;
            self.instances
                .iter()
                .try_for_each(|edit| edit.apply(&mut entries))?;

            let is_health_only = self.instances.iter().all(InstanceEdit::is_health);
            let definitions = (!is_health_only).then(|| entries.write_definitions());
            let states = entries.write_states();
            metadata
                .tags
                .extend(definitions.into_iter().chain([states]));
        }

        if let ServicesEdit::Replace(removed, added) = &self.services {
            let services = &mut metadata.services;
            services.retain(|service| !removed.contains(&service.name));
            services.extend_from_slice(added);
            services.sort();
        }
        Some(())
    }
}

impl InstanceEdit {
    fn between<'a>(old: &'a Entries<'a>, new: &'a Entries<'a>) -> impl Iterator<Item = Self> {
        let pairs = outer_join(&old.instances, &new.instances, |a, b| a.order(**b));
        let instances = pairs.filter(|[old, new]| old != new).filter_map(|pair| {
            let edit = match pair {
                [Some(old), Some(new)] if old.definition == new.definition => Self::Health {
                    id: new.id().into(),
                    states: new.states.into(),
                },
                [_, Some(new)] => Self::Put {
                    definition: new.definition.into(),
                    states: new.states.into(),
                },
                [old, None] => Self::Remove {
                    id: old?.id().into(),
                },
            };
            Some(edit)
        });
        instances.chain(Self::of_node_checks(old.node_checks, new.node_checks))
    }

    fn of_node_checks(old: Entry<'_>, new: Entry<'_>) -> Option<Self> {
        let states = new.states.into();
        if old.definition != new.definition {
            let definition = new.definition.into();
            return Some(Self::NodeChecks { definition, states });
        }
        (old.states != new.states).then_some(Self::NodeHealth { states })
    }

    fn is_health(&self) -> bool {
        matches!(self, Self::Health { .. } | Self::NodeHealth { .. })
    }

    fn apply<'a>(&'a self, entries: &mut Entries<'a>) -> Option<()> {
        match self {
            Self::Put { definition, states } => {
                let entry = Entry { definition, states };
                match entries.position(entry.id()) {
                    Ok(position) => entries.instances[position] = entry,
                    Err(position) => entries.instances.insert(position, entry),
                }
            }
            Self::Remove { id } => _ = entries.instances.remove(entries.position(id).ok()?),
            Self::Health { id, states } => {
                let position = entries.position(id).ok()?;
                entries.instances[position].states = states;
            }
            Self::NodeChecks { definition, states } => {
                entries.node_checks = Entry { definition, states }
            }
            Self::NodeHealth { states } => entries.node_checks.states = states,
        }
        Some(())
    }
}

impl ServicesEdit {
    fn between(base: &Metadata, target: &Metadata) -> Option<Self> {
        if base.services == target.services {
            return Some(Self::Keep);
        }
        let pairs = outer_join(&base.services, &target.services, |a, b| a.name.cmp(&b.name));
        let changed: Vec<_> = pairs.filter(|[old, new]| old != new).collect();

        // A service that has changed is removed and added again.
        let removed = changed.iter().filter_map(|&[old, _]| old);
        let added = changed.iter().filter_map(|&[_, new]| new.cloned());
        let names = removed.map(|service| service.name.clone());
        Some(Self::Replace(limited(names)?, limited(added)?))
    }
}

/// Collects `items`, unless there are more than [`EDITS_MAX`].
fn limited<T>(items: impl Iterator<Item = T>) -> Option<List<T, EDITS_MAX>> {
    let items: Vec<T> = items.take(EDITS_MAX + 1).collect();
    (items.len() <= EDITS_MAX).then(|| items.into())
}
