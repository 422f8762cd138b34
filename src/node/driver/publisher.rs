//! Builds and publishes snapshots: the immutable copies of the protocol core's state that other tasks read.
//!
//! A snapshot has one *row* per member, and two buffers of rows alternate. Once no reader holds the previous snapshot,
//! its rows are reused and only changed members are replaced. Readers learn which from the [`RowHistory`].
//!
//! *Samples* are the values that drift without a change of the table, such as phi. They need a read of all rows,
//! so they are refreshed only once a second, and only while somebody [reads them](sampling).
//!
//! A snapshot's *index* is the number that blocking queries wait on. It rises with each change of the table or of the
//! *doubts*: the members that were lost together with most of the cluster, and may still be running.

mod catalog_waker;
mod missing;
mod rows;
pub(in crate::node) mod sampling;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use arc_swap::ArcSwap;
use tokio::sync::watch;

use crate::member::{NameHash, NodeId, NodeName};
use crate::node::clock::Clock;
use crate::node::crypto::encryption::Encryption;
use crate::node::error::StopCause;
use crate::node::events::backlog::Backlog;
use crate::node::events::cursor;
use crate::node::events::store::Store;
use crate::node::options::NodeConfig;
use crate::node::snapshot::authority::{Authority, LeaveStart};
use crate::node::snapshot::interests::Interests;
use crate::node::snapshot::quality::{Quality, Record};
use crate::node::snapshot::row_history::RowHistory;
use crate::node::snapshot::service_cache::ServiceCache;
use crate::node::snapshot::{
    Explained, MemberView, NodeView, Readiness, Remembered, Snapshot, UnreachedView,
};
use crate::protocol::{
    ClusterView, Event, EventBacklog, Node, NodeState, Rejection, Rival, Stats, TableCursor,
    UnreachedPair,
};
use crate::time::Instant;
use catalog_waker::CatalogWaker;
use missing::Missing;
use rows::Rows;
use sampling::{SampleGuard, Sampling};

/// Refresh interval of sampled values: phi, round-trip times, heartbeats and counters.
const SAMPLE_PERIOD: Duration = Duration::from_secs(1);
/// An *explanation* is the evidence for one member's status. Updates only add to their cache, so it is rebuilt above
/// this size, to drop those that the core has discarded.
const EXPLANATIONS_MAX: usize = 1024;

/// What is new in a snapshot.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::node) enum Published {
    /// The table, the doubts or the readiness.
    Change,
    /// Only other values, such as samples.
    Refresh,
}

/// Builds a snapshot when the table has changed, and once a second for the samples.
pub(in crate::node) struct Publisher {
    slot: Arc<ArcSwap<Snapshot>>,
    cluster: String,
    local: NodeName,
    node_id: NodeId,
    /// The address on which the gossip sockets listen.
    bound: SocketAddr,
    started: SystemTime,
    /// The start of this node's range of snapshot indexes.
    index_base: u64,
    /// The core's table revision in the latest snapshot.
    revision: u64,
    /// The core's state in the latest snapshot.
    shown: NodeState,
    changes: watch::Sender<u64>,
    /// Wakes the readers that wait for changes of services.
    catalog: CatalogWaker,
    published: watch::Sender<Option<StopCause>>,
    converged: watch::Sender<bool>,
    published_at: Instant,
    /// When all rows were last read because the samples were due, or because of `has_stored_rows`.
    sampled_at: Option<Instant>,
    sampling: Sampling,
    /// A guard of the publisher's own, which keeps the samples current until `sample_on_demand` drops it.
    default_reader: Option<SampleGuard>,
    /// The latest snapshot's position in the table's history. The core can list the members that have changed since.
    cursor: TableCursor,
    /// Whether the latest snapshot lists members that only the store remembers. The core does not report changes of
    /// those, so the next snapshot must read all rows.
    has_stored_rows: bool,
    /// The rows of the snapshot before the latest, if they can be reused.
    spare: Option<Rows>,
    history: RowHistory,
    /// The state from before this node's leave, once that has begun.
    leave: Option<Arc<LeaveStart>>,
    /// Whether the process exits once the node has departed, so that its last table stays usable.
    ends_with_process: bool,
    /// Decides which members are in doubt.
    missing: Missing,
    /// Counts the changes of the doubts, which raise the index like those of the table.
    doubt_revision: u64,
    /// Counts the snapshots in which member addresses may have changed.
    address_revision: u64,
    /// The old and new addresses of changed members, until the driver takes them.
    changed_addresses: BTreeSet<SocketAddr>,
    store: Arc<dyn Store>,
    explanations: Arc<BTreeMap<NameHash, Arc<Explained>>>,
    /// The evidence revision that `explanations` reflects.
    explained: u64,
    /// The detector statistics.
    record: Record,
    backlog: Backlog,
    /// The encryption revision in the latest snapshot.
    encryption_revision: u64,
    /// Datagrams dropped by the rate limiter.
    refused: u64,
}

