//! The responding side of a sync, and its rate limits.
//!
//! The initiator sends a *digest* of its table, and then *deltas* with the records that this node lacks and the ids of
//! those that it wants. Both are answered with a *difference*, over the transport on which they came. A UDP reply
//! carries a *cookie*, which the initiator echoes to prove that its source address is not forged.

use std::net::SocketAddr;

use super::parts::{DATAGRAMS_MAX, Part, Parts};
use super::{AntiEntropy, compare_retention, digest, record_hashes, retention_extensions};
use crate::member::{NameHash, keyed_hash};
use crate::protocol::context::{Context, RequestSource, TRANSFER_TIME_MAX};
use crate::protocol::interface::effects::StreamId;
use crate::protocol::stats::Queue;
use crate::time::nanos;
use crate::wire;
use crate::wire::{
    Advice, Ask, Bucket, Cookie, Delta, Difference, Digest, Message, Place, RetentionClaim,
    ShortId, Summary,
};

/// The maximum number of concurrently served table streams. Each can hold a copy of the whole table.
pub const TABLES_SERVED_MAX: usize = 8;
/// The maximum number of tracked multi-frame deltas.
pub const PARTIAL_DELTAS_MAX: usize = 256;
/// The records hashed per second for other members, which bounds the cost of a digest flood.
pub const HASHED_PER_SECOND: u32 = 2_000_000;

/// The content of a reply.
#[derive(Debug, Default)]
struct Answer {
    /// The number of the initiator's records that changed this node's table.
    adopted: u32,
    /// For a large table: the sections whose sums differ, each with the ids of this node's records in it.
    buckets: Vec<Bucket>,
    /// The ids of the records that this node lacks.
    wanted: Vec<ShortId>,
    /// The members whose records the initiator lacks.
    records: Vec<NameHash>,
    /// The time for which this node lists dead and left members, if the initiator's is shorter.
    retention: Option<RetentionClaim>,
}

/// The origin and size of a UDP request, which limit the size of its reply.
#[derive(Clone, Copy, Debug)]
struct DatagramRequest {
    asker: NameHash,
    from: SocketAddr,
    bytes: usize,
    cookie: Option<Cookie>,
}

/// The fields that all parts of a reply are built from.
#[derive(Clone, Copy, Debug)]
struct Heading {
    /// The id of the request.
    ask: Ask,
    cookie: Cookie,
    adopted: u32,
    retention: Option<RetentionClaim>,
}

impl AntiEntropy {
    /// Answers a digest with the difference between the tables.
    pub fn on_digest(&mut self, cx: &mut Context, source: RequestSource, digest: &Digest) {
        let is_hashed = true;
        if !self.may_answer(cx, source, is_hashed) {
            return;
        }
        cx.observe_sender(&digest.sender);
        let retention = compare_retention(cx, &digest.extensions);

        let table = record_hashes(cx);
        let answer = match &digest.summary {
            Summary::Records(ids) => {
                let lacking = digest::compare(digest.salt, &table, ids);
                Answer {
                    wanted: lacking.here,
                    records: lacking.there,
                    retention,
                    ..Answer::default()
                }
            }
            Summary::Buckets(sums) => Answer {
                buckets: digest::differing(digest.salt, &table, sums),
                retention,
                ..Answer::default()
            },
        };

        let asker = digest.sender.member;
        self.send_difference(cx, source, asker, digest.ask, digest.cookie, answer);
    }

    /// Whether `delta` is within the limits. If so, merge its records and call
    /// [`Self::answer_delta`].
    pub fn accept_delta(&mut self, cx: &mut Context, source: RequestSource, delta: &Delta) -> bool {
        // A delta of several frames is answered only once, so the limits apply to its last frame.
        let partial = matches!(source, RequestSource::Stream(_)) && !delta.last;
        partial || self.may_answer(cx, source, !delta.wanted.is_empty())
    }

    /// Sends the records that a complete delta requests. `adopted` of this frame's records changed
    /// the table.
    pub fn answer_delta(
        &mut self,
        cx: &mut Context,
        source: RequestSource,
        delta: &Delta,
        mut adopted: usize,
    ) {
        if let RequestSource::Stream(stream) = source {
            adopted += self.partial_deltas.remove(&stream).unwrap_or_default();
            if !delta.last {
                // Only the count for the final reply is kept here. The records are already merged, even at the limit.
                if self.partial_deltas.len() < PARTIAL_DELTAS_MAX {
                    self.partial_deltas.insert(stream, adopted);
                } else {
                    cx.count_dropped(Queue::Adopting);
                }
                return;
            }
        }

        let records = if delta.wanted.is_empty() {
            Vec::new()
        } else {
            digest::find(delta.salt, &record_hashes(cx), &delta.wanted)
        };
        let answer = Answer {
            adopted: u32::try_from(adopted).unwrap_or(u32::MAX),
            records,
            ..Answer::default()
        };
        let asker = delta.sender.member;
        self.send_difference(cx, source, asker, delta.ask, delta.cookie, answer);
    }

    /// Whether a request is within the limits. A stream needs a free slot. A UDP request is charged to the hashing
    /// budget if the table `is_hashed` to answer it.
    fn may_answer(&mut self, cx: &mut Context, source: RequestSource, is_hashed: bool) -> bool {
        match source {
            RequestSource::Stream(stream) => {
                let serves = self.reserve_stream(cx, stream);
                if !serves {
                    cx.answer_busy(stream, Vec::new());
                }
                serves
            }
            RequestSource::Datagram { .. } if is_hashed => {
                let spare = self.hash_budget.wait(cx.now).is_zero();
                if spare {
                    self.hash_budget.take(cx.now, cx.table.size());
                } else {
                    cx.drop_for_limit(Queue::Digests);
                }
                spare
            }
            RequestSource::Datagram { .. } => true,
        }
    }

