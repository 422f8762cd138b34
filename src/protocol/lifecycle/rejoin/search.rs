//! Decides for how long a node searches for a cluster that its table does not list yet, as after a restart.
//!
//! Gossip brings members one by one, so a node cannot tell from it when it knows them all. Only the table from a join
//! shows that. If the sender of that table is searching too, as when a whole cluster restarts, the node waits a
//! moment longer for its former peers.
//!
//! A node that finds nobody cannot tell whether its peers have stopped or it is cut off from them. If they were
//! running when it last knew them, it keeps searching, however long that takes. Otherwise it would tell clients that
//! their services do not exist. If they had all left or died by then, it can give up after [`SEARCH_TIME`].
//!
//! When a whole cluster restarts, the wait for former peers ends once 1.5 probe periods pass in which the node finds
//! no further one. Peers that start later still rejoin.
//!
//! Former peers that find only each other may still be cut off from the rest. While they are a minority, a partial
//! table does not end their search. A whole table does, because its sender knows why the rest is gone. The cluster may
//! also have shrunk for good, so they count as a minority only for [`MINORITY_TIME`].
//!
//! # Terms
//!
//! - The *expected* peers are those for which the search waits: they were active last, or an interrupted search was
//!   still waiting for them.
//! - A table is *partial* if its sender still lacks expected peers, or has only received a partial table itself. The
//!   sender says so with a *mark*, the extension [`Extension::PARTIAL_TABLE`]. Any other table is *whole*.
//! - A *former* peer is any member that this node knew before, whether it is expected or not.
//! - A table is *usable* if it is whole, or if this node has met a former peer and is not in a minority.
//! - A node is *outnumbered* if more expected peers are missing than members are active, including itself.
//! - An outnumbered node is in a *minority* once it has met a former peer.
//! - A search *settles* when it stops waiting for the peers that are still missing.
//! - A search is *overdue* when it has taken too long. It then goes on, but the node reports itself as alone.
//! - An *outsider* is a node that must not answer queries as a member, for example before its first admission.

use std::time::Duration;

use super::history::History;
use super::is_missing;
use super::peer_cache::PeerCache;
use super::time_limits::TimeLimits;
use crate::member::{NameHash, NodeName, Remembered, Status};
use crate::protocol::context::{Context, RunState, Timer};
use crate::protocol::interface::effects::ExchangeId;
use crate::protocol::interface::saved::Peers;
use crate::protocol::lifecycle::is_for_own_name;
use crate::protocol::membership::Membership;
use crate::time::Instant;
use crate::util::sorted::SortedSet;
use crate::wire::{Extension, Gossip, Ping};

/// The time after which a search is overdue. Until then, the node answers discovery queries with an error.
const SEARCH_TIME: Duration = Duration::from_secs(10);
/// The time after which nodes that reach each other stop waiting for the rest of their cluster, as
/// one side of a partition does. It does not apply to a minority.
pub(super) const RETURN_TIMEOUT: Duration = Duration::from_secs(30);
/// The time for which a minority waits for the rest. An uplink that starts after its hosts needs a minute or two.
const MINORITY_TIME: Duration = Duration::from_mins(3);
/// The probe periods for which a node that has a usable table still waits for its missing peers. Saved peers are pinged
/// in one round per period, so this allows one more round and its replies.
const SETTLE_PERIODS: f64 = 1.5;
/// The probe periods after which a node in a minority asks for a table again. The pause keeps it from downloading the
/// same partial table continuously.
const MINORITY_PAUSE_PERIODS: u32 = 3;
/// Peers last seen within this time of each other were lost together.
const LOST_TOGETHER: Duration = Duration::from_secs(1);
/// The longest pause within a [`ContactSeries`]. It is twice the slowest probe interval for a lost member.
const CONTACT_PAUSE_MAX: Duration = Duration::from_secs(60);

/// Pings and replies, with no long pause between them, from a cluster whose table this node lacks. They can span
/// several searches.
#[derive(Clone, Copy, Debug)]
struct ContactSeries {
    first: Instant,
    latest: Instant,
}

impl ContactSeries {
    /// Extends `series` by a contact, or starts a new one after a long pause.
    fn extend(series: Option<Self>, now: Instant) -> Self {
        let current = series.filter(|series| now.since(series.latest) <= CONTACT_PAUSE_MAX);
        ContactSeries {
            first: current.map_or(now, |series| series.first),
            latest: now,
        }
    }