impl Publisher {
    /// Publishes the first snapshot.
    pub(in crate::node) fn new(
        core: &Node,
        options: &NodeConfig,
        bound: SocketAddr,
        clock: &Clock,
        encryption: &Encryption,
        services: ServiceCache,
    ) -> Self {
        let now = clock.now();
        // Each node has its own range of indexes, so that a client behind a load balancer cannot
        // resume on another node unnoticed.
        let base = cursor::base(&options.name, core.state().generation);
        // No reader sees this empty snapshot. It only gives `publish` something to compare with.
        let first = Snapshot {
            cluster: options.cluster.clone(),
            local: options.name.clone(),
            index: base + core.revision(),
            fingerprint: core.fingerprint(),
            agreement: core.agreement(now),
            unreached: Vec::new(),
            made: tokio::time::Instant::now().into_std(),
            members: Vec::new(),
            remembered: Vec::new(),
            explanations: Arc::default(),
            authority: Authority::default(),
            node: NodeView {
                node_id: options.node_id,
                bound,
                readiness: readiness(&core.state()),
                returning: false,
                rival: core.rival(),
                clock_skew: 0,
                isolated: false,
                local_health: 0,
                miss_rate: core.state().miss_rate,
                stream_answered: None,
                started: clock.wall_time(now),
                queued_updates: 0,
                queues: core.state().queues(),
                backlog: EventBacklog::default(),
                store: options.store.condition(),
                sealing: encryption.view(|_| None),
                quality: Quality::default(),
                stats: core.stats().clone(),
            },
        };

        let sampling = Sampling::default();
        let mut publisher = Publisher {
            slot: Arc::new(ArcSwap::from_pointee(first)),
            cluster: options.cluster.clone(),
            local: options.name.clone(),
            node_id: options.node_id,
            bound,
            started: clock.wall_time(now),
            index_base: base,
            revision: core.revision(),
            shown: core.state(),
            changes: watch::Sender::new(base + core.revision()),
            catalog: CatalogWaker::new(services.clone()),
            published: watch::Sender::new(None),
            converged: watch::channel(false).0,
            published_at: now,
            sampled_at: None,
            default_reader: Some(sampling.guard()),
            sampling,
            cursor: core.table_cursor(),
            has_stored_rows: false,
            spare: None,
            history: RowHistory::default(),
            leave: None,
            ends_with_process: false,
            missing: Missing::new(options, services),
            doubt_revision: 0,
            address_revision: 0,
            changed_addresses: BTreeSet::new(),
            store: Arc::clone(&options.store),
            explanations: Arc::default(),
            explained: 0,
            record: Record::default(),
            backlog: Backlog::default(),
            encryption_revision: encryption.revision(),
            refused: 0,
        };

        publisher.publish(core, now, clock, encryption);
        publisher
    }

    /// The event backlog that snapshots report.
    pub(in crate::node) fn backlog(&self) -> &Backlog {
        &self.backlog
    }

    /// The cell that holds the latest snapshot.
    pub(in crate::node) fn slot(&self) -> &Arc<ArcSwap<Snapshot>> {
        &self.slot
    }

    pub(in crate::node) fn history(&self) -> &RowHistory {
        &self.history
    }

    /// Remembers the current rows for service lookups during the leave. Call it before the leave withdraws this
    /// node's instances.
    pub(in crate::node) fn begin_leave(&mut self, timeout: Duration) {
        self.leave
            .get_or_insert_with(|| LeaveStart::new(&self.slot.load(), timeout).into());
    }

    /// Declares that the process exits right after the node's departure, so the last snapshot still answers lookups.
    pub(in crate::node) fn last_until_exit(&mut self) {
        self.ends_with_process = true;
    }

    pub(in crate::node) fn interests(&self) -> &Interests {
        &self.catalog.interests
    }

    /// A counter that grows whenever [`addresses`](Self::addresses) changes.
    pub(in crate::node) fn address_revision(&self) -> u64 {
        self.address_revision
    }

    /// The index as of the latest [`announce`](Self::announce).
    pub(in crate::node) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Changes with every snapshot, and holds the cause of the stop with the last one.
    pub(in crate::node) fn published(&self) -> watch::Receiver<Option<StopCause>> {
        self.published.subscribe()
    }

