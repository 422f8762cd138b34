//! The registry's checks, with the indexes that spare a change from visiting all of them.

use tokio::time::Instant;

use super::shared_map::SharedMap;
use super::{LocalCheck, Origin};

#[derive(Clone, Default)]
pub(crate) struct CheckTable {
    by_id: SharedMap<String, LocalCheck>,
    /// The key (lower-case ID) of each check's instance, with the check's ID. `None` marks a check of the whole node.
    by_owner: SharedMap<(Option<String>, String), ()>,
    /// The next time at which each check's TTL expires or it removes its critical instance, with the check's ID.
    by_deadline: SharedMap<(Instant, String), ()>,
    /// The size of the definitions that were registered over the API, which the registry limits.
    registered_bytes: usize,
}

/// The index entries of one check. The default stands for a check that does not exist.
#[derive(Default)]
struct Indexed {
    /// `Some(None)` for a node check.
    owner: Option<Option<String>>,
    deadline: Option<Instant>,
    registered_bytes: usize,
}

impl Indexed {
    fn of(check: &LocalCheck) -> Self {
        Indexed {
            owner: Some(check.service.clone()),
            deadline: check.expires.into_iter().chain(check.deregisters()).min(),
            registered_bytes: match check.origin {
                Origin::Settings => 0,
                Origin::Transient | Origin::Persistent | Origin::Leased => check.definition.size,
            },
        }
    }
}

impl CheckTable {
    pub(crate) fn get(&self, id: &str) -> Option<&LocalCheck> {
        self.by_id.get(id)
    }

    pub(crate) fn contains_key(&self, id: &str) -> bool {
        self.by_id.contains_key(id)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&String, &LocalCheck)> {
        self.by_id.iter()
    }

    /// The checks of the instance with the key `owner`, or with `None` the node checks, in the order of their IDs.
    pub(crate) fn of(&self, owner: Option<&str>) -> Vec<(&String, &LocalCheck)> {
        let first = (owner.map(str::to_owned), String::new());
        let keys = self.by_owner.keys_from(&first);
        keys.take_while(|(other, _)| other.as_deref() == owner)
            .filter_map(|(_, id)| Some((id, self.get(id)?)))
            .collect()
    }

    pub(crate) fn ids_of(&self, instance: &str) -> Vec<String> {
        let checks = self.of(Some(instance)).into_iter();
        checks.map(|(id, _)| id.clone()).collect()
    }

    /// The times at which checks expire or remove their instance, each with the check's ID, earliest first.
    pub(crate) fn deadlines(&self) -> impl Iterator<Item = &(Instant, String)> {
        self.by_deadline.iter().map(|(key, ())| key)
    }

    pub(crate) fn registered_bytes(&self) -> usize {
        self.registered_bytes
    }

    /// See [`SharedMap::changes_since`].
    pub(crate) fn changes_since<'a>(
        &'a self,
        old: &'a Self,
    ) -> impl Iterator<Item = (&'a String, Option<&'a LocalCheck>, Option<&'a LocalCheck>)> {
        self.by_id.changes_since(&old.by_id)
    }

    pub(crate) fn insert(&mut self, id: String, check: LocalCheck) {
        let old = self.get(&id).map(Indexed::of).unwrap_or_default();
        self.reindex(&id, old, Indexed::of(&check));
        self.by_id.insert(id, check);
    }

    pub(crate) fn remove(&mut self, id: &str) {
        let old = self.get(id).map(Indexed::of).unwrap_or_default();
        self.reindex(id, old, Indexed::default());
        self.by_id.remove(id);
    }

    /// Changes the check `id`, if it exists.
    pub(crate) fn update<T>(
        &mut self,
        id: &str,
        change: impl FnOnce(&mut LocalCheck) -> T,
    ) -> Option<T> {
        let check = self.by_id.get_mut(id)?;
        let old = Indexed::of(check);
        let result = change(check);
        let new = Indexed::of(check);
        self.reindex(id, old, new);
        Some(result)
    }

    fn reindex(&mut self, id: &str, old: Indexed, new: Indexed) {
        move_id(&mut self.by_owner, id, old.owner, new.owner);
        move_id(&mut self.by_deadline, id, old.deadline, new.deadline);
        self.registered_bytes = self.registered_bytes + new.registered_bytes - old.registered_bytes;
    }
}

/// Moves the entry of the check `id` within `index`. `None` stands for no entry.
fn move_id<T: Ord + Clone>(
    index: &mut SharedMap<(T, String), ()>,
    id: &str,
    from: Option<T>,
    to: Option<T>,
) {
    if from == to {
        return;
    }
    if let Some(from) = from {
        index.remove(&(from, id.to_owned()));
    }
    if let Some(to) = to {
        index.insert((to, id.to_owned()), ());
    }
}