    /// Whether the cluster is presumed to be running. That holds until it has been silent for as long as the series
    /// has lasted: after 20 s of pings, for another 20 s. A brief contact, such as that of a departing member,
    /// therefore does not prolong a search.
    fn is_ongoing(self, now: Instant) -> bool {
        now.since(self.latest) < self.latest.since(self.first).min(CONTACT_PAUSE_MAX)
    }
}

/// The state of one search.
#[derive(Clone, Debug, Default)]
struct Progress {
    /// The peers that were the last to be active.
    expected: SortedSet<NameHash>,
    /// All members that this node knew before.
    former: SortedSet<NameHash>,
    /// Whether a cluster has contacted this node or sent it a table.
    is_contacted: bool,
    /// The search's own clock. It advances only at a deadline or when a table arrives, so that no other input can
    /// make one of the search's time limits expire.
    now: Instant,
    /// The time at which a node that has found nobody considers itself alone.
    overdue_at: Instant,
    /// The start of the current contact with any member.
    in_contact_since: Option<Instant>,
    /// The start of the current contact with a former peer.
    met_peer_since: Option<Instant>,
    /// The time at which the missing peers count as down, once a usable table has arrived.
    settles_at: Option<Instant>,
    /// Whether the latest table came from a node that lacks members itself.
    has_partial_table: bool,
    /// The time before which a node in a minority asks for no further table.
    asks_again_at: Instant,
}

impl Progress {
    fn until(overdue_at: Instant) -> Self {
        Progress {
            overdue_at,
            ..Progress::default()
        }
    }

    fn is_overdue(&self) -> bool {
        self.now >= self.overdue_at
    }

    /// Whether this node knew one of the active members before.
    fn has_met_peer(&self, cx: &Context) -> bool {
        let mut active = cx.table.active().iter();
        active.any(|member| self.former.contains(member))
    }

    /// Whether the table does not list some expected peer.
    fn misses_peers(&self, cx: &Context) -> bool {
        let mut expected = self.expected.iter();
        expected.any(|&member| cx.table.get(member).is_none_or(|entry| !entry.listed))
    }

    /// Whether this node is outnumbered by peers that were running, and has not yet waited for [`MINORITY_TIME`].
    fn awaits_majority(&self, cx: &Context, history: &History, limits: &TimeLimits) -> bool {
        let since = self.met_peer_since.unwrap_or(self.now);
        if history.peers() != Peers::Running || self.now.since(since) >= MINORITY_TIME {
            return false;
        }

        // Some missing peers do not count: those that had died, and so are not expected, those that may have been
        // removed by a scale-down, and ephemeral ones, which do not return. On the other side, this node and all active
        // members count, even newcomers, because they may have replaced the missing peers.
        let missing = self.expected.iter().filter(|&&member| {
            is_missing(cx, member)
                && !history.has_left_earlier(member)
                && !limits.is_ephemeral(member)
        });
        missing.count() > cx.table.active().len() + 1
    }
}

/// Whether the sender of a table knows all of its cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TableKind {
    Whole,
    Partial,
}

/// The search for this node's cluster, and what outlasts one search.
#[derive(Clone, Debug, Default)]
pub struct Search {
    current: Option<Progress>,
    /// Whether this node is ready and no longer searches. A departing node keeps the value that it had.
    has_table: bool,
    /// The latest contacts from a cluster while this node was alone or joining.
    contact_series: Option<ContactSeries>,
    /// The open joins whose table was announced as partial.
    partial_replies: SortedSet<ExchangeId>,
}

impl Search {
    /// Whether a search is under way.
    pub fn is_active(&self) -> bool {
        self.current.is_some()
    }

    /// Whether a search is under way and has taken too long.
    pub fn is_overdue(&self) -> bool {
        self.current.as_ref().is_some_and(Progress::is_overdue)
    }

    /// Whether this node had its cluster's table after the last call into the core, or when it began to depart.
    pub fn has_table(&self) -> bool {
        self.has_table
    }

    /// Updates [`has_table`](Self::has_table).
    pub(super) fn update_has_table(&mut self, cx: &Context) {
        self.has_table = cx.run_state == RunState::Ready && !self.is_active();
    }

    /// Looks for `successor` wherever the search has looked for `former`.
    pub(super) fn replace_peer(&mut self, former: NameHash, successor: NameHash) {
        if let Some(search) = &mut self.current {
            if search.expected.remove(&former) {
                search.expected.insert(successor);
            }
            search.former.insert(successor);
        }
    }

    /// Whether this node is still searching for its cluster, or began to depart before it had the cluster's table. In
    /// both cases its table may lack running members or their metadata.
    pub fn is_returning(&self, cx: &Context) -> bool {
        self.current.is_some() || (cx.run_state == RunState::Leaving && !self.has_table)
    }