    /// Wakes the watchers that the latest snapshot concerns.
    pub(in crate::node) fn announce(&mut self, published: Published) {
        let has_changed = published == Published::Change;
        self.catalog.announce(&self.slot.load(), has_changed);
        if has_changed {
            self.changes.send_replace(self.index());
        }
        self.published.send_replace(None);
    }

    /// Publishes the last snapshot, which is not ready. Later calls do nothing.
    pub(in crate::node) fn close(&self, cause: StopCause) {
        if self.published.borrow().is_some() {
            return;
        }

        let mut last = Snapshot::clone(&self.slot.load());
        last.node.readiness = Readiness::Leaving;
        // Unless the node has left, its table wrongly lists it as running. `returning` normally means that a node is
        // still looking for its members, and is set here because readers distrust the table while it holds.
        last.node.returning |= last
            .members
            .iter()
            .any(|member| member.local && member.is_present());

        // Nothing updates the table from now on, so it may answer lookups only for the moment until an orderly exit.
        // Without `view_while_leaving`, readers treat it as outdated.
        let answers_until_exit = self.ends_with_process && cause == StopCause::Departed;
        if !answers_until_exit {
            last.authority.view_while_leaving = None;
        }
        last.authority.leave.clone_from(&self.leave);
        last.authority.awaits_exit = self.ends_with_process;

        self.slot.store(Arc::new(last));
        self.published.send_replace(Some(cause));
    }

    /// Whether the newest snapshot shows that all members agree.
    pub(in crate::node) fn converged(&self) -> watch::Receiver<bool> {
        self.converged.subscribe()
    }

    pub(in crate::node) fn sampling(&self) -> &Sampling {
        &self.sampling
    }

    /// From now on, refreshes the samples only for readers that hold a guard.
    pub(in crate::node) fn sample_on_demand(&mut self) {
        self.default_reader = None;
    }

    /// The old and new addresses of the members that changed since the last call.
    pub(in crate::node) fn take_changed_addresses(&mut self) -> BTreeSet<SocketAddr> {
        std::mem::take(&mut self.changed_addresses)
    }

    /// Waits until a check of a missing member's address makes a snapshot due.
    pub(in crate::node) async fn await_evidence(&mut self) {
        self.missing.await_evidence().await;
    }

    /// The newest snapshot's index.
    fn index(&self) -> u64 {
        self.index_base + self.revision + self.doubt_revision
    }

    /// Publishes a snapshot if one is due.
    pub(in crate::node) fn update(
        &mut self,
        core: &Node,
        now: Instant,
        clock: &Clock,
        encryption: &Encryption,
    ) -> Option<Published> {
        let state = core.state();
        let has_changed =
            core.revision() != self.revision || readiness(&state) != readiness(&self.shown);
        // These need a snapshot too, but leave its index alone unless the doubts change. The rival is another process
        // that claims this node's name, and the evidence comes from connecting to the instances of missing members.
        let condition_changed = state.rival != self.shown.rival
            || core.has_converged() != *self.converged.borrow()
            || encryption.revision() != self.encryption_revision
            || self.missing.has_new_evidence();
        let samples_due =
            now.since(self.published_at) >= SAMPLE_PERIOD || self.sampling.is_awaited();
        if !has_changed && !condition_changed && !samples_due {
            return None;
        }

        // The range of indexes depends on the node's generation, which the core may raise while it runs. The index must
        // never go back.
        let base = cursor::base(&self.local, state.generation);
        self.index_base = self.index_base.max(base);
        self.revision = core.revision();
        let doubt_revision = self.doubt_revision;
        self.publish(core, now, clock, encryption);
        Some(if has_changed || self.doubt_revision != doubt_revision {
            Published::Change
        } else {
            Published::Refresh
        })
    }

    /// Updates the detector statistics for the next snapshot.
    pub(in crate::node) fn note(&mut self, event: &Event, now: SystemTime) {
        self.record.note(event, now);
    }

    /// Sets the total of datagrams dropped by the rate limiter.
    pub(in crate::node) fn count_refused(&mut self, refused: u64) {
        self.refused = refused;
    }

    /// The member addresses in the latest snapshot.
    pub(in crate::node) fn addresses(&self) -> Vec<SocketAddr> {
        let snapshot = self.slot.load();
        let members = snapshot.members.iter();
        members.filter_map(|member| member.address).collect()
    }

    fn stats(&self, core: &Node) -> Stats {
        let mut stats = core.stats().clone();
        stats.rejected.add(Rejection::Limit, self.refused);
        stats
    }

