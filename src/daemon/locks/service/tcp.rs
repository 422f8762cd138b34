//! Carries requests to voters over pooled channels to their gossip ports.
//!
//! The *voters* are the agents that grant locks, as one Raft group. A *channel* is a TCP connection that carries one
//! request and its reply at a time.
//!
//! Each request in progress needs a file descriptor, so their number is limited. Reads and writes of locks come from
//! this agent's clients, and are limited by `ClientLimits`. All other requests are limited per voter and kind, in
//! *lanes*.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, Once, OnceLock, Weak};
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::client_limits::ClientLimits;
use crate::daemon::locks::error::LockError;
use crate::daemon::locks::group::{Advertisement, GroupId, VoterId};
use crate::daemon::locks::message::{Envelope, REQUEST_TIMEOUT, RaftRequest, Reply, Request};
use crate::daemon::locks::timing::Timing;
use crate::daemon::locks::transport::{Peer, Pending, PendingReply, Transport, duplicates};
use crate::daemon::locks::voter::Voter;
use crate::daemon::os::descriptors;
use crate::member::{Attribute, Status};
use crate::node::{Channel, MemberView, Node};
use crate::util::mutex::locked;
use crate::util::single_flight::SingleFlight;
use crate::util::task::{SpawnBoxed, spawn_boxed};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a client reuses an idle channel. The server waits twice as long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum idle channels in the pool. The oldest is closed first.
const IDLE_MAX: usize = 32;
/// Maximum inbound channels, in addition to those of blocked requests.
const INBOUND_UNBLOCKED_MAX: usize = 256;
/// If there is room for fewer further inbound channels than this, only Raft's stay open between requests.
const INBOUND_RESERVE: usize = 128;
/// Maximum requests of one kind that are in progress to one voter, apart from those of clients.
const LANE_MAX: usize = 8;

/// Maximum requests that block at a voter, waiting for a lock to change. Each may hold an inbound channel.
///
/// An agent sets aside a share of its descriptors for its clients' requests to the leader. The leader calls itself
/// directly, so it can spend that share here. It takes as many again from the descriptors that belong to no share.
pub(super) fn blocked_max() -> usize {
    2 * descriptors::shares().locks
}

/// Limits the descriptors that a slow or unreachable voter can tie up.
struct Destination {
    /// The connection attempt that concurrent callers share. Its result is whether it succeeded.
    dial: SingleFlight<bool>,
    /// The lane for heartbeats. The leader sends some to confirm every read of a lock, and they must not crowd out
    /// votes and log entries.
    heartbeats: Arc<Semaphore>,
    /// The lane for Raft's other messages.
    raft: Arc<Semaphore>,
    /// The lane for status requests and for changes of the voters.
    control: Arc<Semaphore>,
}

impl Destination {
    fn new() -> Self {
        let lane = || Arc::new(Semaphore::new(LANE_MAX));
        Destination {
            dial: SingleFlight::default(),
            heartbeats: lane(),
            raft: lane(),
            control: lane(),
        }
    }

    fn lane(&self, request: &Request) -> Arc<Semaphore> {
        Arc::clone(match request {
            Request::Raft(RaftRequest::Append { entries, .. }) if entries.is_empty() => {
                &self.heartbeats
            }
            Request::Raft(_) => &self.raft,
            _ => &self.control,
        })
    }
}

struct Idle {
    address: SocketAddr,
    since: Instant,
    channel: Channel,
}

pub(super) struct Tcp {
    node: Node,
    timing: Timing,
    /// This agent's voter, which is called directly.
    local: OnceLock<Weak<Voter>>,
    /// The members that run with `--voter`, cached with the `index` of the member list that they were taken from. That
    /// index grows when the list changes.
    peers: Mutex<Option<(u64, Arc<[Peer]>)>>,
    idle: Mutex<Vec<Idle>>,
    destinations: Mutex<BTreeMap<SocketAddr, Arc<Destination>>>,
    client_limits: ClientLimits,
    /// Logs only the first failure to gossip this member's group.
    unshown_warning: Once,
}

impl Tcp {
    pub(crate) fn new(node: Node, timing: Timing) -> Self {
        Tcp {
            client_limits: ClientLimits::new(descriptors::shares().locks),
            node,
            timing,
            destinations: Mutex::default(),
            local: OnceLock::new(),
            peers: Mutex::default(),
            idle: Mutex::default(),
            unshown_warning: Once::new(),
        }
    }

