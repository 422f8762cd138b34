//! Finds missing events by comparing heads with peers, which works even when the origin is gone.
//!
//! A *series* is the events that one member, their *origin*, sent in one generation. A node's *head*
//! in a series is the last sequence number that it has delivered or skipped. A node is *quiet*
//! if its heads have not moved for a while and it has nothing to fetch. An origin is *listed* until its
//! tombstone expires, and [*departed*](super::departed) after that.
//!
//! Pings and acks carry a checksum of the at-least-once heads. If two checksums differ although both
//! nodes are quiet, the nodes exchange their heads and each fetches what it lacks. A join reply
//! carries the heads as well.
//!
//! `self.repair` decides when a difference starts an exchange. It runs one at a time, backs off while they find
//! nothing, and also starts one if the checksums keep differing although the nodes are never quiet.

use std::collections::BTreeMap;
use std::time::Duration;

use super::departed::is_listed;
use super::fetch_queue::FetchKey;
use crate::member::{Delivery, EventRef, NameHash, keyed_hash};
use crate::protocol::common::Comparison;
use crate::protocol::context::{Context, Exchange, RequestSource, RunState};
use crate::protocol::events::receive::{accept_sender, may_exist};
use crate::protocol::events::revert::is_of_later_run;
use crate::protocol::events::series::sequencer::Horizon;
use crate::protocol::events::series::{SEQUENCE_MAX, Series};
use crate::protocol::events::{EVENTS_FIXED_BYTES, UserEvents, datagram_room};
use crate::protocol::interface::effects::ExchangeId;
use crate::protocol::stats::{EventCount, Rejection};
use crate::time::Instant;
use crate::wire;
use crate::wire::{EVENT_HEADS_MAX, EventHead, EventHeads, Extension, Gossip, Message};

/// Timeout for the reply to a comparison.
const COMPARE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long after a table change the checksum is sent even with an empty cache, so that a returning
/// member learns of events that have expired everywhere.
const AFTER_CHANGE: Duration = Duration::from_secs(60);
/// The result of an exchange of heads that found nothing to fetch.
const NOTHING_WANTED: usize = 0;
/// Maximum heads accepted from one join reply: five full frames.
const JOIN_HEADS_MAX: usize = 5 * EVENT_HEADS_MAX;
/// Separates the hashes of heads from other uses of `keyed_hash`.
const CHECKSUM_DOMAIN: u64 = 6;

/// The checksums of a node's heads.
#[derive(Clone, Copy, Debug)]
struct Checksums {
    /// Covers the origins that the table lists, so it is comparable only between equal tables.
    listed: u64,
    /// Covers the other origins with retained events, if there are any.
    departed: Option<u64>,
}

/// Checksums that stay valid until the table or a head changes.
#[derive(Clone, Copy, Debug)]
pub struct CachedChecksums {
    table_fingerprint: u64,
    sequencer_revision: u64,
    checksums: Checksums,
}

/// An exchange of heads that awaits the peer's reply.
#[derive(Clone, Copy, Debug)]
pub struct HeadExchange {
    peer: NameHash,
    pub deadline: Instant,
}

/// The heads received so far in a join reply.
#[derive(Clone, Debug)]
pub struct JoinHeads {
    exchange: ExchangeId,
    heads: Vec<EventHead>,
}

impl UserEvents {
    /// The checksums to piggyback on a ping or an ack: that of the listed origins, and that of the departed ones. Each
    /// is included only if it is needed and fits into `room`, from which its bytes are subtracted.
    pub fn load_events(&mut self, cx: &Context, room: &mut usize) -> [Option<Extension>; 2] {
        let must_answer = std::mem::take(&mut self.owes_checksum);
        if self.sequencer.is_empty() && !must_answer {
            return [None, None];
        }

        let table_has_changed = cx.now.since(cx.table.changed_at()) < AFTER_CHANGE;
        let Checksums { listed, departed } = self.checksums(cx);
        // A node with no events to offer saves the bytes, unless a peer has asked or a member may just have
        // returned.
        if self.cache.is_empty() && !must_answer && !table_has_changed && departed.is_none() {
            return [None, None];
        }

        let extensions = [
            Some(Extension::events(listed, self.is_quiet(cx))),
            departed.map(Extension::departed_events),
        ];
        extensions.map(|extension| {
            *room = room.checked_sub(extension.as_ref()?.encoded_bytes())?;
            extension
        })
    }

