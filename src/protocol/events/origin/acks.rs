//! Aggregates acknowledgements on their way back to the origin.
//!
//! A *series* is the events that one member, their *origin*, sent in one generation. An
//! acknowledgement is cumulative: the series is durable at that member up to a sequence number.
//!
//! In a *collection*, sets of acknowledging members flow back along the first two paths by which the
//! event arrived, farthest nodes first, so the origin receives few messages however large the
//! cluster is. Collections are only an optimisation: `retry` covers every member that they miss.
//!
//! A *holder* is a member that has acknowledged the collected event. A *run* is one process of a member. A *gap* is a
//! range of events that a member has given up as lost. An ack covers gaps too, so a member sends it only after the
//! origin has confirmed that it knows of them.
//!
//! An origin that is *reverted* to a snapshot of its host uses sequence numbers a second time. A *sample*, an event's
//! identity with a hash of its content, shows which event is meant; see [`revert`](crate::protocol::events::revert).

use super::pending_acks::{AckOutcome, Peer};
use crate::member::{Delivery, EventRef, Generation, NameHash};
use crate::protocol::common::{HolderSet, Implausible};
use crate::protocol::context::{Context, RunState};
use crate::protocol::events::receive::accept_sender;
use crate::protocol::events::revert::Sample;
use crate::protocol::events::series::Series;
use crate::protocol::events::{UserEvents, datagram_room};
use crate::protocol::stats::{EventCount, Queue, Rejection};
use crate::time::Instant;
use crate::util::situation;
use crate::util::sorted::SortedMap;
use crate::wire;
use crate::wire::{
    AckHolders, AckSet, EventAcks, EventHead, Fingerprint, GenerationLow, List, Message,
};

/// Parents per collection. With only one, a lost datagram would lose a whole subtree.
const PARENTS_MAX: usize = 2;
/// Maximum concurrent collections.
pub const COLLECTIONS_MAX: usize = 64;
/// The lifetime of a collection, in hop latencies (`event_link`). That is a second on a LAN, far longer than the
/// acknowledgements need.
const COLLECTION_LIFETIME_HOPS: u32 = 500;
/// The factor by which each hop of a broadcast is assumed to multiply the members reached.
const GROWTH_PER_HOP: usize = 5;
/// The bytes reserved in a datagram of sets for the sample that `send_acks` may add.
const SAMPLE_BYTES: usize = 37;
/// The sequence number of a sample that names a run. No event has it.
const RUN_SEQUENCE: u64 = 0;

/// The members known to have a series up to `upto`.
#[derive(Clone, Debug)]
pub(crate) struct Collection {
    upto: u64,
    /// One bit per alive member of the local table.
    holders: HolderSet,
    parents: Vec<Parent>,
    /// When the set is next sent to the parents. `None` while there is nothing new to send.
    due: Option<Instant>,
    expires: Instant,
}

/// A peer from which the event arrived, and to which the acknowledgements flow back.
#[derive(Clone, Copy, Debug)]
struct Parent {
    member: NameHash,
    /// The size of the set that was last sent to it.
    holders_sent: usize,
}

impl Parent {
    fn new(member: NameHash) -> Self {
        Parent {
            member,
            holders_sent: 0,
        }
    }
}

/// The time at which a collection that has changed just now is sent again.
fn resend_at(cx: &Context) -> Instant {
    cx.now + cx.config.event_link / 2
}

/// A sample that names a run of `origin` instead of an event. Its hash is unused.
fn run_sample(origin: NameHash, generation: Generation) -> Sample {
    (Series::new(origin, generation).event(RUN_SEQUENCE), 0)
}

/// Whether `samples` name another run of this node. The acks that came with them then cover gaps
/// that were reported only to that run, so this run would take missed events for delivered.
fn names_another_run(cx: &Context, samples: &[Sample]) -> bool {
    let mut runs = samples
        .iter()
        .filter(|(event, _)| event.sequence == RUN_SEQUENCE);
    runs.any(|(run, _)| run.generation != cx.local.generation)
}

impl UserEvents {
    /// The expected depth of the broadcast tree, plus a margin of two hops for longer paths.
    pub(super) fn tree_depth(&self, cx: &Context) -> u32 {
        let mut reached = 1;
        let mut hops = 0;
        while reached < cx.table.size() {
            reached *= GROWTH_PER_HOP;
            hops += 1;
        }
        hops + 2
    }