    /// Renews the explanations that have changed.
    fn explain(&mut self, core: &Node, now: Instant, clock: &Clock) {
        let revision = core.evidence_revision();
        if revision == self.explained {
            return;
        }

        let at = clock.wall_time(now);
        let mut all = (*self.explanations).clone();
        let mut since = self.explained;
        if all.len() > EXPLANATIONS_MAX {
            all.clear();
            // Revision 0 makes the core list all that it still has.
            since = 0;
        }

        let changed = core.explained_since(since, now);
        all.extend(changed.map(|(member, what)| (member, Explained { at, what }.into())));
        self.explained = revision;
        self.explanations = all.into();
    }

    /// Brings existing rows up to date. Returns `None` if all rows must be read again, as when the samples are due.
    fn reuse_rows(
        &mut self,
        core: &Node,
        now: Instant,
        clock: &Clock,
        wants_samples: bool,
    ) -> Option<Rows> {
        let spare = self.spare.take();
        let are_samples_old = self
            .sampled_at
            .is_none_or(|at| now.since(at) >= SAMPLE_PERIOD);
        if (wants_samples && are_samples_old) || self.has_stored_rows {
            self.sampled_at = Some(now);
            return None;
        }

        // Without a spare buffer, the latest snapshot's rows are copied.
        let rows = spare.unwrap_or_else(|| Rows {
            members: self.slot.load().members.clone(),
            cursor: self.cursor,
        });
        rows.update(core, now, clock)
    }

    fn publish(&mut self, core: &Node, now: Instant, clock: &Clock, encryption: &Encryption) {
        self.shown = core.state();
        self.published_at = now;
        let wants_samples = self.sampling.begin();
        if wants_samples {
            self.explain(core, now, clock);
        }

        let reused = self.reuse_rows(core, now, clock, wants_samples);
        // After a full read, the previous rows have outdated samples and must not come back.
        let keep_previous = reused.is_some();
        let rows = reused.unwrap_or_else(|| Rows::read(core, now, clock));
        let previous_cursor = std::mem::replace(&mut self.cursor, rows.cursor);
        let mut snapshot = self.snapshot(core, now, clock, encryption, rows.members);
        if wants_samples {
            // This adds the list of the members that lag, which is too costly for every snapshot.
            snapshot.agreement = core.agreement(now);
        }

        // `replaced` holds the positions of the changed rows, or is `None` if any row may have changed.
        let is_tracked = keep_previous && !self.has_stored_rows;
        let mut replaced = is_tracked
            .then(|| rows::replaced(core, previous_cursor, &self.slot.load().members, now))
            .flatten();
        let has_new_doubts = self.missing.update(
            [&self.slot.load().members, &snapshot.members],
            replaced.as_deref(),
            core,
            now,
        );
        if has_new_doubts {
            self.doubt_revision += 1;
            snapshot.index = self.index();
            // A doubt changes the lookups of a member whose row is the same.
            replaced = None;
        }
        snapshot.authority = self.next_authority(core);
        self.record_changes(&snapshot, replaced);

        // The previous rows can be reused only if no reader holds them.
        let previous = self.slot.swap(Arc::new(snapshot));
        self.spare = match Arc::into_inner(previous) {
            Some(Snapshot { members, .. }) if keep_previous => Some(Rows {
                members,
                cursor: previous_cursor,
            }),
            _ => None,
        };

        // The watchers of convergence are notified last, so that they see the new snapshot. They are not woken while
        // the cluster stays unconverged, as a busy one mostly does.
        let converged = core.has_converged();
        self.converged.send_if_modified(|shown| {
            let was_converged = std::mem::replace(shown, converged);
            was_converged || converged
        });
        if wants_samples {
            self.sampling.finish();
        }
    }

    /// The facts, besides the table, that decide which lookups the next snapshot can answer.
    fn next_authority(&self, core: &Node) -> Authority {
        // While peers may be restarting, a lookup must not say that a service is absent. Blocked readers wake only for
        // a new index, and would miss the end of that state. So it is kept until the index next changes.
        let latest = self.slot.load();
        let is_wait_kept = latest.authority.awaits_restarts && latest.index == self.index();

        Authority {
            view_while_leaving: Some(core.lookup_view()),
            awaits_restarts: core.awaits_restarts() || is_wait_kept,
            // A node that is cut off must assume that any member it lacks may be running, except for these.
            forgotten: match core.view() {
                ClusterView::Alone => core.forgotten_members().cloned().collect(),
                _ => Vec::new(),
            },
            doubts: Arc::clone(self.missing.doubts()),
            leave: self.leave.clone(),
            awaits_exit: false,
        }
    }