    /// Starts accepting requests for `voter`. The returned future serves them.
    pub(super) fn listen(&self, voter: Arc<Voter>) -> impl Future<Output = ()> + use<> {
        self.local.get_or_init(|| Arc::downgrade(&voter));
        let mut incoming = self.node.channels().listen();
        async move {
            let slots = Arc::new(Semaphore::new(blocked_max() + INBOUND_UNBLOCKED_MAX));
            let mut tasks = JoinSet::new();
            while let Some(channel) = incoming.next().await {
                while tasks.try_join_next().is_some() {}
                // A channel beyond the limit is dropped, which closes it.
                let Ok(slot) = Arc::clone(&slots).try_acquire_owned() else {
                    continue;
                };
                let voter = Arc::clone(&voter);
                tasks.spawn_boxed(async move {
                    if let Err(error) = serve(channel, &voter, slot.semaphore()).await {
                        tracing::debug!(%error, "inbound lock channel closed");
                    }
                });
            }
        }
    }

    /// The address of `voter`, preferably that of a live member. It is `None` if two live members have the id, which
    /// means that a database was copied.
    fn address(&self, voter: VoterId) -> Option<SocketAddr> {
        let peers = self.peers();
        let matching = peers
            .iter()
            .filter(|peer| peer.advertisement.voter == voter);
        let peer = matching.min_by_key(|peer| !peer.is_live)?;
        duplicates(&peers, voter).is_none().then_some(peer.address)
    }

    fn destination(&self, address: SocketAddr) -> Arc<Destination> {
        let mut destinations = locked(&self.destinations);
        // An entry that only the map refers to has no request in progress.
        destinations.retain(|_, destination| Arc::strong_count(destination) > 1);
        let entry = destinations.entry(address);
        Arc::clone(entry.or_insert_with(|| Arc::new(Destination::new())))
    }

    fn reuse(&self, address: SocketAddr) -> Option<Channel> {
        let mut pool = locked(&self.idle);
        // `is_idle` is false if the server has closed the channel meanwhile.
        pool.retain(|idle| idle.since.elapsed() < IDLE_TIMEOUT && idle.channel.is_idle());
        let index = pool.iter().rposition(|idle| idle.address == address)?;
        Some(pool.remove(index).channel)
    }

    async fn connect(&self, address: SocketAddr) -> Option<Channel> {
        let limit = CONNECT_TIMEOUT * self.timing.scale;
        let connected = timeout(limit, self.node.channels().connect(address)).await;
        connected.ok()?.ok()
    }

    /// Takes a channel from the pool, or connects. Of several concurrent callers, one connects and keeps that channel.
    /// The others wait, and connect only if it has succeeded, so an unreachable voter ties up one descriptor.
    async fn open(&self, address: SocketAddr) -> Option<Channel> {
        if let Some(channel) = self.reuse(address) {
            return Some(channel);
        }
        let destination = self.destination(address);
        let mut own = None;
        let attempt = async {
            own = self.connect(address).await;
            own.is_some()
        };
        let is_reachable = destination.dial.join(attempt).await;
        match own.or_else(|| self.reuse(address)) {
            None if is_reachable => self.connect(address).await,
            channel => channel,
        }
    }

    async fn exchange(&self, address: SocketAddr, envelope: Envelope) -> Reply {
        let mut channel = self.open(address).await.ok_or(LockError::NotExecuted)?;
        let result = timeout(
            envelope.request.timeout(&self.timing),
            request(&mut channel, &envelope),
        )
        .await;
        let mut pool = locked(&self.idle);
        let Ok(Ok((reply, stays_open))) = result else {
            // The other channels to this voter are probably broken too.
            pool.retain(|idle| idle.address != address);
            return Err(LockError::OutcomeUnknown);
        };
        if stays_open {
            if pool.len() == IDLE_MAX {
                pool.remove(0);
            }
            pool.push(Idle {
                address,
                since: Instant::now(),
                channel,
            });
        }
        reply
    }
}

impl Transport for Tcp {
    fn peers(&self) -> Arc<[Peer]> {
        let snapshot = self.node.snapshot();
        let mut cache = locked(&self.peers);
        cache.take_if(|(index, _)| *index != snapshot.index);
        let list = || {
            (
                snapshot.index,
                snapshot.members.iter().filter_map(peer).collect(),
            )
        };
        Arc::clone(&cache.get_or_insert_with(list).1)
    }