    /// Handles the store's confirmation that `events` are durable.
    pub fn on_stored(&mut self, cx: &mut Context, events: &[EventRef]) {
        let mut advanced = Vec::new();
        for event in events
            .iter()
            .filter(|event| event.delivery == Delivery::AtLeastOnce)
        {
            self.sequencer.confirm(Series::of(event), event.sequence);
            if let Some(window) = &mut self.write_window {
                window.confirm(event);
            }
            advanced.push(Series::of(event));
        }

        advanced.sort_unstable();
        advanced.dedup();
        for series in advanced {
            self.add_own_ack(cx, series);
        }
        self.answer_ack_requests(cx);
    }

    /// Adds this node to a collection once it may acknowledge the collected events.
    fn add_own_ack(&mut self, cx: &Context, series: Series) {
        let Some(own) = cx.index_of(cx.local.hash) else {
            return;
        };
        let stored = self.sequencer.stored(series);
        if let Some(collection) = self.collections.get_mut(&series)
            && stored >= collection.upto
            && self.gaps.may_acknowledge(cx, series.origin)
            && !collection.holders.contains(own)
        {
            collection.holders.insert(own);
            collection.due.get_or_insert(resend_at(cx));
        }
    }

    /// Joins the collection for `event` with `sender` as a parent, at depth `hop`. Returns whether
    /// the collection is new.
    pub(crate) fn join_collection(
        &mut self,
        cx: &mut Context,
        event: &EventRef,
        sender: NameHash,
        hop: u8,
    ) -> bool {
        let series = Series::of(event);
        if event.delivery != Delivery::AtLeastOnce {
            return false;
        }

        // A collection of this or a later event is running. Another path of the same event only adds
        // a parent.
        if let Some(existing) = self.collections.get_mut(&series)
            && existing.upto >= event.sequence
        {
            let is_same_event = existing.upto == event.sequence;
            let is_parent = existing
                .parents
                .iter()
                .any(|parent| parent.member == sender);
            if is_same_event && !is_parent && existing.parents.len() < PARENTS_MAX {
                existing.parents.push(Parent::new(sender));
                existing.due.get_or_insert(resend_at(cx));
            }
            return false;
        }

        // A node waits one hop latency for each level below it, so that its children report first.
        let hops_below = self.tree_depth(cx).saturating_sub(hop.into());
        let mut holders = HolderSet::default();
        // The set starts empty. `add_own_ack` adds this node once it has stored the event.
        holders.begin(cx.table.fingerprint(), cx.table.alive(), None);
        let collection = Collection {
            upto: event.sequence,
            holders,
            parents: vec![Parent::new(sender)],
            due: Some(cx.now + cx.config.event_link * hops_below),
            expires: cx.now + cx.config.event_link * COLLECTION_LIFETIME_HOPS,
        };

        if self.collections.len() >= COLLECTIONS_MAX && !self.collections.contains_key(&series) {
            self.drop_oldest_collection(cx);
        }
        self.collections.insert(series, collection);
        self.add_own_ack(cx, series);
        true
    }

    fn drop_oldest_collection(&mut self, cx: &mut Context) {
        let oldest = self
            .collections
            .iter()
            .min_by_key(|(_, other)| other.expires);
        if let Some(oldest) = oldest.map(|(&series, _)| series) {
            self.collections.remove(&oldest);
            cx.count_dropped(Queue::EventCollections);
        }
    }

    pub(crate) fn next_collection_due(&self) -> Option<Instant> {
        // `collecting` is the collection for this node's own event, at whose deadline the retries begin.
        let own_deadline = self.pending_acks.collecting.map(|own| own.until);
        self.collections
            .values()
            .map(|collection| collection.due.unwrap_or(collection.expires))
            .chain(own_deadline)
            .min()
    }