    /// Whether the search waits for `member`.
    pub(super) fn expects(&self, member: NameHash) -> bool {
        self.current
            .as_ref()
            .is_some_and(|search| search.expected.contains(&member))
    }

    /// Whether this node has met a former peer, but still waits for most of its cluster.
    pub(super) fn is_in_minority(
        &self,
        cx: &Context,
        history: &History,
        limits: &TimeLimits,
    ) -> bool {
        let search = self.current.as_ref();
        search.is_some_and(|search| {
            search.has_met_peer(cx) && search.awaits_majority(cx, history, limits)
        })
    }

    /// Advances the search's clock. Runs after every timer deadline.
    pub fn on_deadline(&mut self, cx: &Context) {
        if let Some(search) = &mut self.current {
            search.now = cx.now;
        }
    }

    /// Records since when this node has been in contact with a former peer, and with any member.
    pub(super) fn track_contact(
        &mut self,
        cx: &Context,
        membership: &Membership,
        history: &History,
        limits: &TimeLimits,
    ) {
        let Some(search) = &mut self.current else {
            return;
        };

        let has_met_peer = search.has_met_peer(cx);
        let is_in_minority = has_met_peer && search.awaits_majority(cx, history, limits);
        search.met_peer_since = has_met_peer.then(|| search.met_peer_since.unwrap_or(cx.now));

        // Contact starts the `RETURN_TIMEOUT`, which ends the search. It needs a reply so recent that a pause could
        // explain the silence since. It counts only once this node has some member's metadata, because the node would
        // otherwise end the search without knowing any peer's services.
        let has_metadata = |&member: &NameHash| !cx.lacks_metadata(member);
        let is_in_contact = cx.run_state == RunState::Ready
            && !is_in_minority
            && cx.now.since(membership.last_contact()) <= cx.config.pause_tolerance
            && cx.table.active().iter().any(has_metadata);
        search.in_contact_since = is_in_contact.then(|| search.in_contact_since.unwrap_or(cx.now));
    }

    /// Ends the search if there is nobody left to wait for. Returns whether it did.
    pub(super) fn end_if_over(
        &mut self,
        cx: &mut Context,
        history: &History,
        cache: &PeerCache,
    ) -> bool {
        let is_over = |search: &Progress| self.is_over(cx, history, cache, search);
        let has_ended = self.current.as_ref().is_some_and(is_over);
        if has_ended {
            self.current = None;
            // Readers see whether a search is on, so the table needs a new revision although no record has changed.
            cx.table.note_seen_change();
        }
        has_ended
    }

    /// Whether `search` has nobody left to wait for.
    fn is_over(
        &self,
        cx: &Context,
        history: &History,
        cache: &PeerCache,
        search: &Progress,
    ) -> bool {
        // The reply to a join leaves out large metadata. `cx.announced` lists those members until this node has fetched
        // it. If the search ended before that, the node would find none of their services, and would claim their keys
        // on the hash ring.
        let has_settled = search.settles_at.is_some_and(|at| search.now >= at)
            && !cx
                .announced
                .members()
                .any(|member| cx.lacks_metadata(member));

        // Peers that have left or were forgotten will not return. After a partial table, however, the sender still
        // lacks members, and this node may never have known them.
        let all_expected_are_removed = !search.expected.is_empty()
            && !search.has_partial_table
            && search
                .expected
                .iter()
                .all(|&member| is_removed(cx, cache, member));

        let has_timed_out = search
            .in_contact_since
            .is_some_and(|since| search.now.since(since) >= RETURN_TIMEOUT);

        has_settled
            || all_expected_are_removed
            || has_timed_out
            || (cx.table.active().is_empty() && self.is_cluster_of_one(cx, history, search))
    }

    /// Whether a node that has found nobody is a cluster of one.
    fn is_cluster_of_one(&self, cx: &Context, history: &History, search: &Progress) -> bool {
        let expects_peers = !search.expected.is_empty();
        let has_silent_seeds = cx.run_state == RunState::Joining;
        let has_left = |&member: &NameHash| history.has_left_earlier(member);
        let is_ongoing = |series: ContactSeries| series.is_ongoing(search.now);

        match history.peers() {
            // Peers that were running may only be out of reach, however long that lasts. The exception is a peer that
            // counts as having left, because it may have been scaled down.
            Peers::Running if !search.expected.iter().all(has_left) => false,
            // No seed has answered yet, and this node's former cluster may still be running at their addresses.
            Peers::Running | Peers::Departed if has_silent_seeds => false,
            // A cluster keeps contacting this node.
            _ if self.contact_series.is_some_and(is_ongoing) => false,
            // Somebody may still answer, so the search gets its full time.
            _ if expects_peers || has_silent_seeds || search.is_contacted => search.is_overdue(),
            _ => true,
        }
    }

