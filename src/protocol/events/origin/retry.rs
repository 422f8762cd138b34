//! Direct retries from an origin to the members that have not acknowledged its events.
//!
//! When a collection ends, the origin sends each remaining alive member an acknowledgement request,
//! with the events if they are few. It repeats this until the member acknowledges, dies or leaves,
//! and resumes when a dead member returns.
//!
//! A *series* is the events that one member, their *origin*, sent in one generation. A *collection*
//! gathers the acknowledgements of one event along the paths of its broadcast; see [`acks`](super::acks).
//! The origin *owes* a member the events that the member has not acknowledged.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::pending_acks::{Collecting, Peer, Unacked};
use crate::member::{Delivery, EventRef, Generation, NameHash, NodeName, Status};
use crate::protocol::context::{Context, RunState};
use crate::protocol::events::broadcast::AGES_FIXED_BYTES;
use crate::protocol::events::broadcast::queue::{Broadcast, SINGLE_ROUND};
use crate::protocol::events::series::Series;
use crate::protocol::events::{DeliveryState, HOP_FIRST, HOP_LAST, UserEvents, datagram_room};
use crate::protocol::stats::{EventCount, Queue, Rejection};
use crate::time::Instant;
use crate::util::sorted::SortedMap;
use crate::wire;
use crate::wire::{EventContent, EventHead, EventSpan, Events, GossipedEvent, List};

/// Retries per batch and the pause between batches: 2,000 per second.
const RETRY_BATCH: usize = 10;
const RETRY_BATCH_PAUSE: Duration = Duration::from_millis(5);
/// Maximum unanswered acknowledgement requests.
pub const ACK_REQUESTS_MAX: usize = 1024;
/// Maximum events per series attached to a retry.
const ATTACHED_MAX: u64 = 32;

/// An origin's request to acknowledge a series.
#[derive(Clone, Copy, Debug)]
pub struct AckRequest {
    upto: u64,
    /// Whether this node has already acknowledged a part of the requested events.
    answered: bool,
    /// Whether the series is too old for this node to track. This node will never take its events, so it acknowledges
    /// the request in full, which ends the retries.
    obsolete: bool,
}

/// The change counters of the member table and of `PendingAcks`. While both stay the same, no further member can need
/// retries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Revisions {
    table: u64,
    acks: u64,
}

/// The events that a member probably lacks, if they are few.
fn attached_span(cx: &Context, owed: &Unacked) -> Option<EventSpan> {
    let first = owed.acked.max(owed.probably_has) + 1;
    let count = (owed.upto + 1).saturating_sub(first);
    let span = Series::new(cx.local.hash, owed.generation).span(first, owed.upto);
    (1..=ATTACHED_MAX).contains(&count).then_some(span)
}

impl UserEvents {
    /// Starts a collection for the last local event in `batch`, unless one is running. Returns
    /// whether it started one.
    pub(crate) fn start_collection(&mut self, cx: &Context, batch: &mut [Broadcast]) -> bool {
        let newest = self.pending_acks.newest();
        if self.pending_acks.collecting.is_some() || !self.pending_acks.needs_collection() {
            return false;
        }

        let is_of_newest_series = |broadcast: &&mut Broadcast| {
            let event = broadcast.item.what.event_ref();
            let is_newest = newest.is_some_and(|(generation, _)| generation == event.generation);
            broadcast.own && event.delivery == Delivery::AtLeastOnce && is_newest
        };
        let Some(last) = batch.iter_mut().rfind(is_of_newest_series) else {
            return false;
        };

        let event = last.item.what.event_ref();
        last.item.collects = true;
        let tree_latency = cx.config.event_link * self.tree_depth(cx);
        self.collected = 0;
        self.pending_acks.collecting = Some(Collecting {
            generation: event.generation,
            upto: event.sequence,
            until: cx.now + tree_latency + cx.config.event_patience,
        });
        true
    }

    /// Ends the collection, enables retries for it, and queues the next one if events were sent
    /// since.
    pub(crate) fn end_collection(&mut self, cx: &Context) {
        self.pending_acks.end_collection();
        // This makes `review_owed` schedule the retries.
        self.acks_revision += 1;
        if !self.pending_acks.needs_collection() || self.broadcasts.has_local_at_least_once() {
            return;
        }

        // Events were broadcast during the collection, and no queued one will start the next. An announcement, which
        // names the last event without carrying it, is queued instead. `start_collection` sets its `collects` flag.
        if let Some((generation, sequence)) = self.pending_acks.newest() {
            let event = Series::new(cx.local.hash, generation).event(sequence);
            let item = GossipedEvent {
                hop: HOP_FIRST,
                collects: false,
                what: EventContent::Announced(event),
            };
            let due = cx.now + cx.config.event_link;
            self.broadcasts
                .push(Broadcast::new(item, None, SINGLE_ROUND, due));
        }
    }

