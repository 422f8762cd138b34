//! The initiating side of a sync.
//!
//! The initiator sends a *digest* of its table, and the peer answers with the *difference*. The initiator then sends
//! *deltas* with the records that the peer lacks and the ids of those that it wants itself. A sync starts over UDP,
//! and moves to TCP if its messages are large or get no answer.
//!
//! A `Session` holds the running sync, and counts as `moved` the records that have changed either table. Each request
//! has a random id, its `Ask`, which the reply echoes.

use std::net::SocketAddr;
use std::time::Duration;

use rand::Rng;

use super::parts::{DATAGRAMS_MAX, Part, Parts};
use super::session::{Path, Session};
use super::{AntiEntropy, compare_retention, digest, record_hashes, retention_extensions};
use crate::member::NameHash;
use crate::protocol::context::{Context, Exchange, TABLE_TIMEOUT, Timer};
use crate::protocol::interface::effects::ExchangeId;
use crate::protocol::probe::Prober;
use crate::util::situation;
use crate::wire::{Advice, Ask, Delta, Difference, Digest, List, Message, Salt, ShortId};

/// A sync that transfers this many records is repeated as a *follow-up*, since more may have arrived meanwhile.
const BULK: usize = 16;
/// The maximum number of follow-ups, so that a busy cluster does not sync without end, and their delay.
const FOLLOW_UPS_MAX: u8 = 6;
const FOLLOW_UP: Duration = Duration::from_millis(100);
/// The maximum number of records requested over UDP, so that the reply fits into a few datagrams.
const WANTED_BY_DATAGRAM_MAX: usize = 64;

/// The transport on which a reply arrived.
#[derive(Clone, Copy, Debug)]
pub enum ReplySource {
    Datagram(SocketAddr),
    Stream(ExchangeId),
}

impl AntiEntropy {
    /// Starts a sync with `member` that the `SyncTrigger` has allowed.
    pub(super) fn start(
        &mut self,
        cx: &mut Context,
        prober: &mut Prober,
        member: NameHash,
        path: Path,
    ) {
        self.open_session(cx, prober, member, path, FOLLOW_UPS_MAX);
    }

    fn open_session(
        &mut self,
        cx: &mut Context,
        prober: &mut Prober,
        member: NameHash,
        path: Path,
        follow_ups: u8,
    ) {
        cx.stats.exchanges += 1;
        let path = if cx.needs_tcp(member) {
            Path::Streams
        } else {
            path
        };
        let salt = Salt(cx.rngs.exchange.next_u64());
        self.session = Some(Session::new(member, salt, path, follow_ups));
        self.send_digest(cx, prober);
    }

    /// Sends the digest over the session's current transport.
    fn send_digest(&mut self, cx: &mut Context, prober: &mut Prober) {
        let Some(session) = &self.session else {
            return;
        };
        let digest = Digest {
            sender: cx.sender(),
            ask: Ask(cx.rngs.exchange.next_u32()),
            cookie: session.cookie,
            salt: session.salt,
            summary: digest::summary(session.salt, &record_hashes(cx)),
            extensions: retention_extensions(cx.table.retention_claim()),
        };
        let path = session.path();
        self.send_request(cx, prober, digest.ask, path, &[Message::Digest(digest)]);
    }

    /// Sends a request, or abandons the sync if that is impossible.
    fn send_request(
        &mut self,
        cx: &mut Context,
        prober: &mut Prober,
        ask: Ask,
        path: Path,
        messages: &[Message],
    ) {
        let Some(member) = self.session.as_ref().map(|session| session.member) else {
            return;
        };
        let Some(to) = cx.address_of(member) else {
            return self.abandon(cx, prober);
        };

        let stream = (path == Path::Streams).then(|| cx.new_exchange_id());
        let is_within_request_limit = self
            .session
            .as_mut()
            .is_some_and(|session| session.ask(ask, stream));
        if !is_within_request_limit {
            return self.abandon(cx, prober);
        }

        match stream {
            Some(stream) => {
                let purpose = Exchange::Tables;
                cx.open_exchange(stream, purpose, to, messages, TABLE_TIMEOUT);
            }
            None => messages.iter().for_each(|message| cx.send(to, message)),
        }
        self.arm_timeout(cx);
    }

