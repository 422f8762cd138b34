//! Service discovery for `tower`.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_core::Stream;
use tokio::sync::watch;
use tower::discover::Change;

use super::followed::FollowedService;
use crate::member::{Generation, NodeName, keyed_hash};
use crate::node::api::handle::Node;
use crate::node::snapshot::instances::{DiscoveredInstance, preferred};
use crate::node::snapshot::selection::Selection;
use crate::node::snapshot::tracker::Tracker;

/// One instance of a service. Needs the feature `tower`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Endpoint {
    /// The member that runs the instance.
    pub member: NodeName,
    /// The instance's address and port.
    pub address: SocketAddr,
    /// The member's generation. Connections to an earlier generation are stale.
    pub generation: Generation,
}

/// The endpoints of a service, for a balancer: a `tower::discover::Discover`.
/// Needs the feature `tower`.
///
/// The key is the member's name, followed by a hash for an instance with an ID of its own.
/// Instances with a critical check, a host name or no port are left out. So are those behind a faulty link, while
/// at least as many others are passing.
///
/// An endpoint is removed when its member becomes suspect, dies, leaves, enters maintenance or
/// deregisters the service. It is reinserted when its address or generation changes. If all
/// instances are suspect they are all offered. Like a [`FollowedService`], the stream keeps its
/// endpoints while the node is isolated. With
/// [`Node::report_failed`], a client drops a member within about a second of the first failure,
/// well before it is declared dead.
///
/// The stream ends when the node stops; a balancer then keeps its last endpoints.
pub struct Endpoints<M> {
    /// Returns the current endpoints.
    current: Box<dyn FnMut() -> BTreeMap<NodeName, Endpoint> + Send + Sync>,
    /// Builds the balancer's client for an endpoint.
    make: M,
    changes: watch::Receiver<u64>,
    /// The endpoints that the balancer has once it has taken `due`.
    yielded: BTreeMap<NodeName, Endpoint>,
    /// The changes that the balancer has yet to take.
    due: VecDeque<Difference>,
    /// The wait for the next change, which must outlive a poll.
    changed: Option<Changed>,
    stopped: bool,
}

type Changed = Pin<Box<dyn Future<Output = Result<(), watch::error::RecvError>> + Send + Sync>>;

#[derive(Debug)]
enum Difference {
    Insert(NodeName, Endpoint),
    Remove(NodeName),
}

/// # Load balancing with tower
impl Node {
    /// Tracks the instances of the service that `selection` must name. `make` builds a balancer's
    /// client for each endpoint. Needs the feature `tower`.
    ///
    /// ```no_run
    /// # async fn run(node: rumord::node::Node) {
    /// use rumord::node::{Endpoint, Selection};
    ///
    /// let web = Selection::all().with_service("web");
    /// let discover = node.endpoints(web, |endpoint: &Endpoint| endpoint.address);
    /// # }
    /// ```
    pub fn endpoints<S, M: FnMut(&Endpoint) -> S>(
        &self,
        selection: Selection,
        make: M,
    ) -> Endpoints<M> {
        let observe = self.service_observer();
        // The tracker remembers earlier snapshots, which keeps the endpoints while the node is isolated.
        let mut tracker = Tracker::new(selection.for_endpoints());
        let current = move || Endpoint::keyed(&tracker.update(observe(tracker.selection())));
        Endpoints::new(Box::new(current), self.changes(), make)
    }
}

impl FollowedService {
    /// The list as a `tower::discover::Discover`. `make` builds a balancer's client for each endpoint.
    /// Needs the feature `tower`.
    ///
    /// tower's balancer ignores weights. It also waits while the list is empty, so give each call a timeout.
    pub fn endpoints<S, M: FnMut(&Endpoint) -> S>(&self, make: M) -> Endpoints<M> {
        let service = self.clone();
        let current = move || Endpoint::keyed(service.instances().iter().map(AsRef::as_ref));
        Endpoints::new(Box::new(current), self.changes.clone(), make)
    }
}