    /// Ends the collection early if every active member has acknowledged its event.
    pub(super) fn end_if_collected(&mut self, cx: &Context) {
        let Some(collecting) = self.pending_acks.collecting else {
            return;
        };
        // `collected` counts the acks of this event. It is only a cheap precondition, because the members may have
        // changed since the count began.
        if self.collected >= cx.table.active().len()
            && self.acked_by(cx, collecting.generation, |_| true) >= collecting.upto
        {
            self.end_collection(cx);
        }
    }

    /// The sequence number in `generation` that all active members have acknowledged, among those that
    /// `counts` accepts.
    fn acked_by(
        &self,
        cx: &Context,
        generation: Generation,
        counts: impl Fn(NameHash) -> bool,
    ) -> u64 {
        let peers = cx
            .table
            .active()
            .iter()
            .filter(|&&member| counts(member))
            .filter_map(|&member| cx.target(member))
            .map(|target| Peer::new(target.member, target.generation));
        self.pending_acks.acked_by_all(generation, peers)
    }

    /// *Settles* the events that every responsive member has acknowledged: the cache may evict them
    /// early, and they no longer make publishers wait.
    pub(crate) fn settle_events(&mut self, cx: &Context) {
        let pending_acks = &self.pending_acks;
        let is_responsive = |member| !pending_acks.is_unresponsive(member);
        let upto = |generation| (generation, self.acked_by(cx, generation, is_responsive));
        let settled: Vec<_> = pending_acks.generations().map(upto).collect();
        for (generation, upto) in settled {
            self.cache
                .settle(Series::new(cx.local.hash, generation), upto);
        }
    }

    /// Settles immediately if so many events are unacknowledged that publishers would soon have to wait.
    pub(crate) fn settle_if_needed(&mut self, cx: &Context) {
        if self.cache.is_half_full() {
            self.settle_events(cx);
        }
    }

    /// Schedules retries after a change to the table or to the local events.
    pub fn review_owed(&mut self, cx: &Context) {
        let revisions = Revisions {
            table: cx.table.revision(),
            acks: self.acks_revision,
        };
        if cx.run_state != RunState::Ready || self.searched_revisions == Some(revisions) {
            return;
        }
        self.searched_revisions = Some(revisions);
        if self.pending_acks.newest().is_none() {
            return;
        }

        for &member in cx.table.active() {
            let Some(target) = cx.target(member) else {
                continue;
            };
            let peer = Peer::new(member, target.generation);
            if self.pending_acks.owed(peer).next().is_some() {
                self.pending_acks.schedule_retry(member, cx.now);
            }
        }
    }

    pub(crate) fn next_retry_due(&self, cx: &Context) -> Option<Instant> {
        let due = self.pending_acks.next_due()?;
        let allowed = self.retry_at.max(self.budget_ready_at(cx));
        Some(due.max(allowed))
    }

    /// Sends the retries that are due.
    pub(crate) fn send_retries(&mut self, cx: &mut Context) {
        if cx.now < self.retry_at || !self.may_send(cx) {
            return;
        }

        let pause = cx.config.event_patience;
        let due = self.pending_acks.take_due(cx.now, RETRY_BATCH, pause);
        if !due.is_empty() {
            self.retry_at = cx.now + RETRY_BATCH_PAUSE;
        }

        for member in due {
            let owed: Vec<Unacked> = match cx.target(member) {
                Some(target) if cx.table.is_active(member) => {
                    let peer = Peer::new(member, target.generation);
                    self.pending_acks.owed(peer).collect()
                }
                _ => Vec::new(),
            };
            match cx.address_of(member) {
                Some(to) if !owed.is_empty() && cx.run_state == RunState::Ready => {
                    cx.stats.events.add(EventCount::Asked, 1);
                    self.send_retry(cx, member, to, &owed);
                }
                // `review_owed` schedules the retries again if the member returns.
                _ => self.pending_acks.cancel_retries(member),
            }
        }
    }

    /// Sends a retry. The receiver fetches any events that do not fit.
    fn send_retry(&mut self, cx: &mut Context, member: NameHash, to: SocketAddr, owed: &[Unacked]) {
        // The requests for acknowledgements come first, newest series first. Events fill the remaining room, together
        // with their ages, by which a new member skips those from before its first start.
        let mut room = datagram_room(cx).saturating_sub(AGES_FIXED_BYTES);
        let mut asked = Vec::new();
        for unacked in owed.iter().rev().take(List::<EventHead, 4>::MAX) {
            let head = Series::new(cx.local.hash, unacked.generation).head(unacked.upto);
            room = room.saturating_sub(wire::event_head_bytes(&head));
            asked.push(head);
        }

        let mut attached = Vec::new();
        let mut spans = Vec::new();
        for span in owed.iter().filter_map(|unacked| attached_span(cx, unacked)) {
            let events = self.attached_events(&span);
            let ages_bytes = wire::event_ages_bytes(&self.ages_for(cx, member, &[span]));
            let bytes = ages_bytes + events.iter().map(wire::gossiped_event_bytes).sum::<usize>();
            if bytes <= room {
                room -= bytes;
                attached.extend(events);
                spans.push(span);
            }
        }

        let events = Events {
            sender: cx.sender(),
            asked: asked.into(),
            items: attached.into(),
        };
        self.send_own_events(cx, member, to, events, &spans);
    }