    /// Sends the sets that are due and ends expired collections.
    pub(crate) fn send_due_ack_sets(&mut self, cx: &mut Context) {
        let collecting = self.pending_acks.collecting;
        if collecting.is_some_and(|own| own.until <= cx.now) {
            self.end_collection(cx);
        }
        self.collections
            .retain(|_, collection| collection.expires > cx.now);

        let due: Vec<Series> = self
            .collections
            .iter()
            .filter(|(_, collection)| collection.due.is_some_and(|due| due <= cx.now))
            .map(|(&series, _)| series)
            .collect();

        // Group the sets by parent. A parent gets a set only if it has grown since the last one.
        let table = cx.table.fingerprint();
        let mut sets: SortedMap<NameHash, Vec<AckSet>> = SortedMap::new();
        for series in due {
            self.rebase_collection(cx, series, table);
            let set = self.ack_set(cx, series);
            let Some(collection) = self.collections.get_mut(&series) else {
                continue;
            };

            collection.due = None;
            let Some(set) = set else { continue };
            let holder_count = collection.holders.held();
            for parent in &mut collection.parents {
                let has_grown = parent.holders_sent < holder_count;
                parent.holders_sent = holder_count;
                if has_grown {
                    sets.get_or_insert_with(parent.member, Default::default)
                        .push(set.clone());
                }
            }
        }

        // A node that is joining or leaving sends no acks.
        if matches!(cx.run_state, RunState::Ready) {
            for (parent, sets) in sets {
                self.send_ack_sets(cx, parent, sets);
            }
        }
    }

    /// Restarts a collection if the table that its bits refer to has changed.
    fn rebase_collection(&mut self, cx: &Context, series: Series, table: u64) {
        let alive = cx.table.alive();
        if let Some(collection) = self.collections.get_mut(&series)
            && !collection.holders.is_about(table)
        {
            collection.holders.begin(table, alive, None);
            for parent in &mut collection.parents {
                parent.holders_sent = 0;
            }
            self.add_own_ack(cx, series);
        }
    }

    /// Encodes a collection, unless it is empty.
    fn ack_set(&self, cx: &Context, series: Series) -> Option<AckSet> {
        let collection = self.collections.get(&series)?;
        let holders = &collection.holders;
        if holders.held() == 0 {
            return None;
        }

        // Indexes are shorter than names, but only a parent with the same table can read them. Names
        // are therefore used while tables are changing, unless there are too many for one set.
        let is_table_quiet = cx.now.since(cx.table.changed_at()) >= cx.config.quiet;
        let names_fit = holders.held() <= List::<(NameHash, GenerationLow), 96>::MAX;
        let who = if is_table_quiet || !names_fit {
            AckHolders::Places {
                table: Fingerprint(cx.table.fingerprint()),
                holders: holders.encode(cx.now, datagram_room(cx) / 2),
            }
        } else {
            let members = holders.indices().filter_map(|index| cx.member_at(index));
            let names = members.map(|(member, generation)| (member, GenerationLow::of(generation)));
            AckHolders::Names(names.collect::<Vec<_>>().into())
        };

        let head = series.head(collection.upto);
        Some(AckSet { head, who })
    }

    /// Sends this node's `own` acknowledgements and the aggregated `sets` to `member`.
    ///
    /// If `member` is their origin, up to two samples go along. One identifies the last event that
    /// is acknowledged, so that a reverted origin does not take the ack for that of a new event. The
    /// other names the run of the origin that has confirmed this node's gaps.
    pub(super) fn send_acks(
        &mut self,
        cx: &mut Context,
        member: NameHash,
        own: Vec<EventHead>,
        sets: Vec<AckSet>,
    ) {
        let Some(to) = cx.address_of(member) else {
            return;
        };

        let mut heads = own.iter().chain(sets.iter().map(|set| &set.head));
        let last_event = heads
            .rfind(|head| head.origin == member)
            .and_then(|head| self.sample(Series::of_head(head).event(head.upto)));
        // The run that confirmed this node's gaps says nothing about other members' gaps, so it
        // goes only with this node's own acks, not with the sets that it passes on.
        let run = match self.gaps.confirmed_by(member) {
            Some(generation) if !own.is_empty() => Some(run_sample(member, generation)),
            _ => None,
        };
        let samples: Vec<_> = last_event.into_iter().chain(run).collect();

        let acks = EventAcks {
            sender: cx.sender(),
            own: own.into(),
            sets: sets.into(),
        };
        let message = if samples.is_empty() {
            Message::EventAcks(acks)
        } else {
            Message::SampledAcks((samples.into(), acks))
        };
        self.send_datagram(cx, to, &message);
    }

