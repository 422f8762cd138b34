//! The state that a node takes from one run to the next.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::member::{EventRange, EventRef, Generation, NodeId, NodeName, Remembered, UserEvent};

/// How often the last-seen time of live members is saved. A crash overstates their silence by up to this.
pub(crate) const SEEN_PERIOD: Duration = Duration::from_secs(10);

/// Everything that earlier runs have saved, for [`Startup`](crate::protocol::Startup). The default is a first start.
///
/// [`Node::saved_state`](crate::protocol::Node::saved_state) supplies the core's part. An *origin* is a member that has
/// published user events. A caller that stores events adds `events`, `gaps`, `origins`, and the ages of the events and
/// of the member.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct SavedState {
    /// The members that had not left. They are probed, and shown as dead until they reappear.
    #[doc(hidden)]
    pub members: Vec<Remembered>,
    /// The node's place in its cluster.
    #[doc(hidden)]
    pub last_run: LastRun,
    /// Whether any earlier run knew another member. Until then, every start counts as the first.
    pub has_known_others: bool,
    /// The most recent retained events, in sequence order.
    #[doc(hidden)]
    pub events: Vec<Arc<UserEvent>>,
    /// For each origin, the last event up to which none needs to be received again.
    #[doc(hidden)]
    pub marks: Vec<EventMark>,
    /// The events that were reported as lost or rejected.
    #[doc(hidden)]
    pub gaps: Vec<EventRange>,
    /// The origins of all unexpired events in the store.
    #[doc(hidden)]
    pub origins: Vec<NodeName>,
    /// The local event up to which other members have stored everything, so that a leave need not wait for those
    /// events.
    #[doc(hidden)]
    pub handed_over: Option<EventRef>,
    /// The ages of this member, its events and its peers.
    #[doc(hidden)]
    pub ages: StoredAges,
}

impl SavedState {
    /// The same state once the node has been stopped for `downtime`. The wall-clock ages and the last view are not
    /// adjusted.
    #[must_use]
    pub fn after(mut self, downtime: Duration) -> Self {
        let silences = self.members.iter_mut().map(|member| &mut member.silence);
        let events = self.ages.events.iter_mut().map(|(_, age)| age);
        let peers = self.ages.peers.iter_mut().map(|(_, age)| age);
        for age in silences
            .chain(events)
            .chain(peers)
            .chain(&mut self.ages.member)
        {
            *age = age.saturating_add(downtime);
        }
        self
    }
}

/// The high-water mark of one event sequence. Events up to it are durable or not needed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EventMark {
    /// The last event that the mark covers.
    pub upto: EventRef,
}

/// A node's place in its cluster at the end of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LastRun {
    /// The cluster, unless the node has never been a member.
    pub view: Option<LastView>,
    /// Whether the node left it.
    pub has_left: bool,
    /// The entries of the join list.
    pub join: Vec<String>,
}

/// Ages measured across restarts. Except for the `wall_clock` fields, they must not depend on a clock that can be set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredAges {
    /// The time since the member's first start, if it is known.
    pub member: Option<Duration>,
    /// The same age by the wall clock, which is the only clock that spans a reboot.
    pub wall_clock_member: Option<Duration>,
    /// At-least-once events, each with the time since it was stored.
    pub events: Vec<(EventRef, Duration)>,
    /// The same for the events of an earlier boot, whose age only the wall clock tells.
    pub wall_clock_events: Vec<(EventRef, Duration)>,
    /// A lower bound, by the wall clock, on the time since the last run published its last event.
    pub wall_clock_downtime: Option<Duration>,
    /// Stored members, each with the time since it was first stored under its node id.
    pub peers: Vec<(NodeName, Duration)>,
}

/// The other members at the end of a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Peers {
    /// Some may have been running.
    #[default]
    Running,
    /// All had left or were dead.
    Departed,
    /// The node was a cluster of one.
    None,
}

/// The cluster as a member last knew it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct LastView {
    /// The state of the other members.
    pub peers: Peers,
    /// The peers that the next run treats specially. The records of each role keep their order.
    pub records: Vec<SavedPeer>,
}

impl LastView {
    /// Adds a record with `role` for each of `names`.
    pub fn add(&mut self, role: PeerRole, names: impl IntoIterator<Item = NodeName>) {
        let records = names.into_iter().map(|name| SavedPeer { name, role });
        self.records.extend(records);
    }

    /// Adds a record for each of `peers`, in a `role` that includes its address.
    pub fn add_seen(
        &mut self,
        role: fn(LastSeen) -> PeerRole,
        peers: impl IntoIterator<Item = Remembered>,
    ) {
        for peer in peers {
            let seen = LastSeen {
                address: peer.address,
                node_id: peer.node_id,
                generation: peer.generation,
                silence: peer.silence,
            };
            self.add(role(seen), [peer.name]);
        }
    }

    /// The names of the peers that have `role`.
    #[must_use]
    pub fn names(&self, role: PeerRole) -> Vec<NodeName> {
        let records = self.records.iter().filter(|peer| peer.role == role);
        records.map(|peer| peer.name.clone()).collect()
    }

    /// The peers that were added by [`add_seen`](Self::add_seen) with `role`.
    #[must_use]
    pub fn seen(&self, role: fn(LastSeen) -> PeerRole) -> Vec<Remembered> {
        let remembered = |peer: &SavedPeer| {
            let (PeerRole::LeftTogether(seen) | PeerRole::Forgotten(seen)) = peer.role else {
                return None;
            };

            // `role` is a variant's constructor, so this tests whether the peer has that variant.
            (peer.role == role(seen)).then(|| Remembered {
                name: peer.name.clone(),
                address: seen.address,
                node_id: seen.node_id,
                generation: seen.generation,
                silence: seen.silence,
                stored: false,
            })
        };
        self.records.iter().filter_map(remembered).collect()
    }
}

/// A peer in a [`LastView`]. A peer with several roles has a record for each.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SavedPeer {
    /// The peer's name.
    pub name: NodeName,
    /// The reason why it is saved.
    pub role: PeerRole,
}

/// The role that a peer had for a node at the end of a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PeerRole {
    /// It had left, or may have been [scaled down](crate::protocol::Startup::expects_scale_downs).
    Left,
    /// It left at the same time as the node. It is contacted but never awaited or listed.
    LeftTogether(LastSeen),
    /// The node was still searching for it. The next run waits for it too, although other peers were seen more
    /// recently.
    Awaited,
    /// Its node id was active under another name.
    Renamed,
    /// It was forgotten during what may have been a partition. It is contacted, so that the two sides can meet again,
    /// but never listed.
    Forgotten(LastSeen),
    /// It is ephemeral, and is forgotten after this silence.
    Ephemeral(Duration),
    /// It had announced a restart, and had this much of its grace period left.
    Restarting(Duration),
    /// It was down for maintenance, and its window ends after this silence.
    InMaintenance(Duration),
}

/// The last known process of a peer that is not among the saved members.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LastSeen {
    /// Its gossip address.
    pub address: SocketAddr,
    /// Its node id.
    pub node_id: NodeId,
    /// Its generation.
    pub generation: Generation,
    /// The time since it was last known to be alive.
    pub silence: Duration,
}