    /// Ends a search that waits only for the seeds, because an operator has declared them gone.
    pub fn stop_waiting_for_seeds(&mut self) {
        if let Some(search) = &mut self.current
            && search.expected.is_empty()
        {
            search.settles_at = Some(search.now);
        }
    }

    /// Stops waiting for `member`. If that was the last expected peer, the search settles, unless a cluster has made
    /// contact whose table is still to be fetched.
    pub(super) fn stop_expecting(&mut self, member: NameHash) {
        // A table also sets `is_contacted`, so `has_partial_table` is what shows that the fetch has already happened.
        // A whole table needs no such test, because `on_table` has then set `settles_at`.
        if let Some(search) = &mut self.current
            && search.expected.remove(&member)
            && search.expected.is_empty()
            && (search.has_partial_table || !search.is_contacted)
        {
            search.settles_at = Some(search.now);
        }
    }

    /// Whether this node should ask a member for its table. A node that is joining, or has yielded its name to
    /// another process ([`RunState::Silent`]), always does, because the same request asks for admission.
    ///
    /// A ready node that expects former peers asks only once it has met one. Until then, its members are newcomers,
    /// which may know only what it has told them.
    pub(super) fn needs_table(&self, cx: &Context, history: &History, limits: &TimeLimits) -> bool {
        let is_waiting = |search: &Progress| {
            let is_pausing =
                cx.now < search.asks_again_at && self.is_in_minority(cx, history, limits);
            search.settles_at.is_none()
                && !is_pausing
                && (search.expected.is_empty() || search.has_met_peer(cx))
        };

        matches!(cx.run_state, RunState::Joining | RunState::Silent)
            || (cx.run_state == RunState::Ready && self.current.as_ref().is_some_and(is_waiting))
    }

    /// Starts the search of a former member, given the `peers` that it knew, and those that its previous run
    /// still `awaited`.
    pub(super) fn expect_peers(
        &mut self,
        cx: &mut Context,
        history: &mut History,
        peers: &[Remembered],
        awaited: &[NodeName],
    ) {
        let is_recent = |peer: &Remembered| peer.stored && peer.silence < cx.table.retention();
        // The last run may have saved members but no last view. If any of them was seen within the retention, this
        // node was a member all the same.
        if !history.was_member() && peers.iter().any(is_recent) {
            history.presume_running_peers();
        }
        if !history.was_member() {
            return;
        }

        // A stop or a suspension may have interrupted a search, which then goes on.
        let mut awaited = SortedSet::from_iter(awaited.iter().map(NodeName::hash));
        if let Some(search) = &self.current {
            awaited.extend(search.expected.iter().copied());
        }

        // Apart from those, only the peers that were seen last are expected. The others were gone before this node
        // stopped. If even the last ones had left or died, they are expected only within the retention of the dead.
        let shortest_silence = peers
            .iter()
            .map(|peer| peer.silence)
            .min()
            .unwrap_or_default();
        let expected = peers.iter().filter(|peer| {
            let was_seen_last = peer.silence - shortest_silence <= LOST_TOGETHER;
            let is_expected = was_seen_last || awaited.contains(&peer.name.hash());
            is_expected && (history.peers() == Peers::Running || is_recent(peer))
        });
        let former = peers.iter().map(|peer| peer.name.hash());

        self.current = Some(Progress {
            expected: expected.map(|peer| peer.name.hash()).collect(),
            former: former.chain(history.left_earlier()).collect(),
            ..Progress::until(cx.now + SEARCH_TIME)
        });
        cx.table.note_seen_change();
    }

    /// Waits for `member` too, which this node has declared dead after a long time without reaching anybody. A search
    /// that starts here is overdue at once, because that time has already been spent.
    pub(super) fn expect(&mut self, cx: &Context, member: NameHash) {
        let search = self.current.get_or_insert_with(|| Progress::until(cx.now));
        search.expected.insert(member);
        search.former.insert(member);
        search.settles_at = None;
    }

    /// Notes that a cluster has contacted this node. A node that has never had a table, as after a restart without
    /// saved peers, learns from this that there is one to fetch.
    pub fn expect_cluster(&mut self, cx: &Context) {
        if cx.run_state == RunState::Joining || cx.is_alone() {
            let new = || Progress::until(cx.now + cx.config.pause_tolerance.min(SEARCH_TIME));
            self.current.get_or_insert_with(new).is_contacted = true;
            self.contact_series = Some(ContactSeries::extend(self.contact_series, cx.now));
        }
    }