    /// Sends `sets` in as few datagrams as they fit.
    fn send_ack_sets(&mut self, cx: &mut Context, to: NameHash, sets: Vec<AckSet>) {
        let mut part = Vec::new();
        let mut used = SAMPLE_BYTES;
        for set in sets {
            let bytes = wire::ack_set_bytes(&set);
            if used + bytes > datagram_room(cx) || part.len() >= List::<AckSet, 16>::MAX {
                self.send_acks(cx, to, Vec::new(), std::mem::take(&mut part));
                used = SAMPLE_BYTES;
            }
            used += bytes;
            part.push(set);
        }
        if !part.is_empty() {
            self.send_acks(cx, to, Vec::new(), part);
        }
    }

    /// Handles direct acknowledgements and aggregated sets, unless `samples` show that they refer to
    /// other events or to another run.
    pub fn on_event_acks(&mut self, cx: &mut Context, acks: &EventAcks, samples: &[Sample]) {
        if !accept_sender(cx, &acks.sender) || self.check_reuse(cx, samples) {
            return;
        }
        if names_another_run(cx, samples) {
            situation::note("ack-of-a-gap-outlives-a-restart");
            return;
        }

        cx.stats.events.add(EventCount::Acks, 1);
        let by = Peer::new(acks.sender.member, acks.sender.generation);
        for head in acks.own.iter() {
            if head.origin == cx.local.hash && head.delivery == Delivery::AtLeastOnce {
                // A node restored from a backup knows fewer of its earlier events than its peers do,
                // so an ack beyond them is capped instead of rejected.
                let upto = if head.generation < cx.local.generation {
                    head.upto.min(self.pending_acks.head(head.generation))
                } else {
                    head.upto
                };
                self.note_acknowledged(cx, head.generation, upto, by);
            } else {
                cx.reject(Rejection::Event);
            }
        }
        for set in acks.sets.iter() {
            self.on_ack_set(cx, set);
        }

        self.end_if_collected(cx);
        // Publishers may be waiting for these acks, if too many events are unacknowledged.
        self.settle_if_needed(cx);
    }

    /// Records that a peer has the local events of `generation` up to `upto`.
    fn note_acknowledged(&mut self, cx: &mut Context, generation: Generation, upto: u64, by: Peer) {
        // An ack for more than this node has sent shows that it was reverted.
        self.check_own_head(cx, &Series::new(cx.local.hash, generation).event(upto));

        let before = self.pending_acks.acked(generation, by);
        match self.pending_acks.record_ack(generation, upto, by) {
            AckOutcome::NeverSent => cx.reject(Rejection::Event),
            AckOutcome::Stale => {}
            AckOutcome::New => {
                // `collected` counts the holders of the event being collected, each once.
                let reaches_collected_event = self.pending_acks.collecting.is_some_and(|own| {
                    own.generation == generation && before < own.upto && upto >= own.upto
                });
                self.collected += usize::from(reaches_collected_event);
            }
        }
    }

    /// Counts a set if this node is its origin, and otherwise merges it into the local collection.
    fn on_ack_set(&mut self, cx: &mut Context, set: &AckSet) {
        let series = Series::of_head(&set.head);
        let is_own = series.origin == cx.local.hash;
        // This node has restarted since it sent these events. A member in the set may have skipped
        // some of them and reported the gap only to the earlier run. This run would take that
        // member's ack for a delivery, so it ignores the set and leaves the members to retries.
        if is_own && series.generation < cx.local.generation {
            return;
        }

        let Ok(received) = self.decode_holders(cx, &set.who) else {
            return cx.reject(Rejection::Event);
        };
        // The set names members by their positions in the sender's table. That table differs from
        // this node's, so the positions would stand for the wrong members.
        let Some(received) = received else { return };

        if is_own {
            let members: Vec<_> = received
                .indices()
                .filter_map(|index| cx.member_at(index))
                .collect();
            for (member, generation) in members {
                let by = Peer::new(member, generation);
                self.note_acknowledged(cx, series.generation, set.head.upto, by);
            }
            return;
        }

        // Acks are cumulative, so the holders of a later event also hold the collected one.
        self.rebase_collection(cx, series, cx.table.fingerprint());
        if let Some(collection) = self.collections.get_mut(&series)
            && set.head.upto >= collection.upto
        {
            let before = collection.holders.held();
            received
                .indices()
                .for_each(|index| collection.holders.insert(index));
            if collection.holders.held() > before {
                collection.due.get_or_insert(resend_at(cx));
            }
        }
    }