    fn show_group(&self, group: GroupId) -> Pending<'_> {
        let snapshot = self.node.snapshot();
        let shown = snapshot.member(&snapshot.local).and_then(shown_group);
        Box::pin(async move {
            if shown == Some(group) {
                return;
            }
            let result = self
                .node
                .set_attribute(Attribute::LockGroup, group.to_string())
                .await;
            // Locks work without the attribute, and the next request tries again.
            if let Err(error) = result {
                self.unshown_warning.call_once(|| {
                    tracing::warn!(%error, "cannot tell other members of this member's lock group");
                });
            }
        })
    }

    fn shown_groups(&self) -> BTreeMap<GroupId, String> {
        let snapshot = self.node.snapshot();
        let live = snapshot.members.iter().filter(|member| is_live(member));
        live.filter_map(|member| Some((shown_group(member)?, member.name.to_string())))
            .collect()
    }

    fn timing(&self) -> Timing {
        self.timing.clone()
    }

    fn send(self: Arc<Self>, envelope: Envelope) -> PendingReply {
        let local = self.local.get().and_then(Weak::upgrade);
        Box::pin(async move {
            let next = envelope.via.unwrap_or(envelope.to);
            if let Some(voter) = local.filter(|voter| voter.id() == next) {
                return voter.handle(envelope).await;
            }
            let address = self.address(next).ok_or(LockError::NotExecuted)?;
            let permits = self.client_limits.admit(&envelope.request).await?;
            // Only a client's request gets permits. Any other needs a place in a lane instead.
            let is_from_client = !permits.is_empty();
            if is_from_client {
                return self.exchange(address, envelope).await;
            }
            // Even the empty list borrows `self`, which moves into the task below.
            drop(permits);

            let destination = self.destination(address);
            let permit = destination.lane(&envelope.request).acquire_owned().await;
            // Raft drops this future if a call takes longer than one heartbeat. A task of its own finishes the exchange
            // anyway and returns the channel to the pool, so that the retry on a slow link needs no new handshake.
            let exchange = spawn_boxed(async move {
                // Holding `destination` keeps it in the map, so that later requests use the same lanes.
                let _held = (destination, permit);
                self.exchange(address, envelope).await
            });
            exchange.await.unwrap_or(Err(LockError::OutcomeUnknown))
        })
    }
}

fn peer(member: &MemberView) -> Option<Peer> {
    let metadata = member.metadata.as_ref()?;
    Some(Peer {
        advertisement: Advertisement::parse(metadata.attribute(Attribute::Voter)?)?,
        name: member.name.to_string(),
        address: metadata.address,
        is_live: is_live(member),
    })
}

fn is_live(member: &MemberView) -> bool {
    matches!(member.status, Status::Alive | Status::Suspect)
}

/// The group that `member` gossips as the one whose locks its clients have used.
fn shown_group(member: &MemberView) -> Option<GroupId> {
    let metadata = member.metadata.as_ref()?;
    metadata.attribute(Attribute::LockGroup)?.parse().ok()
}

/// Returns the reply, and whether the server keeps the channel open.
async fn request(channel: &mut Channel, envelope: &Envelope) -> io::Result<(Reply, bool)> {
    channel.send(&serde_json::to_vec(envelope)?).await?;
    Ok(serde_json::from_slice(&channel.receive().await?)?)
}

async fn serve(mut channel: Channel, voter: &Voter, slots: &Semaphore) -> io::Result<()> {
    channel.accept().await?;
    // A new channel must send its request promptly. After that, it may idle in the client's pool.
    let mut limit = REQUEST_TIMEOUT;
    loop {
        let envelope: Envelope =
            serde_json::from_slice(&timeout(limit, channel.receive()).await??)?;
        let stays_open = matches!(envelope.request, Request::Raft(_))
            || slots.available_permits() >= INBOUND_RESERVE;
        let may_block = matches!(envelope.request, Request::Read { .. });
        let reply = tokio::select! {
            reply = voter.handle_remote(envelope) => reply,
            // The client sends nothing before the reply, so this ends only if it hangs up, and cancelling
            // it loses no data. A waiter that has gone then stops holding up its queue.
            _ = channel.receive(), if may_block => return Ok(()),
        };
        channel
            .send(&serde_json::to_vec(&(reply, stays_open))?)
            .await?;
        if !stays_open {
            return Ok(());
        }
        limit = 2 * IDLE_TIMEOUT;
    }
}
