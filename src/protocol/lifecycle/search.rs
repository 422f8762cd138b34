//! Searches for a cluster that the table does not list yet.
//!
//! Gossip brings members one by one, so only the table from a join is known to be whole. If its source
//! is searching too, as when a whole cluster restarts, the node waits a moment longer for its former
//! peers. A node that finds nobody cannot tell whether they are gone or out of reach, so time alone
//! ends the search only if it knew them to be gone.

use std::time::Duration;

use super::join::is_for_own_name;
use super::{Lifecycle, become_ready};
use crate::member::{NameHash, NodeName, Remembered, Status};
use crate::protocol::context::{Context, Life, Timer};
use crate::protocol::events::UserEvents;
use crate::protocol::membership::Membership;
use crate::protocol::outbox::ExchangeId;
use crate::protocol::saved::Peers;
use crate::situation;
use crate::sorted::SortedSet;
use crate::time::Instant;
use crate::wire::{Extension, Gossip, Ping};

/// The time for which a node answers nothing while it searches.
const SEARCH_TIME: Duration = Duration::from_secs(10);
/// The time after which nodes that reach each other stop waiting for the rest of their cluster, as
/// one side of a partition does.
pub(super) const RETURN_PATIENCE: Duration = Duration::from_secs(30);
/// Peers last seen within this time of each other were lost together.
const LOST_TOGETHER: Duration = Duration::from_secs(1);
/// The longest pause within a series of contacts. It is twice the slowest probe interval for a lost member.
const CONTACT_PAUSE_MAX: Duration = Duration::from_secs(60);

/// A series of contacts from a cluster whose table this node lacks. It can span several searches.
#[derive(Clone, Copy, Debug)]
pub(super) struct ContactSeries {
    first: Instant,
    latest: Instant,
}

impl ContactSeries {
    /// Extends `series` by a contact, or starts a new one after a long pause.
    fn extend(series: Option<Self>, now: Instant) -> Self {
        let current = series.filter(|it| now.since(it.latest) <= CONTACT_PAUSE_MAX);
        ContactSeries {
            first: current.map_or(now, |it| it.first),
            latest: now,
        }
    }

    /// Whether the cluster is presumed to be running. That holds until it has been silent for the length
    /// of the series, so a series of less than half a search delays nothing.
    fn is_ongoing(self, now: Instant) -> bool {
        now.since(self.latest) < self.latest.since(self.first).min(CONTACT_PAUSE_MAX)
    }
}

/// The state of a search.
#[derive(Clone, Debug, Default)]
pub(super) struct Search {
    /// The peers that were the last to be active.
    expected: SortedSet<NameHash>,
    /// All members that this node knew before.
    former: SortedSet<NameHash>,
    /// Whether a cluster has contacted this node or sent it a table.
    is_contacted: bool,
    /// The time of the last deadline or table. Other input ends no wait.
    now: Instant,
    overdue_at: Instant,
    /// The start of the current contact with any member.
    in_contact_since: Option<Instant>,
    /// The time at which the missing peers count as down, once a usable table has arrived.
    settles_at: Option<Instant>,
    has_partial_table: bool,
}

impl Search {
    fn until(overdue_at: Instant) -> Self {
        Search {
            overdue_at,
            ..Search::default()
        }
    }

    pub(super) fn is_overdue(&self) -> bool {
        self.now >= self.overdue_at
    }

    /// Looks for `successor` wherever the search has looked for `former`.
    pub(super) fn replace_peer(&mut self, former: NameHash, successor: NameHash) {
        if self.expected.remove(&former) {
            self.expected.insert(successor);
        }
        self.former.insert(successor);
    }

    fn has_met_peer(&self, cx: &Context) -> bool {
        cx.table.active().iter().any(|it| self.former.contains(it))
    }

    fn misses_peers(&self, cx: &Context) -> bool {
        let mut expected = self.expected.iter();
        expected.any(|&member| cx.table.get(member).is_none_or(|it| !it.listed))
    }
}

impl Lifecycle {
    /// Whether the table may lack running members or their metadata.
    pub fn is_returning(&self, cx: &Context) -> bool {
        self.search.is_some() || (cx.life == Life::Leaving && !self.has_table)
    }