    /// The cached events of `span`, marked as not to be forwarded. The first event of a series is preceded by its
    /// *link*, which names the last event of the previous series.
    fn attached_events(&self, span: &EventSpan) -> Vec<GossipedEvent> {
        let mut items = Vec::new();
        for event in self.cache.span(span) {
            items.extend(self.link_before(event));
            items.push(GossipedEvent {
                hop: HOP_LAST,
                collects: false,
                what: EventContent::Whole(Arc::clone(event)),
            });
        }
        items
    }

    /// Records an origin's acknowledgement requests and schedules fetches for missing events.
    pub(crate) fn on_ack_requests(&mut self, cx: &mut Context, events: &Events) {
        let sender = &events.sender;
        for head in events.asked.iter() {
            // Only an origin may ask, and only for its own at-least-once events.
            let is_senders = head.origin == sender.member && head.generation <= sender.generation;
            if !is_senders || head.delivery != Delivery::AtLeastOnce || head.origin == cx.local.hash
            {
                cx.reject(Rejection::Event);
                continue;
            }

            if self.ack_requests.len() >= ACK_REQUESTS_MAX {
                self.ack_requests.pop_first();
                cx.count_dropped(Queue::EventQuestions);
            }

            let series = Series::of_head(head);
            // The fetch is delayed and dropped if the events arrive first, as they do when the retry carries them.
            let delay = cx.config.event_link;
            self.want(cx, &series.event(head.upto), sender.member, delay);
            let request = AckRequest {
                upto: head.upto,
                answered: false,
                obsolete: self.is_obsolete(cx, series),
            };
            self.ack_requests.insert(series, request);
        }
    }

    /// Answers each request once the delivered events are durable. A request for more than has
    /// arrived is answered again when it is fulfilled.
    pub(crate) fn answer_ack_requests(&mut self, cx: &mut Context) {
        if cx.run_state != RunState::Ready {
            return;
        }

        let mut answers: SortedMap<NameHash, Vec<EventHead>> = SortedMap::new();
        self.ack_requests.retain(|&series, request| {
            let upto = if request.obsolete {
                request.upto
            } else {
                self.sequencer.stored(series)
            };
            let is_partial = upto < request.upto;
            // A partial answer is sent only once, after the store has caught up with the deliveries.
            let must_wait = is_partial && (request.answered || upto < self.sequencer.head(series));
            // An ack also covers the events that this node has given up as lost, so the origin must have confirmed
            // the report of those first. Returning `true` keeps the request for later.
            if must_wait || !self.gaps.may_acknowledge(cx, series.origin) {
                return true;
            }

            request.answered = true;
            answers
                .get_or_insert_with(series.origin, Vec::new)
                .push(series.head(upto));
            is_partial
        });

        for (origin, mut heads) in answers {
            heads.truncate(List::<EventHead, 8>::MAX);
            self.send_acks(cx, origin, heads, Vec::new());
        }
    }

    /// The delivery progress of an event that this node sent, in this or an earlier generation.
    pub fn delivery(&self, cx: &Context, event: &EventRef) -> Option<DeliveryState> {
        // The event may have got a new number after this host was reverted to a snapshot.
        let event = &self.reverts.resolve(event);
        let is_own = event.origin == cx.local.hash && event.delivery == Delivery::AtLeastOnce;
        if !is_own || !self.sequencer.has(event) {
            return None;
        }

        let missing = self.gaps.members_missing(event);
        let mut delivered = vec![cx.local.name.clone()];
        let mut owed: Vec<NodeName> = Vec::new();
        for (member, entry) in cx.table.iter() {
            let claim = entry.record.claim;
            if member == cx.local.hash || !entry.listed || claim.status == Status::Left {
                continue;
            }
            // A member that has reported the event as lost belongs in neither list.
            if missing.contains(&member) {
                continue;
            }

            let by = Peer::new(member, claim.generation);
            let name = entry.record.name.clone();
            let is_acknowledged = self
                .pending_acks
                .covers(event.generation, event.sequence, by)?;
            // A dead member is listed while it is owed the event, but not as having it.
            if !is_acknowledged {
                owed.push(name);
            } else if claim.status.is_active() {
                delivered.push(name);
            }
        }

        delivered.sort_unstable();
        owed.sort_unstable();
        Some(DeliveryState { delivered, owed })
    }
}