    fn checksums(&mut self, cx: &Context) -> Checksums {
        let table_fingerprint = cx.table.fingerprint();
        let sequencer_revision = self.sequencer.revision();
        if let Some(cached) = self.cached_checksums
            && cached.table_fingerprint == table_fingerprint
            && cached.sequencer_revision == sequencer_revision
        {
            return cached.checksums;
        }

        let sum = |selects: &dyn Fn(NameHash) -> bool| {
            let heads = self.heads_of(selects);
            heads.iter().map(head_hash).reduce(u64::wrapping_add)
        };
        let checksums = Checksums {
            listed: sum(&|origin| is_listed(cx, origin)).unwrap_or(0),
            departed: sum(&|origin| !is_listed(cx, origin) && self.origins.contains(origin)),
        };

        self.cached_checksums = Some(CachedChecksums {
            table_fingerprint,
            sequencer_revision,
            checksums,
        });
        checksums
    }

    /// Whether the heads have been stable for so long that a differing checksum means a missed event.
    fn is_quiet(&self, cx: &Context) -> bool {
        // A node with pending fetches already knows why its heads differ.
        self.fetches.is_empty() && cx.now.since(self.sequencer.changed_at()) >= cx.config.quiet
    }

    /// Notes whether a ping carries a checksum, in which case the ack carries one too.
    pub fn note_event_sum(&mut self, gossip: &Gossip) {
        let mut extensions = gossip.extensions.iter();
        self.owes_checksum = extensions.any(|extension| extension.as_events().is_some());
    }

    /// Compares the checksum in an ack, and starts an exchange of heads if needed.
    pub fn compare_events(&mut self, cx: &mut Context, member: NameHash, gossip: &Gossip) {
        let received = gossip.extensions.iter().find_map(Extension::as_events);
        let Some((sum, peer_is_quiet)) = received else {
            return;
        };
        // The checksum covers the listed origins, so it says nothing if the tables differ.
        if gossip.fingerprint.0 != cx.table.fingerprint() {
            return;
        }

        let own = self.checksums(cx);
        let mut extensions = gossip.extensions.iter();
        // The checksum of departed origins counts only if it differs and was not compared before.
        let departed = extensions
            .find_map(Extension::as_departed_events)
            .filter(|&sum| Some(sum) != own.departed && !self.origins.has_compared(sum));
        let comparison = if sum == own.listed && departed.is_none() {
            Comparison::Equal
        } else if peer_is_quiet && self.is_quiet(cx) {
            Comparison::Missed
        } else {
            Comparison::Unsettled
        };

        if self.repair.compared(cx.now, comparison) {
            self.origins.pending_checksum = departed;
            let heads = self.offered_heads(cx);
            self.send_heads(cx, member, heads);
        }
    }

    /// Exchanges heads with `member`, whose fetches over TCP fail, to learn whether it has the missing
    /// events at all. Returns `false` if the heads do not fit into a datagram.
    pub(super) fn ask_heads_over_udp(&mut self, cx: &mut Context, member: NameHash) -> bool {
        let heads = self.offered_heads(cx);
        let fits = fit_datagram(cx, &heads);
        if fits && self.repair.begin() {
            self.origins.pending_checksum = None;
            self.send_heads(cx, member, heads);
        }
        fits
    }

    /// Starts an exchange of heads with `member`.
    fn send_heads(&mut self, cx: &mut Context, member: NameHash, heads: Vec<EventHead>) {
        let Some(to) = cx.address_of(member) else {
            return self.repair.ended(cx.now, NOTHING_WANTED);
        };

        cx.stats.events.add(EventCount::Compared, 1);
        let fits = fit_datagram(cx, &heads);
        let message = Message::EventHeads(EventHeads {
            sender: cx.sender(),
            heads: heads.into(),
            asks: true,
        });
        self.head_exchange = Some(HeadExchange {
            peer: member,
            deadline: cx.now + COMPARE_TIMEOUT,
        });

        // A reply over UDP may omit heads that do not fit. A later comparison finds those of listed
        // origins. A checksum of departed origins is compared only once, though, so this node would
        // never learn of the omitted events. It uses TCP for those.
        if fits && self.origins.pending_checksum.is_none() && !cx.needs_tcp(member) {
            return self.send_datagram(cx, to, &message);
        }

        let exchange = cx.new_exchange_id();
        let purpose = Exchange::EventHeads { member };
        cx.open_exchange(exchange, purpose, to, &[message], COMPARE_TIMEOUT);
    }

