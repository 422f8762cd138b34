//! Decides whether the table can be trusted to list every running member.
//!
//! Gossip brings members one by one, so only the table from a join is known to be whole. A node that
//! has reason to believe in a cluster which it does not list is *returning* until it has such a table.
//! If its source is returning too, as when a whole cluster restarts, it waits a moment longer for
//! its former peers. In any case it gives up after [`RETURN_PATIENCE`].

use std::time::Duration;

use super::Lifecycle;
use crate::member::{NameHash, Remembered};
use crate::protocol::context::{Context, Life, Timer};
use crate::protocol::outbox::ExchangeId;
use crate::time::Instant;
use crate::wire::{Extension, Gossip};

/// The time for which a node looks for its cluster before it assumes that it knows all of it.
pub(super) const RETURN_PATIENCE: Duration = Duration::from_secs(30);
/// Peers last seen within this time of each other were lost together.
const LOST_TOGETHER: Duration = Duration::from_secs(1);

/// The search for a cluster that the table does not list yet.
#[derive(Clone, Debug)]
pub(super) struct Return {
    /// The peers that were active at the end of the earlier run.
    expected: Vec<NameHash>,
    gives_up_at: Instant,
    /// The time at which the missing peers count as down, once a usable table has arrived.
    settles_at: Option<Instant>,
    has_partial_table: bool,
}

impl Return {
    fn new(expected: Vec<NameHash>, gives_up_at: Instant) -> Self {
        Return {
            expected,
            gives_up_at,
            settles_at: None,
            has_partial_table: false,
        }
    }

    fn is_open(&self, cx: &Context) -> bool {
        let has_ended =
            cx.now >= self.gives_up_at || self.settles_at.is_some_and(|at| cx.now >= at);
        let has_nobody_to_find =
            !self.expected.is_empty() && !self.misses_peers(cx) && !self.has_met_peer(cx);
        !has_ended && !has_nobody_to_find
    }

    fn has_met_peer(&self, cx: &Context) -> bool {
        self.expected.iter().any(|&it| cx.table.is_active(it))
    }

    fn misses_peers(&self, cx: &Context) -> bool {
        let mut expected = self.expected.iter();
        expected.any(|&member| cx.table.get(member).is_none())
    }
}

impl Lifecycle {
    /// Whether the table may lack running members that this node is still looking for.
    pub fn is_returning(&self) -> bool {
        self.returning.is_some()
    }

    /// Ends the search once there is nobody left to wait for. Runs after every deadline.
    pub fn review_return(&mut self, cx: &mut Context) {
        if self.returning.as_ref().is_some_and(|it| !it.is_open(cx)) {
            self.set_return(cx, None);
        }
    }

    /// Replaces the search. Its beginning and end change what readers of the table may assume.
    fn set_return(&mut self, cx: &mut Context, search: Option<Return>) {
        if self.returning.is_some() != search.is_some() {
            cx.table.note_seen_change();
        }
        self.returning = search;
    }

    /// Whether this node should ask a member for its table. One that awaits former peers does not ask
    /// newcomers, which may know only what it has told them.
    pub(super) fn needs_table(&self, cx: &Context) -> bool {
        let is_waiting = |it: &Return| {
            it.settles_at.is_none() && (it.expected.is_empty() || it.has_met_peer(cx))
        };
        matches!(cx.life, Life::Joining | Life::Silent)
            || (cx.life == Life::Ready && self.returning.as_ref().is_some_and(is_waiting))
    }

    /// Starts looking for the `peers` of an earlier run.
    pub(super) fn expect_peers(&mut self, cx: &mut Context, peers: &[Remembered]) {
        let Some(latest) = peers.iter().map(|peer| peer.silence).min() else {
            return;
        };
        let was_active = |peer: &&Remembered| peer.silence - latest <= LOST_TOGETHER;
        let expected = peers.iter().filter(was_active).map(|peer| peer.name.hash());
        let search = Return::new(expected.collect(), cx.now + RETURN_PATIENCE);
        self.set_return(cx, Some(search));
    }

    /// Notes that a cluster has contacted this node. One that has never had a table, as after a
    /// restart without stored peers, learns from this that there is one to fetch.
    pub fn expect_cluster(&mut self, cx: &mut Context) {
        if (cx.life == Life::Joining || cx.is_alone()) && !self.is_returning() {
            let gives_up_at = cx.now + cx.config.pause_tolerance.min(RETURN_PATIENCE);
            self.set_return(cx, Some(Return::new(Vec::new(), gives_up_at)));
        }
    }

    /// The mark for a table that this node sends to a joiner, if it is known to be partial.
    pub fn table_mark(&self, cx: &Context) -> Option<Extension> {
        let search = self.returning.as_ref()?;
        let is_partial = search.has_partial_table || search.misses_peers(cx);
        is_partial.then(|| Extension::mark(Extension::PARTIAL_TABLE))
    }

    /// Handles the push that precedes a partial table in the reply to a join.
    pub fn on_table_mark(&mut self, cx: &Context, exchange: ExchangeId, gossip: &Gossip) {
        let mut marks = gossip.extensions.iter();
        if marks.any(|mark| mark.tag == Extension::PARTIAL_TABLE) {
            self.partial_replies
                .retain(|&other| cx.exchange_purpose(other).is_some());
            self.partial_replies.insert(exchange);
        }
    }

    /// Updates the search after the reply to a join has been merged, and before the node is ready.
    pub fn on_table(&mut self, cx: &mut Context, exchange: ExchangeId) {
        let is_partial = self.partial_replies.remove(&exchange);
        let mut search = match self.returning.as_ref() {
            Some(search) => search.clone(),
            None if cx.life == Life::Ready => return,
            None => Return::new(Vec::new(), cx.now + RETURN_PATIENCE),
        };
        if search.expected.is_empty() && !search.has_partial_table {
            // A node that gave up before its source would pass the partial table back as whole.
            search.gives_up_at = cx.now + RETURN_PATIENCE;
        }
        search.has_partial_table = is_partial;
        // The silence of former peers means something once another of them has answered.
        if !is_partial || search.has_met_peer(cx) {
            let wait = cx.config.probe_period.mul_f64(1.5);
            search.settles_at = Some(cx.now + wait);
            cx.timers.set(Timer::Return, cx.now, wait);
        }
        let is_open = is_partial || search.misses_peers(cx);
        self.set_return(cx, is_open.then_some(search));
    }
}