    fn arm_timeout(&self, cx: &mut Context) {
        let Some(session) = &self.session else {
            return;
        };

        let contact = cx.contact(session.member);
        let round_trip = contact.and_then(|contact| contact.round_trip.mean());
        situation::note_if("sync-after-a-late-ack", || {
            round_trip > Some(5 * cx.config.probe_period)
        });

        // One late ack from a paused peer can inflate the mean. Only one sync runs at a time, so an uncapped timeout
        // could block all syncs for minutes.
        let round_trip = round_trip.map(|mean| mean.min(cx.config.probe_period));
        // Under congestion, the estimated queueing delay is added with a margin.
        let patience = session.patience(round_trip) + 2 * cx.backoff.delay();
        cx.timers.set(Timer::Exchange, cx.now, patience);
    }

    /// Retries or abandons a sync whose peer has not answered.
    pub fn on_timeout(&mut self, cx: &mut Context, prober: &mut Prober) {
        match self.session.as_mut().map(Session::try_again) {
            Some(true) => self.send_digest(cx, prober),
            Some(false) => self.abandon(cx, prober),
            None => {}
        }
    }

    /// Treats the end of an unanswered stream as a timeout.
    pub fn on_stream_ended(&mut self, cx: &mut Context, prober: &mut Prober, stream: ExchangeId) {
        if self.awaits(stream) {
            self.on_timeout(cx, prober);
        }
    }

    /// Abandons the sync with an overloaded peer. A later comparison with another member will show the difference
    /// again.
    pub fn on_busy(&mut self, cx: &mut Context, prober: &mut Prober, stream: ExchangeId) {
        if self.awaits(stream) {
            self.abandon(cx, prober);
        }
    }

    /// Whether `stream` carries an open request of the running sync.
    fn awaits(&self, stream: ExchangeId) -> bool {
        self.session
            .as_ref()
            .is_some_and(|session| session.awaits(stream))
    }

    /// Ends the sync as failed.
    fn abandon(&mut self, cx: &mut Context, prober: &mut Prober) {
        cx.timers.cancel(Timer::Exchange);
        if let Some(session) = self.session.take() {
            cx.stats.exchanges_failed += 1;
            prober.on_sync_failed(cx, session.member);
            self.trigger.ended(cx.now, session.moved);
        }
    }

    /// Ends the sync as complete.
    fn finish(&mut self, cx: &mut Context) {
        cx.timers.cancel(Timer::Exchange);
        let Some(session) = self.session.take() else {
            return;
        };
        self.trigger.ended(cx.now, session.moved);
        cx.stats.exchanged_records += session.moved as u64;
        if session.moved == 0 {
            cx.stats.exchanges_needless += 1;
        }

        if session.moved >= BULK && session.follow_ups > 0 {
            self.trigger.follow_up = Some((session.member, session.follow_ups - 1));
            cx.timers.set(Timer::FollowUp, cx.now, FOLLOW_UP);
        }
    }

    /// Repeats a sync that moved many records, unless another is running.
    pub fn on_follow_up(&mut self, cx: &mut Context, prober: &mut Prober) {
        if let Some((member, left)) = self.trigger.follow_up.take()
            && self.trigger.begin()
        {
            self.open_session(cx, prober, member, Path::Datagrams, left);
        }
    }

    /// Whether `answer` belongs to the running sync. If so, merge its records and call
    /// [`Self::after_difference`].
    pub fn accept_difference(
        &mut self,
        cx: &mut Context,
        by: ReplySource,
        answer: &Difference,
    ) -> bool {
        let Some(session) = &mut self.session else {
            return false;
        };

        let member = session.member;
        let address = cx.address_of(member);
        let from_partner = match by {
            ReplySource::Datagram(from) => member == answer.sender.member && address == Some(from),
            // Another member may have taken over the address, and then becomes the peer.
            ReplySource::Stream(stream) => session.awaits(stream),
        };
        let accepted = from_partner && session.answered(answer.ask, answer.place);
        if accepted {
            compare_retention(cx, &answer.extensions);
        }
        accepted
    }