    /// Whether the search waits for `member`.
    pub(super) fn expects(&self, member: NameHash) -> bool {
        self.search
            .as_ref()
            .is_some_and(|it| it.expected.contains(&member))
    }

    /// Lets time pass for the search. Runs after every deadline.
    pub fn on_deadline(&mut self, cx: &Context) {
        if let Some(search) = &mut self.search {
            search.now = cx.now;
        }
    }

    /// Ends the search once there is nobody left to wait for.
    pub(super) fn advance_search(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        events: &mut UserEvents,
    ) {
        let Some(search) = &mut self.search else {
            return;
        };
        let is_in_contact = cx.life == Life::Ready
            && cx.now.since(membership.last_contact()) <= cx.config.pause_tolerance
            && cx.table.active().iter().any(|&it| !cx.lacks_metadata(it));
        search.in_contact_since = is_in_contact.then(|| search.in_contact_since.unwrap_or(cx.now));
        if self.search.as_ref().is_some_and(|it| self.is_over(cx, it)) {
            if !self.is_outsider(cx) {
                become_ready(cx, events);
            }
            self.search = None;
            cx.table.note_seen_change();
        }
    }

    fn is_over(&self, cx: &Context, search: &Search) -> bool {
        let has_settled = search.settles_at.is_some_and(|at| search.now >= at)
            && !cx.announced.members().any(|it| cx.lacks_metadata(it));
        let has_waited = |since| search.now.since(since) >= RETURN_PATIENCE;
        let mut expected = search.expected.iter();
        let are_removed = !search.expected.is_empty()
            && !search.has_partial_table
            && expected.all(|&it| self.is_removed(cx, it));
        has_settled
            || are_removed
            || search.in_contact_since.is_some_and(has_waited)
            || (cx.table.active().is_empty() && self.stands_alone(cx, search))
    }

    /// Whether `member` has left or was forgotten.
    fn is_removed(&self, cx: &Context, member: NameHash) -> bool {
        match cx.table.get(member) {
            Some(entry) => entry.is_forgotten() || entry.shown_status() == Status::Left,
            None => self.peer_cache.get(member).is_none(),
        }
    }

    /// Whether a node that has found nobody is a cluster of one.
    fn stands_alone(&self, cx: &Context, search: &Search) -> bool {
        let (expects_peers, has_silent_seeds) =
            (!search.expected.is_empty(), cx.life == Life::Joining);
        let is_ongoing = |series: ContactSeries| series.is_ongoing(search.now);

        match self.last_view.as_ref().map_or(Peers::None, |it| it.peers) {
            Peers::Running if !search.expected.iter().all(|&it| self.has_left_earlier(it)) => false,
            Peers::Running | Peers::Departed if has_silent_seeds => false,
            _ if self.contact_series.is_some_and(is_ongoing) => false,
            _ if expects_peers || has_silent_seeds || search.is_contacted => search.is_overdue(),
            _ => true,
        }
    }

    /// Ends a search that waits only for the seeds, because an operator has declared them gone.
    pub(super) fn give_up_seeds(&mut self) {
        if let Some(search) = self.search.as_mut().filter(|it| it.expected.is_empty()) {
            search.settles_at = Some(search.now);
        }
    }

    /// Stops waiting for `member`. The search ends with the last one, unless a cluster has made contact
    /// whose table is still to be fetched.
    pub(super) fn stop_expecting(&mut self, member: NameHash) {
        if let Some(search) = &mut self.search
            && search.expected.remove(&member)
            && search.expected.is_empty()
            && (search.has_partial_table || !search.is_contacted)
        {
            search.settles_at = Some(search.now);
        }
    }

    /// Whether this node should ask a member for its table. One that awaits former peers does not ask
    /// newcomers, which may know only what it has told them.
    pub(super) fn needs_table(&self, cx: &Context) -> bool {
        let is_waiting = |it: &Search| {
            it.settles_at.is_none() && (it.expected.is_empty() || it.has_met_peer(cx))
        };
        matches!(cx.life, Life::Joining | Life::Silent)
            || (cx.life == Life::Ready && self.search.as_ref().is_some_and(is_waiting))
    }

