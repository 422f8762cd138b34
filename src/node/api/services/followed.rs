//! A handle for the instances of one service, which a node or an agent keeps up to date.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use tokio::sync::watch;

use crate::member::NodeName;
use crate::node::api::handle::Node;
use crate::node::error::Stopped;
use crate::node::snapshot::instances::{DiscoveredInstance, preferred};
use crate::node::snapshot::selection::Selection;
use crate::node::snapshot::tracker::{Coverage, Observation, Tracker};

/// The step from one pick to the next: 2^64 divided by the golden ratio. Its multiples spread evenly over the range of
/// a `u64`, so even a few picks follow the weights.
const STRIDE: u64 = 0x9e37_79b9_7f4a_7c15;

const INCOMPLETE: &str = "the node is joining, isolated or waiting for other members";
const IN_DOUBT: &str = "most members are unreachable; these are their last known instances";
const NO_SERVICE: &str = "the selection names no service; use `Selection::with_service`";

/// The instances of a service that should receive traffic. Cheap to clone.
///
/// A member gets one from [`Node::follow_service`]. A program beside an agent gets one from
/// `follower::AgentClient::follow_service`.
///
/// Additions, drains, leaves and confirmed failures apply at once. If the node or the agent loses
/// most of its cluster, a list without other instances keeps the lost ones that accept TCP connections. An
/// isolated node that reaches none keeps them all. The list stays as it is while the agent is away.
/// A member of a cluster of two cannot tell that it is isolated, and drops the other's instances.
/// A sole survivor cannot tell a power failure of all other hosts from an outage of its own network, so it keeps
/// their instances until [`Node::force_forget`] or `rumord forget --force` removes them.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = rumord::Node::builder().name("n1").service("web", 8080).spawn().await?;
/// let web = node.follow_service(&rumord::Selection::all().with_service("web"));
/// web.wait_for(1).await?;
///
/// let backend = web.pick().ok_or("web has no instance")?;
/// println!("calling {} at {:?}", backend.member, backend.address());
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct FollowedService {
    shared: Arc<Shared>,
    /// Counts the changes of the list.
    pub(crate) changes: watch::Receiver<u64>,
}

#[derive(Debug)]
struct Shared {
    list: ArcSwap<List>,
    /// The position of the next pick within the total weight, as a fraction of 2^64.
    position: AtomicU64,
    /// The same for retries. If they shared `position`, a retry would always land one step after the failed pick, so
    /// the same instance would get all the retries of a broken one.
    retry_position: AtomicU64,
}

#[derive(Clone, Default, PartialEq, Debug)]
struct List {
    instances: Arc<[Arc<DiscoveredInstance>]>,
    /// The running total of the weights of the [`preferred`] instances, which are the first in the list. They exclude
    /// those behind a faulty link if enough others are healthy. The weights 1 and 3 give `[1, 4]`: of the points 0 to
    /// 3, the first instance gets 0, and the second gets the rest.
    cumulative_weights: Vec<u64>,
    stale_reason: Option<String>,
}

impl FollowedService {
    /// The latest list, sorted by member, except that instances behind a faulty link come last. Never blocks.
    #[must_use]
    pub fn instances(&self) -> Arc<[Arc<DiscoveredInstance>]> {
        Arc::clone(&self.shared.list.load().instances)
    }

    /// Picks an instance for one request, or returns `None` if there is none. Never blocks or allocates.
    ///
    /// Each instance's share of the picks follows its [weight](DiscoveredInstance::weight). If all weights
    /// are 0, the shares are equal. An instance behind a [faulty link](DiscoveredInstance::has_faulty_link) gets none
    /// while at least as many others are passing.
    #[must_use]
    pub fn pick(&self) -> Option<Arc<DiscoveredInstance>> {
        let list = self.shared.list.load();
        let total = *list.cumulative_weights.last()?;

        let point = next_point(&self.shared.position, total);
        let index = list.cumulative_weights.partition_point(|&sum| sum <= point);
        list.instances.get(index).cloned()
    }

    /// Like [`pick`](Self::pick), for a retry. Returns `None` if all instances in the list have been `tried`.
    /// With [`nearby`](Selection::nearby), the list has only the nearby ones.
    ///
    /// Retry only calls that are safe to repeat, because a failed call may have had its effect.
    #[must_use]
    pub fn pick_except(
        &self,
        tried: &[Arc<DiscoveredInstance>],
    ) -> Option<Arc<DiscoveredInstance>> {
        if tried.is_empty() {
            return self.pick();
        }

        let list = self.shared.list.load();
        let is_new =
            |found: &&Arc<DiscoveredInstance>| !tried.iter().any(|old| is_same_target(old, found));
        let left = Vec::from_iter(list.instances.iter().filter(is_new).cloned());

        let sums = cumulative_weights(preferred(&left).iter().map(|found| found.weight()));
        let point = next_point(&self.shared.retry_position, *sums.last()?);
        left.get(sums.partition_point(|&sum| sum <= point)).cloned()
    }

