//! Views of the state that a caller saves for the next run.

use std::time::Duration;

use crate::member::{EventRef, NodeName, Remembered, Status};
use crate::protocol::Node;
use crate::protocol::interface::saved::{EventMark, LastRun, LastView, SavedState, StoredAges};
use crate::time::Instant;

impl Node {
    /// The state for the next [start](Node::start), if the node stopped at `now`. It lacks the parts that
    /// only an event store knows.
    #[must_use]
    pub fn saved_state(&self, now: Instant) -> SavedState {
        let members = self.members_to_save(now);
        let with_age =
            |peer: &Remembered| Some((peer.name.clone(), self.peer_age(&peer.name, now)?));
        SavedState {
            last_run: self.last_run(),
            has_known_others: self.subsystems.lifecycle.rejoin.history.has_known_others(),
            marks: self.event_marks().collect(),
            handed_over: self.last_handed_over(),
            ages: StoredAges {
                peers: members.iter().filter_map(with_age).collect(),
                ..StoredAges::default()
            },
            members,
            ..SavedState::default()
        }
    }
}

#[doc(hidden)]
impl Node {
    /// The members that have not left, and the cached former members that the table no longer has. All are marked as
    /// `stored`, because the next run knows them only from storage until it hears of them.
    fn members_to_save(&self, now: Instant) -> Vec<Remembered> {
        let others = self
            .members(now)
            .filter(|member| !member.local && member.status != Status::Left);
        let listed = others.filter_map(|member| {
            Some(Remembered {
                address: member.metadata?.address,
                name: member.name,
                node_id: member.node_id,
                generation: member.generation,
                silence: match member.status {
                    // A member counts as silent only if it is known to be down. An isolated verdict does not show that,
                    // because this node made it while it reached nobody.
                    Status::Dead if !member.isolated_verdict => now.since(member.since),
                    // A member that is down for maintenance stays suspect instead of being declared dead.
                    Status::Suspect if member.maintenance_ends.is_some() => now.since(member.since),
                    _ => Duration::ZERO,
                },
                stored: true,
            })
        });
        let cached = self.remembered(now).map(|peer| Remembered {
            stored: true,
            ..peer
        });
        listed.chain(cached).collect()
    }

    /// The node's record of its cluster, with the join list that it started with. The caller adds the entries that were
    /// configured since. While the result has no `view`, the caller should keep the previous run's record and members.
    /// A start with a wrong join list then does not erase the addresses that lead back to the cluster.
    #[must_use]
    pub fn last_run(&self) -> LastRun {
        self.subsystems.lifecycle.rejoin.last_run(&self.cx)
    }

    /// This node's record of its peers, to be restored in the next run. `None` if this node has never been a member.
    #[must_use]
    pub fn last_view(&self) -> Option<LastView> {
        self.subsystems.lifecycle.rejoin.last_view(&self.cx)
    }

    /// The high-water mark of every known event sequence, to be restored in a later run. Events up
    /// to a mark are not needed any more, including those sent before this node joined.
    pub fn event_marks(&self) -> impl Iterator<Item = EventMark> + '_ {
        self.subsystems.piggyback.events.event_marks()
    }

    /// The end of the maintenance window of a member that only an earlier run has seen.
    #[must_use]
    pub fn saved_maintenance_end(&self, name: &NodeName) -> Option<Instant> {
        self.subsystems
            .lifecycle
            .rejoin
            .limits
            .saved_window_end(name.hash())
    }

    /// The time for which `name` has been known under its current node id, to be restored in a later
    /// run.
    #[must_use]
    pub fn peer_age(&self, name: &NodeName, now: Instant) -> Option<Duration> {
        self.subsystems.piggyback.events.peer_age(name.hash(), now)
    }

    /// The last local event that has been *handed over*: other members have stored it and the earlier ones that they
    /// need. It is to be restored in a later run.
    #[must_use]
    pub fn last_handed_over(&self) -> Option<EventRef> {
        let awaited = self.subsystems.lifecycle.rejoin.awaited(&self.cx);
        self.subsystems
            .piggyback
            .events
            .last_handed_over(&self.cx, &awaited)
    }
}