    /// Expects the cluster of a member that pings this node's name.
    ///
    /// A ping for an earlier run that the sender has forgotten is ignored. The host may have been reused since, and
    /// the sender will not join it, so this node would wait for a table that never comes.
    pub fn expect_sender(&mut self, cx: &Context, ping: &Ping) {
        let seeks_forgotten_run = ping.gossip.extensions.has(Extension::TARGET_FORGOTTEN)
            && ping.target.generation != cx.local.generation;
        if is_for_own_name(cx, ping) && !seeks_forgotten_run {
            self.expect_cluster(cx);
        }
    }

    /// The extension that warns a joiner that this node's table is partial. `None` if it is not known to be.
    pub fn table_mark(&self, cx: &Context) -> Option<Extension> {
        let search = self.current.as_ref()?;
        let is_partial = search.has_partial_table || search.misses_peers(cx);
        is_partial.then(|| Extension::mark(Extension::PARTIAL_TABLE))
    }

    /// Records that the table in the reply to the join `exchange` will be partial, if the `gossip` that precedes it
    /// has the mark.
    pub(super) fn on_table_mark(&mut self, cx: &Context, exchange: ExchangeId, gossip: &Gossip) {
        if gossip.extensions.has(Extension::PARTIAL_TABLE) {
            // Drop the marks of joins that have ended without a table.
            self.partial_replies
                .retain(|&other| cx.exchange_purpose(other).is_some());
            self.partial_replies.insert(exchange);
        }
    }

    /// Classifies the table that `sender` has sent in reply to the join `exchange`, and drops its mark.
    pub(super) fn classify_table(
        &mut self,
        cx: &Context,
        exchange: ExchangeId,
        sender: NameHash,
    ) -> TableKind {
        // During a long isolation, this node has declared its peers dead. Those verdicts outrank the records in the
        // table until the peers refute them. If even the sender is still not active, the table therefore counts as
        // partial.
        let is_sender_inactive = self.expects(sender) && !cx.table.is_active(sender);
        let was_marked = self.partial_replies.remove(&exchange);
        if was_marked || is_sender_inactive {
            TableKind::Partial
        } else {
            TableKind::Whole
        }
    }

    /// Updates the search after a table has been merged, and before the node is ready.
    pub(super) fn on_table(
        &mut self,
        cx: &mut Context,
        history: &History,
        limits: &TimeLimits,
        kind: TableKind,
        is_outsider: bool,
    ) {
        let is_partial = kind == TableKind::Partial;
        let is_in_minority = self.is_in_minority(cx, history, limits);

        let search = self.current.get_or_insert_default();
        search.now = cx.now;
        // Until now this node was an outsider, so its `SEARCH_TIME` starts only with this table.
        if is_outsider {
            search.overdue_at = cx.now + SEARCH_TIME;
        }
        if search.expected.is_empty() && !search.has_partial_table {
            // This node is a newcomer: it expects no peers of its own. It restarts its `RETURN_TIMEOUT`, so that it
            // searches for at least as long as the sender does. If it finished first, it would stop marking its table
            // as partial. The sender could then fetch its own partial table back, and take it for the whole cluster.
            search.in_contact_since = None;
        }
        search.is_contacted = true;
        search.has_partial_table = is_partial;

        if !is_partial && !search.misses_peers(cx) {
            // The table is whole and lists every expected peer.
            search.settles_at = Some(cx.now);
        } else if is_partial && is_in_minority {
            // The missing peers may all be running. The node keeps asking, in case a member learns otherwise.
            search.asks_again_at = cx.now + MINORITY_PAUSE_PERIODS * cx.config.probe_period;
        } else if !is_partial || search.has_met_peer(cx) {
            // A whole table or a former peer shows that this node has reached its cluster. The peers that
            // stay silent for a moment longer are then down, and not merely out of reach.
            let wait = cx.config.probe_period.mul_f64(SETTLE_PERIODS);
            search.settles_at = Some(cx.now + wait);
            cx.timers.set(Timer::Return, cx.now, wait);
        }
    }
}

/// Whether `member` has left or was forgotten.
fn is_removed(cx: &Context, cache: &PeerCache, member: NameHash) -> bool {
    match cx.table.get(member) {
        Some(entry) => entry.is_forgotten() || entry.shown_status() == Status::Left,
        None => cache.get(member).is_none(),
    }
}