impl Endpoint {
    /// The endpoints of the `instances` that have a socket address, by the balancer's key. Instances behind a faulty
    /// link come last in the list, but a balancer ignores order, so `preferred` drops them if enough others are
    /// healthy.
    pub(crate) fn keyed<'a>(
        instances: impl IntoIterator<Item = &'a DiscoveredInstance>,
    ) -> BTreeMap<NodeName, Endpoint> {
        let entry = |found: &DiscoveredInstance| {
            let endpoint = Endpoint {
                member: found.member.clone(),
                address: found.address()?,
                generation: found.generation,
            };
            Some((key(found)?, endpoint))
        };
        let usable = Vec::from_iter(
            instances
                .into_iter()
                .filter(|found| found.address().is_some()),
        );
        preferred(&usable)
            .iter()
            .copied()
            .filter_map(entry)
            .collect()
    }
}

/// The balancer's key for an instance. It is the member's name if the instance has the default ID, which is the name of
/// its service. Any other ID is appended as a hash, so that it fits into a `NodeName`.
fn key(
    DiscoveredInstance {
        member, instance, ..
    }: &DiscoveredInstance,
) -> Option<NodeName> {
    if instance.is_named(&instance.id) {
        return Some(member.clone());
    }
    let hash = keyed_hash(0, instance.id.as_bytes());
    NodeName::shorten(&format!("{member}.{hash:016x}")).ok()
}

impl<M> Endpoints<M> {
    /// The stream calls `current` at its first poll, and then whenever `changes` fires.
    pub(crate) fn new(
        current: Box<dyn FnMut() -> BTreeMap<NodeName, Endpoint> + Send + Sync>,
        mut changes: watch::Receiver<u64>,
        make: M,
    ) -> Self {
        changes.mark_changed();
        Endpoints {
            current,
            make,
            changes,
            yielded: BTreeMap::new(),
            due: VecDeque::new(),
            changed: None,
            stopped: false,
        }
    }

    /// Queues the differences from the endpoints yielded so far.
    fn compare(&mut self) {
        let now = (self.current)();
        let gone = self.yielded.keys().filter(|name| !now.contains_key(*name));
        self.due.extend(gone.cloned().map(Difference::Remove));
        for (name, endpoint) in &now {
            match self.yielded.get(name) {
                Some(yielded) if yielded == endpoint => continue,
                Some(_) => self.due.push_back(Difference::Remove(name.clone())),
                None => {}
            }
            self.due
                .push_back(Difference::Insert(name.clone(), endpoint.clone()));
        }
        self.yielded = now;
    }
}

impl<S, M: FnMut(&Endpoint) -> S + Unpin> Stream for Endpoints<M> {
    type Item = Result<Change<NodeName, S>, !>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        loop {
            match this.due.pop_front() {
                Some(Difference::Remove(name)) => {
                    return Poll::Ready(Some(Ok(Change::Remove(name))));
                }
                Some(Difference::Insert(key, endpoint)) => {
                    let made = (this.make)(&endpoint);
                    return Poll::Ready(Some(Ok(Change::Insert(key, made))));
                }
                None if this.stopped => return Poll::Ready(None),
                None => {}
            }

            let changes = &this.changes;
            let changed = this.changed.get_or_insert_with(|| {
                // The future must own a receiver, so it gets a clone. Only that clone sees the change, which is why
                // `borrow_and_update` below marks it as seen in the original.
                let mut changes = changes.clone();
                Box::pin(async move { changes.changed().await })
            });
            match changed.as_mut().poll(context) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Ok(())) => {
                    this.changed = None;
                    this.changes.borrow_and_update();
                    this.compare();
                }
                Poll::Ready(Err(_)) => {
                    this.changed = None;
                    this.stopped = true;
                }
            }
        }
    }
}

