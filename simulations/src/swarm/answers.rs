//! Checks what each node would answer about its cluster, in both directions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rumord::member::Status;
use rumord::protocol::{ClusterView, MemberState, Peers};
use rumord::time::Instant;

use super::heal::latest_accepted;
use super::history::FaultHistory;
use crate::engine::process::{Condition, Lateness, Process, ProcessId};
use crate::engine::world::World;
use crate::net::rules::TransportFilter;

/// The time in which a node notices a cut, in addition to twice its pause tolerance.
const NOTICE_TIME: Duration = Duration::from_secs(10);
/// The time for which a node may answer nothing while it searches: 10 s and a probe period.
const SEARCH_TIME: Duration = Duration::from_secs(14);
/// The time in which a node serves the whole table once a member of the cluster reaches it.
const SERVE_TIME: Duration = Duration::from_secs(40);

type Violation = (&'static str, String);

/// The state of the checks.
#[derive(Debug, Default)]
pub(super) struct Answers {
    cuts: BTreeMap<ProcessId, Cut>,
    searching_since: BTreeMap<ProcessId, Instant>,
    reached_since: BTreeMap<ProcessId, Instant>,
    /// The processes that were told to forget a member, and so may rightly deny it.
    pub(super) overruled: BTreeSet<ProcessId>,
}

/// The time in which a process reaches no other.
#[derive(Debug)]
struct Cut {
    /// The start of the cut, or the last time since then at which the process was stalled.
    since: Instant,
    /// The processes that it listed as alive at first.
    peers: Vec<ProcessId>,
}

impl Answers {
    pub(super) fn check(&mut self, world: &World, history: &FaultHistory) -> Result<(), Violation> {
        for process in world.up() {
            let name = |(invariant, detail)| {
                (
                    invariant,
                    format!("{} on {} {detail}", process.name, process.id),
                )
            };
            self.check_certainty(world, process).map_err(name)?;
            self.check_progress(world, history, process).map_err(name)?;
        }
        Ok(())
    }

    /// A node that is cut off from two or more running peers denies nothing and gains no keys.
    fn check_certainty(&mut self, world: &World, process: &Process) -> Result<(), Violation> {
        let (node, now) = (&process.node, world.now());
        if !is_cut_off(world, process) || self.overruled.contains(&process.id) {
            self.cuts.remove(&process.id);
            return Ok(());
        }
        let cut = self.cuts.entry(process.id).or_insert_with(|| Cut {
            since: now,
            peers: world
                .up()
                .filter(|it| lists_alive(process, it))
                .map(|it| it.id)
                .collect(),
        });
        if !runs_normally(process) {
            cut.since = now;
        }
        let peers = cut.peers.iter().map(|&id| world.process(id));
        // An ephemeral member is forgotten in the end, which the operator has asked for.
        let peers = Vec::from_iter(
            peers.filter(|it| it.is_up() && !it.node.state().leaving && !is_ephemeral(it)),
        );
        let has_keys = |peer: &&Process| {
            let member = node.member(peer.name.hash(), process.clock.local(now));
            member.as_ref().is_some_and(is_present)
        };
        if peers.len() >= 2
            && node.state().ready
            && !node.is_returning()
            && !peers.iter().all(has_keys)
        {
            return Err((
                "a-lone-node-gains-no-keys",
                "has taken the keys of a running peer".into(),
            ));
        }
        let has_noticed = now.since(cut.since) > 2 * process.config.pause_tolerance + NOTICE_TIME;
        if node.view() == ClusterView::Whole
            && ((peers.len() >= 2 && has_noticed) || misses_earlier_peers(world, process))
        {
            return Err((
                "a-lone-node-denies-nothing",
                "claims to list its cluster".into(),
            ));
        }
        Ok(())
    }

    /// A search ends soon, and a node in contact with its cluster serves the whole table.
    fn check_progress(
        &mut self,
        world: &World,
        history: &FaultHistory,
        process: &Process,
    ) -> Result<(), Violation> {
        let (node, now) = (&process.node, world.now());
        let lasted = |since: &mut BTreeMap<_, _>, holds: bool| {
            if !holds || !runs_normally(process) {
                since.remove(&process.id);
                return Duration::ZERO;
            }
            now.since(*since.entry(process.id).or_insert(now))
        };
        let is_searching = node.view() == ClusterView::Searching
            && node.last_view().is_some_and(|it| it.peers != Peers::None);
        if lasted(&mut self.searching_since, is_searching) > SEARCH_TIME {
            return Err(("a-search-ends", "still answers nothing".into()));
        }
        let reaches = |peer: &Process| {
            let (from, to) = (peer.address, process.address);
            peer.node.view() == ClusterView::Whole
                && runs_normally(peer)
                && lists_alive(peer, process)
                && !history.is_cut(from, to, now)
                && !world
                    .network
                    .rules()
                    .is_cut(from, to, TransportFilter::Streams)
                && !world
                    .network
                    .rules()
                    .is_cut(to, from, TransportFilter::Streams)
        };
        // A process that started while its clock was far ahead is rightly refused.
        let is_acceptable = process.generation <= latest_accepted(world);
        let is_reached = is_acceptable
            && node.view() != ClusterView::Whole
            && node.rival().is_none()
            && world.up().any(reaches);
        if lasted(&mut self.reached_since, is_reached) > SERVE_TIME {
            return Err((
                "a-connected-node-serves",
                format!("is still {:?}", node.view()),
            ));
        }
        Ok(())
    }
}

fn runs_normally(process: &Process) -> bool {
    process.condition == Condition::Running
        && process.starved_until.is_none()
        && process.lateness == Lateness::None
}

fn is_cut_off(world: &World, process: &Process) -> bool {
    let mut others = world.up().filter(|it| it.id != process.id);
    others.all(|other| {
        let is_cut = |from, to| {
            [TransportFilter::Datagrams, TransportFilter::Streams]
                .iter()
                .all(|&it| world.network.rules().is_cut(from, to, it))
        };
        is_cut(process.address, other.address) && is_cut(other.address, process.address)
    })
}

fn is_present(member: &MemberState) -> bool {
    member.status.is_active() || member.isolated_verdict
}

fn is_ephemeral(process: &Process) -> bool {
    process
        .node
        .own_metadata()
        .is_some_and(|it| it.ephemeral_retention().is_some())
}

/// Whether `observer` lists the other process `subject` as alive.
fn lists_alive(observer: &Process, subject: &Process) -> bool {
    let record = observer
        .node
        .record_of(&subject.name)
        .filter(|_| observer.name != subject.name);
    record.is_some_and(|it| {
        it.standing.status == Status::Alive
            && it.standing.instance() == (subject.node.state().generation, subject.node_id)
            && it
                .current_metadata()
                .is_some_and(|it| it.address == subject.address)
    })
}

/// Whether `process` has met nobody, although a peer that was active in its previous run is running.
fn misses_earlier_peers(world: &World, process: &Process) -> bool {
    let is_running = |earlier: &Process| {
        // A peer that announced a restart may have been scaled down.
        let left = earlier.node.last_view().unwrap_or_default().left;
        let mut peers = world
            .up()
            .filter(|it| it.name != process.name && !left.contains(&it.name));
        peers.any(|peer| {
            let record = earlier.node.record_of(&peer.name);
            record
                .is_some_and(|it| it.standing.status.is_active() && it.current_metadata().is_some())
        })
    };
    let has_met = |(_, event): &(Instant, _)| matches!(event, rumord::protocol::Event::Member(it) if it.member != process.name);
    // The previous run of a clone may still be running, and then lists more than the copied disk.
    let earlier = process.restored_from.map(|id| world.process(id));
    earlier
        .filter(|it| it.address == process.address)
        .is_some_and(is_running)
        && !process.events.iter().any(has_met)
}