    /// Starts the search of a former member, given the `peers` that it knew.
    pub(super) fn expect_peers(&mut self, cx: &mut Context, peers: &[Remembered]) {
        let is_recent = |peer: &Remembered| peer.stored && peer.silence < cx.table.retention();
        if self.last_view.is_none() && peers.iter().any(is_recent) {
            self.presume_running_peers();
        }
        let Some(last) = &self.last_view else {
            return;
        };
        let latest = peers.iter().map(|it| it.silence).min().unwrap_or_default();
        let expected = peers.iter().filter(|it| {
            it.silence - latest <= LOST_TOGETHER && (last.peers == Peers::Running || is_recent(it))
        });
        let former = peers.iter().map(|it| &it.name).chain(&last.left);
        self.search = Some(Search {
            expected: expected.map(|it| it.name.hash()).collect(),
            former: former.map(NodeName::hash).collect(),
            ..Search::until(cx.now + SEARCH_TIME)
        });
        cx.table.note_seen_change();
    }

    /// Searches for `members`, which this node had to declare dead without reaching anybody.
    pub fn expect_lost(&mut self, cx: &Context, members: &[NameHash]) {
        for &member in members {
            situation::note("isolation-outlasts-the-records");
            self.presume_running_peers();
            let search = self.search.get_or_insert_with(|| Search::until(cx.now));
            search.expected.insert(member);
            search.former.insert(member);
            search.settles_at = None;
        }
    }

    /// Notes that a cluster has contacted this node. One that has never had a table, as after a
    /// restart without stored peers, learns from this that there is one to fetch.
    pub fn expect_cluster(&mut self, cx: &Context) {
        if cx.life == Life::Joining || cx.is_alone() {
            let new = || Search::until(cx.now + cx.config.pause_tolerance.min(SEARCH_TIME));
            self.search.get_or_insert_with(new).is_contacted = true;
            self.contact_series = Some(ContactSeries::extend(self.contact_series, cx.now));
        }
    }

    /// Expects the cluster of a member that pings this node's name, unless it only seeks a forgotten run.
    pub fn expect_sender(&mut self, cx: &Context, ping: &Ping) {
        let seeks_forgotten_run = ping.gossip.extensions.has(Extension::TARGET_FORGOTTEN)
            && ping.target.generation != cx.local.generation;
        if is_for_own_name(cx, ping) && !seeks_forgotten_run {
            self.expect_cluster(cx);
        }
    }

    /// The mark for a table that this node sends to a joiner, if it is known to be partial.
    pub fn table_mark(&self, cx: &Context) -> Option<Extension> {
        let search = self.search.as_ref()?;
        let is_partial = search.has_partial_table || search.misses_peers(cx);
        is_partial.then(|| Extension::mark(Extension::PARTIAL_TABLE))
    }

    /// Handles the push that precedes a partial table in the reply to a join.
    pub fn on_table_mark(&mut self, cx: &Context, exchange: ExchangeId, gossip: &Gossip) {
        if gossip.extensions.has(Extension::PARTIAL_TABLE) {
            self.partial_replies
                .retain(|&other| cx.exchange_purpose(other).is_some());
            self.partial_replies.insert(exchange);
        }
    }

    /// Updates the search after the reply to a join has been merged, and before the node is ready.
    pub fn on_table(&mut self, cx: &mut Context, exchange: ExchangeId, sender: NameHash) {
        // Verdicts from a long isolation hide the sender's records until they are refuted.
        let is_hidden = self.expects(sender) && !cx.table.is_active(sender);
        let is_partial = self.partial_replies.remove(&exchange) || is_hidden;
        if self.has_table && self.search.is_none() {
            return;
        }
        self.review_saved_peers(cx);
        let is_outsider = self.is_outsider(cx);
        let search = self.search.get_or_insert_default();
        search.now = cx.now;
        if is_outsider {
            search.overdue_at = cx.now + SEARCH_TIME;
        }
        if search.expected.is_empty() && !search.has_partial_table {
            // A node that gave up before its source would pass the partial table back as whole.
            search.in_contact_since = None;
        }
        (search.is_contacted, search.has_partial_table) = (true, is_partial);
        if !is_partial && !search.misses_peers(cx) {
            search.settles_at = Some(cx.now);
        } else if !is_partial || search.has_met_peer(cx) {
            // The silence of former peers means something once another of them has answered.
            let wait = cx.config.probe_period.mul_f64(1.5);
            search.settles_at = Some(cx.now + wait);
            cx.timers.set(Timer::Return, cx.now, wait);
        }
    }
}