    /// Whether the list reflects the whole cluster. If not, it is still the best one to use.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.shared.list.load().stale_reason.is_none()
    }

    /// The reason why the list is not [current](Self::is_current), for people to read.
    #[must_use]
    pub fn stale_reason(&self) -> Option<String> {
        self.shared.list.load().stale_reason.clone()
    }

    /// Waits until the list or its [`stale_reason`](Self::stale_reason) has changed since the last call on
    /// this clone.
    ///
    /// # Errors
    /// [`Stopped`] once the node or the runtime has stopped. The last list stays readable.
    pub async fn changed(&mut self) -> Result<(), Stopped> {
        self.changes.changed().await.map_err(|_| Stopped)
    }

    /// Waits until the list has at least `count` instances. Use `tokio::time::timeout` to limit the wait.
    ///
    /// # Errors
    /// As for [`changed`](Self::changed).
    pub async fn wait_for(&self, count: usize) -> Result<(), Stopped> {
        let mut service = self.clone();
        while service.instances().len() < count {
            service.changed().await?;
        }
        Ok(())
    }
}

/// The writing end of a [`FollowedService`].
pub(crate) struct Feed {
    /// Combines each observation with the earlier ones, so that lost instances can be kept.
    tracker: Tracker,
    shared: Arc<Shared>,
    changes: watch::Sender<u64>,
}

impl Feed {
    /// `seed` decides the first pick, so that short-lived clients do not all call the same instance.
    pub(crate) fn new(selection: &Selection, seed: u64) -> Self {
        let shared = Shared {
            list: ArcSwap::default(),
            position: AtomicU64::new(seed),
            retry_position: AtomicU64::new(seed),
        };
        Feed {
            tracker: Tracker::new(selection.clone()),
            shared: Arc::new(shared),
            changes: watch::Sender::new(0),
        }
    }

    pub(crate) fn handle(&self) -> FollowedService {
        FollowedService {
            shared: Arc::clone(&self.shared),
            changes: self.changes.subscribe(),
        }
    }

    pub(crate) fn selection(&self) -> &Selection {
        self.tracker.selection()
    }

    /// Ends when the last handle has been dropped.
    pub(crate) fn closed(&self) -> impl Future<Output = ()> + use<> {
        let changes = self.changes.clone();
        async move { changes.closed().await }
    }

    pub(crate) fn update(&mut self, observation: Observation) {
        // An observation is a snapshot's list of instances, and its coverage is the members for which it is reliable.
        let is_incomplete = observation.coverage != Coverage::All;
        let instances = self.tracker.update(observation);
        let stale_reason = if is_incomplete {
            Some(INCOMPLETE)
        } else {
            self.tracker.offers_doubtful().then_some(IN_DOUBT)
        };

        let instances: Arc<[_]> = instances.into_iter().map(Arc::new).collect();
        let weights = preferred(&instances).iter().map(|found| found.weight());
        self.publish(List {
            cumulative_weights: cumulative_weights(weights),
            instances,
            stale_reason: stale_reason.map(Into::into),
        });
    }

    /// Keeps the instances, and marks them as outdated. Returns whether the `reason` is new.
    pub(crate) fn set_stale(&self, reason: String) -> bool {
        let mut list = List::clone(&self.shared.list.load());
        list.stale_reason = Some(reason);
        self.publish(list)
    }

    /// Returns whether `list` differs from the previous one.
    fn publish(&self, mut list: List) -> bool {
        if self.selection().service().is_none() {
            list.stale_reason = Some(NO_SERVICE.into());
        }

        let has_changed = **self.shared.list.load() != list;
        if has_changed {
            self.shared.list.store(Arc::new(list));
            self.changes.send_modify(|count| *count += 1);
        }
        has_changed
    }
}

impl Drop for Feed {
    fn drop(&mut self) {
        self.set_stale("the node or its runtime has stopped".into());
    }
}

fn cumulative_weights(weights: impl Iterator<Item = u16> + Clone) -> Vec<u64> {
    let are_all_zero = weights.clone().all(|weight| weight == 0);
    let mut sum = 0;
    let sums = weights.map(|weight| {
        sum += if are_all_zero { 1 } else { u64::from(weight) };
        sum
    });
    sums.collect()
}

/// Advances `position`, and scales it to a number below `total`.
fn next_point(position: &AtomicU64, total: u64) -> u64 {
    let fraction = position.fetch_add(STRIDE, Ordering::Relaxed);
    ((u128::from(fraction) * u128::from(total)) >> u64::BITS) as u64
}

/// Whether the two are one instance at one address, whatever has happened to its health or its tags.
fn is_same_target(one: &DiscoveredInstance, other: &DiscoveredInstance) -> bool {
    one.member == other.member
        && one.instance.id == other.instance.id
        && one.instance.address == other.instance.address
        && one.instance.port == other.instance.port
}