    /// Decodes a set against the local table. Returns `None` if it refers to a different table.
    fn decode_holders(
        &self,
        cx: &Context,
        who: &AckHolders,
    ) -> Result<Option<HolderSet>, Implausible> {
        let mut holders = HolderSet::default();
        let own = cx.table.fingerprint();
        holders.begin(own, cx.table.alive(), None);
        match who {
            AckHolders::Places { table, .. } if table.0 != own => return Ok(None),
            AckHolders::Places {
                holders: encoded, ..
            } => holders.merge(encoded)?,
            AckHolders::Names(names) => {
                for &(member, low) in names.iter() {
                    // An ack counts only for the run of the member that gave it.
                    let is_current = cx
                        .target(member)
                        .is_some_and(|target| GenerationLow::of(target.generation) == low);
                    if is_current && let Some(index) = cx.index_of(member) {
                        holders.insert(index);
                    }
                }
            }
        }
        Ok(Some(holders))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::context::testing::{context, member};
    use crate::protocol::events::tests::series;

    #[test]
    fn a_collection_takes_only_acks_that_cover_its_event_and_refer_to_its_table() {
        let cx = &mut context(0, 4);
        let table = cx.table.fingerprint();
        let mut holders = HolderSet::default();
        holders.begin(table, 4, cx.index_of(member(2)));

        struct Case {
            upto: u64,
            table: u64,
            merged: usize,
        }
        let cases = [
            Case {
                upto: 5,
                table,
                merged: 1,
            },
            Case {
                upto: 6,
                table,
                merged: 1,
            },
            Case {
                upto: 4,
                table,
                merged: 0,
            },
            Case {
                upto: 5,
                table: !table,
                merged: 0,
            },
        ];
        for Case {
            upto,
            table,
            merged,
        } in cases
        {
            let mut state = UserEvents::new(&cx.config);
            state.join_collection(cx, &series(1).event(5), member(1), 1);
            let who = AckHolders::Places {
                table: Fingerprint(table),
                holders: holders.encode(cx.now, 100),
            };
            let head = series(1).head(upto);
            state.on_ack_set(cx, &AckSet { head, who });
            let collection = state.collections.get(&series(1)).unwrap();
            assert_eq!(collection.holders.held(), merged, "up to {upto} in {table}");
        }
    }

    /// A node in generation 9 whose events of generations 8 and 9 await acks.
    fn restarted_origin() -> (UserEvents, Context) {
        let mut cx = context(1, 3);
        cx.local.generation = Generation(9);
        let mut state = UserEvents::new(&cx.config);
        state.pending_acks.restore(Generation(8), 1);
        state.pending_acks.sent(Generation(9), 1);
        (state, cx)
    }

    #[test]
    fn an_ack_that_covers_gaps_counts_only_in_the_run_that_confirmed_them() {
        for (confirmed_by, acked) in [(None, 1), (Some(9), 1), (Some(8), 0)] {
            let (mut state, mut cx) = restarted_origin();
            let acks = EventAcks {
                sender: context(2, 3).sender(),
                own: vec![series(8).head(1)].into(),
                sets: Vec::new().into(),
            };
            let run = confirmed_by.map(|run| run_sample(member(1), Generation(run)));

            state.on_event_acks(&mut cx, &acks, run.as_slice());
            assert_eq!(state.pending_acks.last_ack(Generation(8), member(2)), acked);
        }
    }

    #[test]
    fn an_origin_takes_only_the_sets_of_its_current_generation() {
        for (generation, acked) in [(9, 1), (8, 0)] {
            let (mut state, mut cx) = restarted_origin();
            let peer = cx.target(member(2)).unwrap();
            let names = vec![(peer.member, GenerationLow::of(peer.generation))];
            let set = AckSet {
                head: series(generation).head(1),
                who: AckHolders::Names(names.into()),
            };

            state.on_ack_set(&mut cx, &set);
            assert_eq!(
                state.pending_acks.acked_by_any(Generation(generation)),
                acked
            );
        }
    }
}
