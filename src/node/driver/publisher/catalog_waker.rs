//! Decides which snapshots wake the *catalog*, the agent's view of all services, on which blocking queries wait. Not
//! waking it saves work and is safe for other readers, because each read first brings the catalog up to date.
//!
//! The wake-up is put off only if a change is known to touch nothing but instances of services that no query awaits,
//! and then for at most `LAG_MAX` snapshots. A snapshot has one *row* per member.

use std::sync::Arc;

use tokio::sync::watch;

use crate::member::ServiceIndex;
use crate::node::snapshot::interests::Interests;
use crate::node::snapshot::service_cache::ServiceCache;
use crate::node::snapshot::{MemberView, Snapshot};

/// The maximum number of snapshots by which the catalog lags. It bounds the work of the next read,
/// and the outdated metadata that the catalog holds. Even an idle node publishes snapshots.
const LAG_MAX: usize = 16;

pub(super) struct CatalogWaker {
    /// Wakes the catalog with the index of the latest snapshot.
    changes: watch::Sender<u64>,
    /// The services that blocking queries await.
    pub(super) interests: Interests,
    /// The parsed services of each member.
    services: ServiceCache,
    /// The rows in which only tags or services have changed, each with its position and previous services. `None` if
    /// anything else may have changed, so that the catalog must be woken.
    edited: Option<Vec<(usize, Arc<ServiceIndex>)>>,
    /// The snapshots since the oldest unreported change, including its own.
    lag: usize,
}

impl CatalogWaker {
    pub(super) fn new(services: ServiceCache) -> Self {
        let (changes, receiver) = watch::channel(0);
        CatalogWaker {
            changes,
            interests: Interests::new(receiver),
            services,
            edited: None,
            lag: 0,
        }
    }

    /// Notes the services that the rows at the `replaced` positions had. `None` means that any row may have changed.
    /// Call it before the cache indexes their new services.
    pub(super) fn compare(&mut self, old: &Snapshot, new: &Snapshot, replaced: Option<&[usize]>) {
        let edit = |&at: &usize| {
            let (old, new) = (&old.members[at], &new.members[at]);
            let services = self.services_of(old)?;
            (member_wide_state(old) == member_wide_state(new)).then_some((at, services))
        };

        // These tell whether this node's member list is complete, which concerns every query.
        let node_state = |snapshot: &Snapshot| {
            (
                snapshot.view(),
                snapshot.node.readiness,
                snapshot.node.returning,
            )
        };
        self.edited = match replaced {
            Some(rows) if node_state(old) == node_state(new) => rows.iter().map(edit).collect(),
            _ => None,
        };
    }

    /// Wakes the catalog if necessary. Call it once `snapshot` is published and its services are indexed.
    ///
    /// If the table has not changed, the snapshot only adds to the lag. It may show that a maintenance window has
    /// expired, but the table reports that as a change of its own soon after.
    pub(super) fn announce(&mut self, snapshot: &Snapshot, has_changed: bool) {
        let is_awaited = self.edited.take().is_none_or(|rows| {
            !self.interests.is_empty()
                && rows
                    .iter()
                    .any(|(at, old)| self.is_awaited(old, &snapshot.members[*at]))
        });

        // The count starts with the first change that is put off.
        self.lag += usize::from(has_changed || self.lag > 0);
        if (has_changed && is_awaited) || self.lag >= LAG_MAX {
            self.lag = 0;
            self.changes.send_replace(snapshot.index);
        }
    }

    /// Whether the change of `member` since `old` may concern a waiting query. Tags concern all services, and so do
    /// *node checks*, the health checks that apply to all of a member's instances.
    fn is_awaited(&self, old: &ServiceIndex, member: &MemberView) -> bool {
        let Some(new) = self.services_of(member) else {
            return true;
        };

        let keys = new.changes_since(old);
        let mut instances = old.select(&keys).chain(new.select(&keys));
        // A key that names no instance is a tag or the node checks.
        keys.iter().any(|key| key.instance().is_none())
            || instances.any(|instance| self.interests.include(instance.name()))
    }

    fn services_of(&self, member: &MemberView) -> Option<Arc<ServiceIndex>> {
        self.services.get(&member.name, member.metadata.as_ref()?)
    }
}

/// The parts of a row that affect all of the member's instances. A change of any of them wakes the catalog.
fn member_wide_state(row: &MemberView) -> impl PartialEq {
    let metadata = row
        .metadata
        .as_ref()
        .map(|metadata| (metadata.generation, &metadata.maintenance));
    let process = (row.node_id, row.generation, row.address);
    (
        process,
        row.status,
        row.isolated_verdict,
        row.maintenance_until.is_some(),
        row.link_fault(),
        metadata,
    )
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::member::{Health, ServiceInstance};
    use crate::node::snapshot::interests::{Interest, ServiceKey};
    use crate::node::{Node, TestNetwork};

    use super::*;

    async fn start() -> Node {
        let node = TestNetwork::new(1)
            .node("n1")
            .service("web", 80)
            .service("db", 81);
        node.spawn().await.expect("the node starts")
    }

    async fn wakes<T, E>(node: &Node, change: impl Future<Output = Result<T, E>>) -> bool {
        let mut changes = node.interests.changes();
        changes.mark_unchanged();
        assert!(change.await.is_ok());
        changes.has_changed().expect("the node runs")
    }

    #[tokio::test(start_paused = true)]
    async fn only_changes_that_a_reader_could_see_wake_the_catalog() {
        let node = start().await;
        let put = |name| node.register_instance(ServiceInstance::new(name, 1).with_id("one"));
        let web = node
            .interests
            .register(Interest::Service(ServiceKey::of("WEB/")));
        drop(
            node.interests
                .register(Interest::Service(ServiceKey::of("web"))),
        );
        assert!(wakes(&node, node.set_health("web", Health::Critical, "")).await);
        assert!(!wakes(&node, node.set_health("db", Health::Critical, "")).await);
        assert!(!wakes(&node, put("db")).await);
        assert!(wakes(&node, put("web")).await);
        assert!(wakes(&node, put("db")).await, "web loses an instance");
        assert!(wakes(&node, node.deregister_instance("web")).await);
        assert!(wakes(&node, node.set_tag("zone", "a")).await);
        for reason in ["first", "second"] {
            assert!(
                wakes(
                    &node,
                    node.begin_maintenance(Duration::from_secs(60), reason)
                )
                .await
            );
        }
        drop(web);
        assert!(!wakes(&node, put("web")).await);
        assert!(!wakes(&node, node.set_tag("zone", "b")).await);
        let _all = node.interests.register(Interest::Everything);
        assert!(wakes(&node, put("db")).await);
    }

    #[tokio::test(start_paused = true)]
    async fn the_lag_is_bounded_in_changes_and_in_time() {
        let node = start().await;
        node.set_tag("load", "").await.expect("valid");
        let changes = node.interests.changes();
        let first = node.snapshot().index;
        for load in 0..100 {
            node.set_tag("load", load.to_string()).await.expect("valid");
            assert!(node.snapshot().index < first.max(*changes.borrow()) + LAG_MAX as u64);
        }
        assert!(*changes.borrow() < node.snapshot().index);
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert_eq!(*changes.borrow(), node.snapshot().index);
    }
}