    /// Compares the `next` snapshot with the latest, in the `replaced` rows or else in all.
    fn record_changes(&mut self, next: &Snapshot, replaced: Option<Vec<usize>>) {
        let latest = self.slot.load();
        let (old, new) = (&latest.members, &next.members);
        let of_row = |&at: &usize| rows::changed_addresses(&old[at..=at], &new[at..=at]);
        let addresses = match &replaced {
            Some(positions) => positions.iter().flat_map(of_row).collect(),
            None => rows::changed_addresses(old, new),
        };
        self.address_revision += u64::from(!addresses.is_empty());
        self.changed_addresses.extend(addresses);

        self.catalog.compare(&latest, next, replaced.as_deref());
        self.history.record(next, replaced);
    }

    fn snapshot(
        &mut self,
        core: &Node,
        now: Instant,
        clock: &Clock,
        encryption: &Encryption,
        mut members: Vec<MemberView>,
    ) -> Snapshot {
        // The core remembers former members that its table lacks. Those marked `stored` have not been heard of since
        // they were loaded from the store. They are listed as dead, so their rows are added here.
        let listed = members.len();
        let mut remembered: Vec<Remembered> = Vec::new();
        for member in core.remembered(now) {
            let last_seen = clock
                .wall_time(now)
                .checked_sub(member.silence)
                .unwrap_or(SystemTime::UNIX_EPOCH);
            if member.stored {
                let window_end = core.saved_maintenance_end(&member.name);
                members.push(MemberView {
                    maintenance_until: window_end.map(|at| clock.wall_time(at)),
                    ..rows::stored(&member, last_seen)
                });
            }
            remembered.push(Remembered {
                name: member.name,
                address: member.address,
                node_id: member.node_id,
                generation: member.generation,
                last_seen,
            });
        }

        self.has_stored_rows = members.len() > listed;
        if self.has_stored_rows {
            members.sort_by(|a, b| a.name.cmp(&b.name));
        }
        remembered.sort_by(|a, b| a.name.cmp(&b.name));

        let sealing = encryption.view(|address| name_at(address, &members, &remembered));
        self.encryption_revision = encryption.revision();

        Snapshot {
            cluster: self.cluster.clone(),
            local: self.local.clone(),
            index: self.index(),
            fingerprint: core.fingerprint(),
            agreement: core.agreement_summary(now),
            unreached: core
                .unreached()
                .into_iter()
                .map(|pair| unreached(pair, clock))
                .collect(),
            made: tokio::time::Instant::now().into_std(),
            members,
            remembered,
            explanations: Arc::clone(&self.explanations),
            authority: Authority::default(),
            node: NodeView {
                node_id: self.node_id,
                bound: self.bound,
                readiness: readiness(&self.shown),
                returning: self.shown.returning,
                rival: self.shown.rival,
                clock_skew: self.shown.clock_skew,
                isolated: self.shown.isolated,
                local_health: self.shown.local_health,
                miss_rate: self.shown.miss_rate,
                stream_answered: self.shown.stream_answered_at.map(|at| clock.wall_time(at)),
                started: self.started,
                queued_updates: self.shown.queued_updates,
                queues: self.shown.queues(),
                backlog: self.backlog.now(),
                store: self.store.condition(),
                sealing,
                quality: self.record.quality(),
                stats: encryption.complete(self.stats(core)),
            },
        }
    }
}

impl Drop for Publisher {
    fn drop(&mut self) {
        self.close(StopCause::RuntimeEnded);
    }
}

/// The name of the listed or remembered member at `address`.
fn name_at(
    address: SocketAddr,
    members: &[MemberView],
    remembered: &[Remembered],
) -> Option<NodeName> {
    let listed = members.iter().map(|member| (member.address, &member.name));
    let others = remembered
        .iter()
        .map(|peer| (Some(peer.address), &peer.name));
    let mut known = listed.chain(others);
    let (_, name) = known.find(|&(at, _)| at == Some(address))?;
    Some(name.clone())
}

fn readiness(state: &NodeState) -> Readiness {
    match state {
        NodeState { leaving: true, .. } => Readiness::Leaving,
        NodeState { ready: true, .. } => Readiness::Ready,
        NodeState {
            rival: Some(Rival { prevails: true, .. }),
            ..
        } => Readiness::Conflict,
        NodeState {
            clock_ahead: true, ..
        } => Readiness::ClockAhead,
        _ => Readiness::Joining,
    }
}

fn unreached(pair: UnreachedPair, clock: &Clock) -> UnreachedView {
    UnreachedView {
        observer: pair.observer,
        subject: pair.subject,
        datagram: pair.datagram,
        stream: pair.stream,
        heard: pair.heard,
        since: clock.wall_time(pair.since),
        cause: pair.cause,
    }
}