    /// Continues the sync after `adopted` records of `answer` changed the table.
    pub fn after_difference(
        &mut self,
        cx: &mut Context,
        prober: &mut Prober,
        answer: &Difference,
        adopted: usize,
    ) {
        let Some(session) = &mut self.session else {
            return;
        };

        let had_cookie = session.cookie.replace(answer.cookie).is_some();
        // The peer's count is capped, because it cannot have adopted more than was sent.
        let adopted_there = (answer.adopted as usize).min(session.sent);
        session.sent -= adopted_there;
        session.moved += adopted + adopted_there;

        match answer.advice {
            Advice::GoOn => self.reconcile(cx, prober, answer),
            // The peer withholds a large UDP reply until this node echoes a cookie, which proves its address. This
            // answer has brought the first one. If the peer asks again, TCP proves the address instead.
            Advice::ProveAddress if !had_cookie && session.path() == Path::Datagrams => {
                session.start_over();
                self.send_digest(cx, prober);
            }
            Advice::ProveAddress | Advice::UseStream => {
                if session.use_streams() {
                    self.send_digest(cx, prober);
                } else {
                    self.abandon(cx, prober);
                }
            }
        }
    }

    /// Sends the delta that `answer` calls for, and ends the sync if no request is open.
    fn reconcile(&mut self, cx: &mut Context, prober: &mut Prober, answer: &Difference) {
        let Some(salt) = self.session.as_ref().map(|session| session.salt) else {
            return;
        };
        if !answer.wanted.is_empty() || !answer.buckets.is_empty() {
            let table = record_hashes(cx);
            let mut lacking = digest::compare_buckets(salt, &table, &answer.buckets);
            let requested = digest::find(salt, &table, &answer.wanted);
            lacking.there.extend(requested);
            if !lacking.there.is_empty() || !lacking.here.is_empty() {
                self.send_delta(cx, prober, salt, &lacking.there, lacking.here);
            }
        }

        match &self.session {
            Some(session) if session.is_done() => self.finish(cx),
            Some(_) => self.arm_timeout(cx),
            None => {}
        }
    }

    /// Sends the records of `members` and requests `wanted`, over UDP if they are few.
    fn send_delta(
        &mut self,
        cx: &mut Context,
        prober: &mut Prober,
        salt: Salt,
        members: &[NameHash],
        wanted: Vec<ShortId>,
    ) {
        let Some(session) = &mut self.session else {
            return;
        };
        session.sent += members.len();

        let path = session.path();
        if path == Path::Datagrams && wanted.len() <= WANTED_BY_DATAGRAM_MAX {
            let empty = Parts::for_datagrams(cx.datagram_budget());
            let filled = fill_parts(cx, empty, members, wanted.clone());
            if let Some(parts) = filled.few(DATAGRAMS_MAX) {
                for part in parts {
                    let ask = Ask(cx.rngs.exchange.next_u32());
                    // Each datagram is a complete request, with an answer of its own.
                    let is_last = true;
                    let delta = self.delta(cx, salt, ask, part, is_last);
                    self.send_request(cx, prober, ask, Path::Datagrams, &[delta]);
                }
                return;
            }
        }

        let ask = Ask(cx.rngs.exchange.next_u32());
        let parts = fill_parts(cx, Parts::for_frames(), members, wanted).all();
        let last = parts.len() - 1;
        let frames: Vec<Message> = parts
            .into_iter()
            .enumerate()
            .map(|(number, part)| self.delta(cx, salt, ask, part, number == last))
            .collect();
        self.send_request(cx, prober, ask, Path::Streams, &frames);
    }

    fn delta(&self, cx: &Context, salt: Salt, ask: Ask, part: Part, last: bool) -> Message {
        Message::Delta(Delta {
            sender: cx.sender(),
            ask,
            cookie: self.session.as_ref().and_then(|session| session.cookie),
            salt,
            wanted: part.wanted.into(),
            records: part.records.into(),
            last,
            extensions: List::default(),
        })
    }
}

/// Adds the records and then the requested ids, which must be in the last part.
fn fill_parts(cx: &Context, mut parts: Parts, members: &[NameHash], wanted: Vec<ShortId>) -> Parts {
    for entry in members.iter().filter_map(|&member| cx.table.get(member)) {
        parts.put_record(cx.record_update(entry));
    }
    parts.put_wanted(wanted);
    parts
}