    /// The heads to compare.
    fn offered_heads(&self, cx: &Context) -> Vec<EventHead> {
        self.heads_of(&|origin| self.is_offered(cx, origin))
    }

    /// The heads of the origins that `selects` accepts. If they do not fit into one message, only each origin's
    /// newest few series are included.
    fn heads_of(&self, selects: &dyn Fn(NameHash) -> bool) -> Vec<EventHead> {
        let within = |horizon| -> Vec<EventHead> {
            self.sequencer
                .heads(horizon, selects)
                .take(EVENT_HEADS_MAX)
                .collect()
        };
        let heads = within(Horizon::Full);
        if heads.len() < EVENT_HEADS_MAX {
            heads
        } else {
            within(Horizon::Narrow)
        }
    }

    /// Ends an exchange that has timed out.
    pub(crate) fn expire_head_exchange(&mut self, cx: &Context) {
        if self
            .head_exchange
            .is_some_and(|exchange| exchange.deadline <= cx.now)
        {
            self.head_exchange = None;
            self.repair.ended(cx.now, NOTHING_WANTED);
        }
    }

    /// Handles a peer's heads: fetches where the peer is ahead and, if the message is a request (`asks`), replies
    /// where this node is.
    pub fn on_event_heads(&mut self, cx: &mut Context, source: RequestSource, heads: &EventHeads) {
        if !accept_sender(cx, &heads.sender) {
            if let RequestSource::Stream(stream) = source {
                cx.answer(stream, &[]);
            }
            return;
        }

        let member = heads.sender.member;
        if !heads.asks {
            return self.on_heads_answer(cx, member, heads);
        }
        self.want_heads(cx, member, &heads.heads);

        let peer_heads: BTreeMap<_, u64> = heads
            .heads
            .iter()
            .map(|head| ((head.origin, head.generation), head.upto))
            .collect();
        let is_ahead = |head: &EventHead| {
            let known = peer_heads.get(&(head.origin, head.generation));
            known.is_none_or(|&upto| upto < head.upto)
        };
        let mut own_heads = self.offered_heads(cx);
        own_heads.retain(is_ahead);

        match source {
            RequestSource::Stream(stream) => {
                let answer = self.heads_answer(cx, own_heads);
                cx.answer(stream, &[answer]);
            }
            RequestSource::Datagram { from, bytes } => {
                // Heads beyond the reply budget are found by the next comparison.
                let mut room = cx.reply_budget(&heads.sender, from, bytes);
                room = room.saturating_sub(EVENTS_FIXED_BYTES);
                own_heads.retain(|head| {
                    let bytes = wire::event_head_bytes(head);
                    let fits = bytes <= room;
                    room = room.saturating_sub(bytes);
                    fits
                });
                let answer = self.heads_answer(cx, own_heads);
                self.send_datagram(cx, from, &answer);
            }
        }

        self.start_fetches(cx);
    }

    fn heads_answer(&self, cx: &Context, heads: Vec<EventHead>) -> Message {
        Message::EventHeads(EventHeads {
            sender: cx.sender(),
            heads: heads.into(),
            asks: false,
        })
    }

    fn on_heads_answer(&mut self, cx: &mut Context, member: NameHash, heads: &EventHeads) {
        if self
            .head_exchange
            .is_none_or(|exchange| exchange.peer != member)
        {
            return cx.reject(Rejection::Unsolicited);
        }
        self.head_exchange = None;
        let wanted = self.want_heads(cx, member, &heads.heads);
        // While the peer has events to fetch, its checksum of departed origins stays open to another comparison.
        if wanted == 0 {
            self.origins.finish_comparison();
        }
        self.repair.ended(cx.now, wanted);
        self.start_fetches(cx);
    }

    /// Handles heads received as a reply over TCP.
    pub fn on_heads_reply(&mut self, cx: &mut Context, exchange: ExchangeId, heads: &EventHeads) {
        cx.close_exchange(exchange);
        if accept_sender(cx, &heads.sender) {
            self.on_heads_answer(cx, heads.sender.member, heads);
        }
    }