/// # Calling services
impl Node {
    /// Follows the instances of the service that `selection` must name. Route requests by this, because
    /// [`instances`](Self::instances) loses all remote instances while this node is isolated.
    ///
    /// Keep the handle, since each one runs a task. It does not keep the node running.
    #[must_use]
    pub fn follow_service(&self, selection: &Selection) -> FollowedService {
        // Earlier changes are marked as seen before the snapshot is read, so that any later one wakes the task.
        let mut changes = self.changes();
        changes.mark_unchanged();

        let observe = self.service_observer();
        let seed = self.snapshot().node.node_id.0;
        let mut feed = Feed::new(selection, seed);
        feed.update(observe(selection));
        let handle = feed.handle();

        let closed = feed.closed();
        let follow = async move {
            while changes.changed().await.is_ok() {
                feed.update(observe(feed.selection()));
            }
        };
        self.runtime.spawn(async move {
            tokio::select! {
                biased;
                () = closed => {}
                () = follow => {}
            }
        });
        handle
    }

    /// The instances of the selected service that should receive traffic; see
    /// [`Snapshot::instances`](crate::node::Snapshot::instances). This method is cheaper, because it
    /// decodes only the selected instances.
    ///
    /// To route requests, use [`follow_service`](Self::follow_service), which keeps the remote
    /// instances while this node is isolated.
    #[must_use]
    pub fn instances(&self, selection: &Selection) -> Vec<DiscoveredInstance> {
        self.snapshot().cached_instances(selection, &self.services)
    }

    /// Reports a successful application request to a member. It appears in
    /// [`explain`](Node::explain) but does not clear a suspicion, because another process may have
    /// responded at that address. Cheap enough to call for every request.
    pub fn report_ok(&self, peer: &NodeName) {
        self.traffic.answered(peer.hash());
    }

    /// Reports a failed application request to a member. This brings the member's next probe forward,
    /// and reduces its [allowance](crate::protocol::Allowance) to the minimum; the probe's result decides.
    /// Each period allows one such probe per member and four in total. Cheap enough to call for every
    /// failure.
    pub fn report_failed(&self, peer: &NodeName) {
        self.traffic.failed(peer.hash());
    }

    /// Reads the latest snapshot, without keeping the node running.
    pub(super) fn service_observer(&self) -> impl Fn(&Selection) -> Observation + use<> {
        let snapshot = Arc::clone(&self.snapshot);
        let cache = self.services.clone();
        move |selection| snapshot.load().observe(selection, &cache)
    }

    /// Declares that the process exits once the node has departed, so that its last table stays usable
    /// for lookups.
    pub(crate) async fn last_until_exit(&self) {
        // A node that has already stopped has no usable table.
        let _ = self.submit(|driver| driver.last_until_exit()).await;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::discovery::Tier;
    use crate::member::{Distance, Generation, Health, MarkEffect, ServiceInstance};
    use crate::node::snapshot::instances::KnownInstance;

    /// Follows one instance on each of `members` members. The first `marked` are passing, and the others have this `health`.
    fn follow(members: usize, marked: usize, health: Health) -> FollowedService {
        let known = |number: usize| KnownInstance {
            found: DiscoveredInstance {
                member: format!("n{number}").parse().unwrap(),
                member_ip: [192, 0, 2, 1].into(),
                generation: Generation(1),
                instance: ServiceInstance::new("web", 80),
                health: if number <= marked {
                    Health::Passing
                } else {
                    health
                },
                has_faulty_link: number <= marked,
            },
            tier: Tier::Confirmed,
            distance: Distance::SameZone,
            mark: (number <= marked).then_some(MarkEffect::Demote),
        };
        let mut feed = Feed::new(&Selection::all().with_service("web"), 1);
        feed.update(Observation {
            candidates: (1..=members).map(known).collect(),
            coverage: Coverage::All,
        });
        feed.handle()
    }

    fn picked(service: &FollowedService) -> BTreeSet<String> {
        BTreeSet::from_iter((0..20).map(|_| service.pick().unwrap().member.to_string()))
    }

    #[test]
    fn marked_instances_are_picked_if_too_few_others_are_passing() {
        for (members, marked, health) in [
            (1, 1, Health::Passing),
            (3, 2, Health::Passing),
            (2, 1, Health::Warning),
        ] {
            assert_eq!(picked(&follow(members, marked, health)).len(), members);
        }
    }

    #[test]
    fn a_marked_instance_is_picked_only_after_the_others() {
        let web = follow(3, 1, Health::Passing);
        assert!(picked(&web).iter().eq(["n2", "n3"]));
        #[cfg(feature = "tower")]
        assert_eq!(
            crate::node::Endpoint::keyed(web.instances().iter().map(AsRef::as_ref)).len(),
            2
        );

        let mut tried = Vec::new();
        while let Some(next) = web.pick_except(&tried) {
            tried.push(next);
        }
        assert_eq!((tried.len(), tried[2].member.as_str()), (3, "n1"));
    }
}
