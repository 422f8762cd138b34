//! Shares the members' indexed services between the driver and the readers of its snapshots.
//!
//! The *driver* is the task that runs the protocol core. A `ServiceIndex` is built from a member's metadata, and lets
//! a lookup decode only the instances that it needs. Building it from an earlier index is cheaper than from scratch.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

#[cfg(feature = "daemon")]
use super::outages::Outages;
use crate::member::{Metadata, NameHash, NodeName, ServiceIndex};

/// The latest services of each member. Only the driver changes the entries.
#[derive(Clone, Default)]
pub(crate) struct ServiceCache {
    entries: Arc<Mutex<BTreeMap<NameHash, Arc<ServiceIndex>>>>,
    #[cfg(feature = "daemon")]
    outages: Arc<Mutex<Outages>>,
}

impl ServiceCache {
    /// The index of the services in `metadata`. Unless it is cached, it is built with the help of the member's
    /// cached index of another version, or else of `fallback`. A new index is not stored.
    pub(crate) fn read(
        &self,
        member: &NodeName,
        metadata: &Arc<Metadata>,
        fallback: Option<&ServiceIndex>,
    ) -> Arc<ServiceIndex> {
        let cached = self.lock().get(&member.hash()).cloned();
        match cached {
            Some(cached) if cached.is_from(Some(metadata)) => cached,
            other => Arc::new(ServiceIndex::new(metadata, other.as_deref().or(fallback))),
        }
    }

    /// The entry of `member`, if it was read from `metadata`.
    pub(crate) fn get(
        &self,
        member: &NodeName,
        metadata: &Arc<Metadata>,
    ) -> Option<Arc<ServiceIndex>> {
        self.lock()
            .get(&member.hash())
            .filter(|index| index.is_from(Some(metadata)))
            .cloned()
    }

    /// Stores `services` and returns the previous entry.
    pub(in crate::node) fn replace(
        &self,
        member: &NodeName,
        services: Arc<ServiceIndex>,
    ) -> Option<Arc<ServiceIndex>> {
        self.lock().insert(member.hash(), services)
    }

    /// Drops the entry of `member`, and notes the outages that the loss of its instances causes.
    pub(in crate::node) fn remove(&self, member: &NodeName) {
        #[cfg(feature = "daemon")]
        {
            let services = self.lock().get(&member.hash()).cloned();
            self.outages()
                .on_removal(member, &services.unwrap_or_default());
        }
        self.lock().remove(&member.hash());
    }

    /// Drops the entries of all but the `listed` members.
    pub(in crate::node) fn retain<'a>(&self, listed: impl Iterator<Item = &'a NodeName>) {
        let listed: BTreeSet<_> = listed.map(NodeName::hash).collect();
        #[cfg(feature = "daemon")]
        {
            // `remove` also records the outage of a service whose last instance expires with its dead member.
            let ended = self.outages().ended_members();
            let expired = ended
                .iter()
                .filter(|member| !listed.contains(&member.hash()));
            expired.for_each(|member| self.remove(member));
        }
        self.lock().retain(|member, _| listed.contains(member));
    }

    /// The record of failed and flapping services. The driver updates them, so hold the lock briefly.
    #[cfg(feature = "daemon")]
    pub(crate) fn outages(&self) -> MutexGuard<'_, Outages> {
        self.outages.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NameHash, Arc<ServiceIndex>>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn services_of_unlisted_members_are_freed() {
        let cache = ServiceCache::default();
        let names = ["listed", "expired"].map(|name| name.parse::<NodeName>().unwrap());
        let held = names.each_ref().map(|name| {
            let services = Arc::<ServiceIndex>::default();
            cache.replace(name, Arc::clone(&services));
            Arc::downgrade(&services)
        });
        cache.retain(names[..1].iter());
        assert_eq!(held.map(|it| it.strong_count()), [1, 0]);
    }
}
