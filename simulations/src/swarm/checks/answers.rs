//! Checks what each node would answer about its cluster. A node that is cut off must not claim to
//! know the whole cluster, and a node that is connected must soon serve it.
//!
//! A node's [`ClusterView`] says how far its answers can be trusted. It is `Whole` if the node claims
//! to know every member, and `Searching` while the node expects the table within seconds and answers
//! nothing. A node *lists* a member if its table has it. *Keys* are those of the hash ring.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rumord::internals::protocol::{ClusterView, Event, MemberState, PeerRole, Peers};
use rumord::member::Status;
use rumord::time::Instant;

use super::history::FaultHistory;
use super::liveness::latest_accepted_generation;
use crate::engine::process::{Condition, Lateness, Process, ProcessId};
use crate::engine::world::World;
use crate::net::rules::TransportFilter;

/// The time in which a node notices a cut, in addition to twice its pause tolerance.
const NOTICE_TIME: Duration = Duration::from_secs(10);
/// The longest time for which a node may be `Searching`: 10 s and a probe period.
const SEARCH_TIME: Duration = Duration::from_secs(14);
/// The time in which a node serves the whole table once a member of the cluster reaches it.
const SERVE_TIME: Duration = Duration::from_secs(40);

/// A broken invariant.
pub(crate) struct Violation {
    pub invariant: &'static str,
    pub detail: String,
}

/// The state of the checks.
#[derive(Debug, Default)]
pub(crate) struct Answers {
    cuts: BTreeMap<ProcessId, Cut>,
    /// Since when each process has searched for its cluster.
    searching_since: BTreeMap<ProcessId, Instant>,
    /// Since when a peer has reached each process that does not serve the whole table.
    reached_since: BTreeMap<ProcessId, Instant>,
    /// The processes that were told to forget a member, and so may rightly deny it.
    pub(crate) told_to_forget: BTreeSet<ProcessId>,
}

/// A period in which a process reaches no other.
#[derive(Debug)]
struct Cut {
    /// The start of the cut, or the last time since then at which the process was stalled.
    since: Instant,
    /// The processes that it listed as alive when the cut began.
    peers: Vec<ProcessId>,
}

impl Answers {
    pub(crate) fn check(&mut self, world: &World, history: &FaultHistory) -> Result<(), Violation> {
        for process in world.up() {
            let name_node = |Violation { invariant, detail }| Violation {
                invariant,
                detail: format!("{} on {} {detail}", process.name, process.id),
            };
            self.check_certainty(world, process).map_err(name_node)?;
            self.check_progress(world, history, process)
                .map_err(name_node)?;
        }
        Ok(())
    }

    /// Checks that a node that is cut off from two or more running peers neither claims to list the
    /// whole cluster nor takes over those peers' keys on the hash ring.
    fn check_certainty(&mut self, world: &World, process: &Process) -> Result<(), Violation> {
        let node = &process.node;
        let now = world.now();
        if !is_cut_off(world, process) || self.told_to_forget.contains(&process.id) {
            self.cuts.remove(&process.id);
            return Ok(());
        }

        let cut = self.cuts.entry(process.id).or_insert_with(|| Cut {
            since: now,
            peers: world
                .up()
                .filter(|peer| lists_alive(process, peer))
                .map(|peer| peer.id)
                .collect(),
        });
        // A stalled node cannot notice the cut, so its time starts again.
        if !runs_normally(process) {
            cut.since = now;
        }

        let peers = cut.peers.iter().map(|&id| world.process(id));
        // An ephemeral member is forgotten in the end, which the operator has asked for.
        let peers = Vec::from_iter(
            peers.filter(|peer| peer.is_up() && !peer.node.state().leaving && !is_ephemeral(peer)),
        );
        let keeps_keys = |peer: &&Process| {
            let member = node.member(peer.name.hash(), process.clock.local(now));
            member.as_ref().is_some_and(keeps_ring_keys)
        };
        // A node that loses its only peer cannot tell its own fault from that of the peer.
        let has_lost_several = peers.len() >= 2;

        // The table of a node that is returning, as after a restart, may still lack members.
        if has_lost_several
            && node.state().ready
            && !node.is_returning()
            && !peers.iter().all(keeps_keys)
        {
            return Err(Violation {
                invariant: "a-lone-node-gains-no-keys",
                detail: "has taken the keys of a running peer".into(),
            });
        }

        let has_noticed = now.since(cut.since) > 2 * process.config.pause_tolerance + NOTICE_TIME;
        if node.view() == ClusterView::Whole
            && ((has_lost_several && has_noticed) || misses_earlier_peers(world, process))
        {
            return Err(Violation {
                invariant: "a-lone-node-denies-nothing",
                detail: "claims to list its cluster".into(),
            });
        }
        Ok(())
    }