impl<M> std::fmt::Debug for Endpoints<M> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Endpoints")
            .field("held", &self.yielded)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::sync::Arc;

    use arc_swap::ArcSwap;

    use super::*;
    use crate::member::{Service, Status};
    use crate::node::snapshot::tests::{empty, member};
    use crate::node::snapshot::{MemberView, Snapshot};

    fn web(name: &str, status: Status) -> MemberView {
        let mut member = member(name, status);
        let mut metadata = (**member.metadata.as_ref().expect("it says something")).clone();
        metadata.services = vec![Service {
            name: "web".parse().expect("valid"),
            port: 8080,
            tags: Default::default(),
        }];
        member.metadata = Some(metadata.into());
        member
    }

    struct Stage {
        slot: Arc<ArcSwap<Snapshot>>,
        sender: watch::Sender<u64>,
        endpoints: Endpoints<fn(&Endpoint) -> SocketAddr>,
    }

    impl Stage {
        fn new(members: Vec<MemberView>) -> Self {
            let slot = Arc::new(ArcSwap::from_pointee(empty()));
            let (sender, changes) = watch::channel(0);
            let (web, kept) = (Selection::all().with_service("web"), Arc::clone(&slot));
            let current = move || Endpoint::keyed(&kept.load().instances(&web));
            let make: fn(&Endpoint) -> SocketAddr = |endpoint| endpoint.address;
            let stage = Stage {
                endpoints: Endpoints::new(Box::new(current), changes, make),
                slot,
                sender,
            };
            stage.show(members);
            stage
        }

        fn show(&self, members: Vec<MemberView>) {
            self.slot.store(Arc::new(Snapshot { members, ..empty() }));
            self.sender.send_modify(|index| *index += 1);
        }

        /// The changes that are ready.
        async fn differences(&mut self) -> Vec<String> {
            let mut said = Vec::new();
            while let Some(item) = self.next().await {
                said.push(match item {
                    Ok(Change::Insert(name, at)) => format!("+{name} {at}"),
                    Ok(Change::Remove(name)) => format!("-{name}"),
                });
            }
            said
        }

        async fn next(&mut self) -> Option<Result<Change<NodeName, SocketAddr>, !>> {
            poll_fn(|context| Poll::Ready(self.poll(context)))
                .await
                .flatten()
        }

        /// `None` if the stream is pending.
        fn poll(
            &mut self,
            context: &mut Context<'_>,
        ) -> Option<Option<Result<Change<NodeName, SocketAddr>, !>>> {
            match Pin::new(&mut self.endpoints).poll_next(context) {
                Poll::Ready(item) => Some(item),
                Poll::Pending => None,
            }
        }
    }

    #[tokio::test]
    async fn endpoints_follow_the_member_table() {
        let alive = |name| web(name, Status::Alive);
        let mut stage = Stage::new(vec![alive("n1"), alive("n2"), member("n3", Status::Alive)]);
        let both = ["+n1 127.0.0.1:8080", "+n2 127.0.0.1:8080"];
        assert_eq!(stage.differences().await, both);
        stage.show(vec![alive("n1"), web("n2", Status::Suspect)]);
        assert_eq!(stage.differences().await, ["-n2"]);
        let mut restarted = alive("n1");
        restarted.generation = Generation(2);
        stage.show(vec![restarted.clone(), alive("n2")]);
        assert_eq!(
            stage.differences().await,
            ["-n1", "+n1 127.0.0.1:8080", "+n2 127.0.0.1:8080"]
        );
        restarted.maintenance_until = Some(std::time::SystemTime::UNIX_EPOCH);
        stage.show(vec![restarted, alive("n2")]);
        assert_eq!(stage.differences().await, ["-n1"]);
    }

    #[tokio::test]
    async fn suspects_are_a_fallback_and_the_stream_ends_with_the_node() {
        let mut stage = Stage::new(vec![web("n1", Status::Suspect), web("n2", Status::Dead)]);
        assert_eq!(stage.differences().await, ["+n1 127.0.0.1:8080"]);
        stage.sender = watch::channel(0).0;
        let end = poll_fn(|context| Poll::Ready(stage.poll(context))).await;
        assert!(matches!(end, Some(None)), "it has ended");
    }

    #[test]
    fn each_usable_instance_of_a_member_has_its_own_key() {
        use crate::member::{Health, ServiceInstance, ServiceSet, initial_metadata};

        let web = |port| ServiceInstance::new("web", port);
        let instances = vec![
            web(1),
            web(2).with_id("a/b"),
            web(3).with_id("c").with_health(Health::Critical, ""),
        ];
        let metadata =
            initial_metadata(&BTreeMap::new(), &ServiceSet::new(instances, Vec::new())).unwrap();
        let mut snapshot = empty();
        snapshot.members.push(MemberView {
            metadata: Some(metadata.into()),
            ..member("n1", Status::Alive)
        });
        let endpoints = Endpoint::keyed(&snapshot.instances(&Selection::all().with_service("web")));
        let ports: Vec<_> = endpoints
            .values()
            .map(|endpoint| endpoint.address.port())
            .collect();
        assert_eq!(ports, [1, 2]);
        assert!(endpoints.contains_key(&snapshot.members[0].name));
    }
}