    /// Schedules fetches from `member`. Returns the number of series in which it is ahead.
    fn want_heads(&mut self, cx: &mut Context, member: NameHash, heads: &[EventHead]) -> usize {
        let mut wanted = 0;
        for head in heads
            .iter()
            .filter(|head| head.delivery == Delivery::AtLeastOnce)
        {
            let event = Series::of_head(head).event(head.upto);
            // A peer that is ahead in this node's own events shows that this host was reverted to a snapshot.
            self.check_own_head(cx, &event);
            if self.want(cx, &event, member, Duration::ZERO) {
                self.fetches.note_claim(&FetchKey::of(&event), member);
                wanted += 1;
            }
        }
        wanted
    }

    /// The frames of heads that precede the table in a join reply. A member that `is_new` starts
    /// after these heads, so it also gets those of departed origins whose events have expired. If
    /// such an origin returned, the member would otherwise find its old events missing.
    pub fn heads_for_joiner(&self, cx: &Context, is_new: bool) -> Vec<Message> {
        let at_most_once = self.at_most_once.marks().map(|mark| EventHead::at(&mark));
        let heads: Vec<_> = self
            .sequencer
            .heads(Horizon::Full, |_| true)
            .chain(at_most_once)
            .filter(|head| is_new || self.is_offered(cx, head.origin))
            // A generation is a Unix time, and members reject one that is too far in the future.
            .filter(|head| !cx.wall.is_ahead(cx.now, head.generation))
            .collect();
        let parts = heads.chunks(EVENT_HEADS_MAX);
        parts
            .map(|part| self.heads_answer(cx, part.to_vec()))
            .collect()
    }

    /// Buffers the heads of a join reply.
    pub fn on_join_heads(&mut self, exchange: ExchangeId, heads: &EventHeads) {
        let mut buffered = self.take_join_heads(exchange);
        let room = JOIN_HEADS_MAX.saturating_sub(buffered.len());
        buffered.extend(heads.heads.iter().take(room));
        self.join_heads = Some(JoinHeads {
            exchange,
            heads: buffered,
        });
    }

    /// Takes the heads buffered for `exchange`, and discards those of any other.
    fn take_join_heads(&mut self, exchange: ExchangeId) -> Vec<EventHead> {
        match self.join_heads.take() {
            Some(buffered) if buffered.exchange == exchange => buffered.heads,
            _ => Vec::new(),
        }
    }

    /// Applies the heads of a complete join reply from `member`. If this node joins for the first time, it skips the
    /// events up to them. Otherwise it fetches those events.
    /// one fetches up to them.
    pub fn begin_events(&mut self, cx: &mut Context, exchange: ExchangeId, member: NameHash) {
        let heads = self.take_join_heads(exchange);
        if self.has_joined || cx.run_state != RunState::Joining {
            self.want_heads(cx, member, &heads);
            return;
        }

        self.has_joined = true;
        for head in heads {
            let series = Series::of_head(&head);
            if head.origin == cx.local.hash {
                // This node has published nothing yet. Events under its name are therefore from
                // another process with that name, even if they have its current generation. This node must take a
                // higher generation. Generations are Unix times, so the cluster's time is at least this one.
                cx.wall.trust(cx.now, head.generation);
                self.reverts.note_other_run(head.generation);
            }
            // A head is believed only if its origin can have reached that generation. `may_exist` judges that by the
            // table, which does not show a higher generation of this node's own name.
            if (may_exist(cx, series) || is_of_later_run(cx, series)) && head.upto < SEQUENCE_MAX {
                let event = EventRef {
                    delivery: head.delivery,
                    ..series.event(head.upto)
                };
                self.start_after(cx, &event);
            }
        }
    }
}

fn fit_datagram(cx: &Context, heads: &[EventHead]) -> bool {
    heads.iter().map(wire::event_head_bytes).sum::<usize>() <= datagram_room(cx)
}

fn head_hash(head: &EventHead) -> u64 {
    let mut bytes = [0; 24];
    bytes[..8].copy_from_slice(&head.origin.to_wire());
    bytes[8..16].copy_from_slice(&head.generation.0.to_be_bytes());
    bytes[16..].copy_from_slice(&head.upto.to_be_bytes());
    keyed_hash(CHECKSUM_DOMAIN, &bytes)
}