    fn send_difference(
        &self,
        cx: &mut Context,
        source: RequestSource,
        asker: NameHash,
        ask: Ask,
        cookie: Option<Cookie>,
        answer: Answer,
    ) {
        let extensions = retention_extensions(answer.retention);
        let reserved: usize = extensions.iter().map(wire::Extension::encoded_bytes).sum();
        let heading = Heading {
            ask,
            cookie: match source {
                RequestSource::Datagram { from, .. } => self.cookie(cx, from, 0),
                // The TCP handshake has proved the address.
                RequestSource::Stream(_) => Cookie(0),
            },
            adopted: answer.adopted,
            retention: answer.retention,
        };

        let mut parts = match source {
            RequestSource::Datagram { .. } => Parts::for_datagrams(cx.datagram_budget() - reserved),
            RequestSource::Stream(_) => Parts::for_frames(),
        };
        parts.put_wanted(answer.wanted);
        for bucket in answer.buckets {
            parts.put_bucket(bucket);
        }
        let records = answer.records.iter();
        for entry in records.filter_map(|&member| cx.table.get(member)) {
            parts.put_record(cx.record_update(entry));
        }

        match source {
            RequestSource::Stream(stream) => {
                let messages = difference_messages(cx, parts.all(), heading, Advice::GoOn);
                cx.answer(stream, &messages);
            }
            RequestSource::Datagram { from, bytes } => {
                let request = DatagramRequest {
                    asker,
                    from,
                    bytes,
                    cookie,
                };
                let messages = self.fit_datagrams(cx, parts.few(DATAGRAMS_MAX), heading, request);
                for message in messages {
                    cx.send(from, &message);
                }
            }
        }
    }

    /// The datagrams that answer `request`: the parts, or advice to retry differently. `parts` is `None` if the answer
    /// is too large for UDP.
    fn fit_datagrams(
        &self,
        cx: &Context,
        parts: Option<Vec<Part>>,
        heading: Heading,
        request: DatagramRequest,
    ) -> Vec<Message> {
        let from = request.from;
        // The source of a datagram can be forged, so only a proven address gets more bytes than it sent. It must be the
        // member's advertised address, and must be known to receive: it has echoed the cookie of the current or the
        // previous time window, or has recently answered a probe.
        let is_advertised = cx.address_of(request.asker) == Some(from);
        let has_cookie = request.cookie.is_some_and(|cookie| {
            cookie == self.cookie(cx, from, 0) || cookie == self.cookie(cx, from, 1)
        });
        let is_proven = is_advertised && (has_cookie || cx.answered_recently(request.asker));
        let may_send = |messages: &[Message]| {
            let encoded = |message| wire::encode(cx.cluster, message).len();
            is_proven || messages.iter().map(encoded).sum::<usize>() <= request.bytes
        };

        // A retry with the cookie helps only if the answer fits UDP, and the cookie is all that is missing.
        let can_prove = parts.is_some() && is_advertised && !has_cookie;
        let whole = parts.map(|parts| difference_messages(cx, parts, heading, Advice::GoOn));
        if let Some(whole) = whole.filter(|whole| may_send(whole)) {
            return whole;
        }

        let advice = if can_prove {
            Advice::ProveAddress
        } else {
            Advice::UseStream
        };
        let reply = difference_messages(cx, vec![Part::default()], heading, advice);
        if may_send(&reply) { reply } else { Vec::new() }
    }

    /// The cookie for `address` in the current time window or an earlier one. Echoing it proves the address for one to
    /// two windows. A window is half of the pause tolerance, so a cookie counts no longer than a recent ack does.
    fn cookie(&self, cx: &Context, address: SocketAddr, windows_ago: u64) -> Cookie {
        let length = nanos(cx.config.pause_tolerance).max(2) / 2;
        let window = (cx.now.as_nanos() / length).wrapping_sub(windows_ago);
        let text = format!("{address} {window}");
        Cookie(keyed_hash(self.cookie_secret, text.as_bytes()))
    }

    /// Reserves a serving slot for `stream`. Returns `false` if none is free.
    pub fn reserve_stream(&mut self, cx: &Context, stream: StreamId) -> bool {
        let now = cx.now;
        // Expire streams whose end the driver never reported.
        self.serving
            .retain(|_, since| now.since(*since) < TRANSFER_TIME_MAX);

        let has_room = self.serving.len() < TABLES_SERVED_MAX;
        if has_room {
            self.serving.insert(stream, now);
        }
        has_room
    }

    /// Releases the state of an incoming stream.
    pub fn on_stream_closed(&mut self, stream: StreamId) {
        self.serving.remove(&stream);
        self.partial_deltas.remove(&stream);
    }
}

fn difference_messages(
    cx: &Context,
    parts: Vec<Part>,
    heading: Heading,
    advice: Advice,
) -> Vec<Message> {
    let of = u32::try_from(parts.len()).unwrap_or(u32::MAX);
    let difference = |(part, number): (Part, u32)| {
        Message::Difference(Difference {
            sender: cx.sender(),
            ask: heading.ask,
            place: Place { part: number, of },
            cookie: heading.cookie,
            advice,
            // The initiator adds up the counts of all parts.
            adopted: if number == 0 { heading.adopted } else { 0 },
            buckets: part.buckets.into(),
            wanted: part.wanted.into(),
            records: part.records.into(),
            extensions: retention_extensions(heading.retention),
        })
    };
    parts.into_iter().zip(0..).map(difference).collect()
}