    /// Checks that a search ends soon, and that a node in contact with its cluster serves the whole
    /// table.
    fn check_progress(
        &mut self,
        world: &World,
        history: &FaultHistory,
        process: &Process,
    ) -> Result<(), Violation> {
        let node = &process.node;
        let now = world.now();

        // Tracks for how long a condition has held while the process ran normally.
        let lasted = |since: &mut BTreeMap<_, _>, holds: bool| {
            if !holds || !runs_normally(process) {
                since.remove(&process.id);
                return Duration::ZERO;
            }
            now.since(*since.entry(process.id).or_insert(now))
        };

        let is_searching = node.view() == ClusterView::Searching
            && node
                .last_view()
                .is_some_and(|last_view| last_view.peers != Peers::None);
        if lasted(&mut self.searching_since, is_searching) > SEARCH_TIME {
            return Err(Violation {
                invariant: "a-search-ends",
                detail: "still answers nothing".into(),
            });
        }

        let reaches = |peer: &Process| {
            let is_tcp_cut = |from, to| {
                world
                    .network
                    .rules()
                    .is_cut(from, to, TransportFilter::Streams)
            };
            peer.node.view() == ClusterView::Whole
                && runs_normally(peer)
                && lists_alive(peer, process)
                && !history.is_cut(peer.address, process.address, now)
                && !is_tcp_cut(peer.address, process.address)
                && !is_tcp_cut(process.address, peer.address)
        };
        // A process that started while its clock was far ahead is rightly refused.
        let is_acceptable = process.generation <= latest_accepted_generation(world);
        // A node that knows of another process under its name may have lost the name to it.
        let is_reached = is_acceptable
            && node.view() != ClusterView::Whole
            && node.rival().is_none()
            && world.up().any(reaches);
        if lasted(&mut self.reached_since, is_reached) > SERVE_TIME {
            return Err(Violation {
                invariant: "a-connected-node-serves",
                detail: format!("is still {:?}", node.view()),
            });
        }
        Ok(())
    }
}

fn runs_normally(process: &Process) -> bool {
    process.condition == Condition::Running
        && process.starved_until.is_none()
        && process.lateness == Lateness::None
}

/// Whether all traffic between `process` and every other running process is blocked.
fn is_cut_off(world: &World, process: &Process) -> bool {
    let mut others = world.up().filter(|other| other.id != process.id);
    others.all(|other| {
        let is_cut = |from, to| {
            [TransportFilter::Datagrams, TransportFilter::Streams]
                .iter()
                .all(|&transport| world.network.rules().is_cut(from, to, transport))
        };
        is_cut(process.address, other.address) && is_cut(other.address, process.address)
    })
}

/// Whether the observer still gives `member` its keys on the hash ring. It does so for a dead member
/// if it reached that verdict while it was isolated.
fn keeps_ring_keys(member: &MemberState) -> bool {
    member.status.is_active() || member.isolated_verdict
}

fn is_ephemeral(process: &Process) -> bool {
    process
        .node
        .own_metadata()
        .is_some_and(|metadata| metadata.ephemeral_retention().is_some())
}

/// Whether `observer` lists the other process `subject` as alive.
fn lists_alive(observer: &Process, subject: &Process) -> bool {
    if observer.name == subject.name {
        return false;
    }
    let record = observer.node.record_of(&subject.name);
    record.is_some_and(|record| {
        record.claim.status == Status::Alive
            && record.claim.process() == (subject.node.state().generation, subject.node_id)
            && record
                .current_metadata()
                .is_some_and(|metadata| metadata.address == subject.address)
    })
}

/// Whether `process` has met nobody, although a peer that was active in its previous run is
/// running.
fn misses_earlier_peers(world: &World, process: &Process) -> bool {
    let has_running_peer = |earlier: &Process| {
        // A peer that announced a restart may have been scaled down.
        let last_view = earlier.node.last_view().unwrap_or_default();
        let left = last_view.names(PeerRole::Left);
        let mut peers = world
            .up()
            .filter(|peer| peer.name != process.name && !left.contains(&peer.name));
        peers.any(|peer| {
            let record = earlier.node.record_of(&peer.name);
            record.is_some_and(|record| {
                record.claim.status.is_active() && record.current_metadata().is_some()
            })
        })
    };
    let has_met = |(_, event): &(Instant, Event)| match event {
        Event::Member(change) => change.member != process.name,
        _ => false,
    };

    // The previous run of a clone may still be running, and then lists more than the copied disk.
    let earlier = process.restored_from.map(|id| world.process(id));
    earlier
        .filter(|earlier| earlier.address == process.address)
        .is_some_and(has_running_peer)
        && !process.events.iter().any(has_met)
}
