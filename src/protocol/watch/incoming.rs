//! The [watches](super) that other members hold on this node: idle TCP connections that close when it exits.
//!
//! The handshake has three messages. The watcher sends a `Ping` with a nonce. This node answers with an `Ack` that
//! echoes it and adds a nonce of its own, the *challenge*. The watcher echoes that in a `News` message.
//!
//! `cx.answer` sends its messages and closes the stream, so an empty answer only closes it.

use rand::Rng;

use super::{HANDSHAKE_TIMEOUT, handshake_gossip, request};
use crate::member::{NameHash, Status};
use crate::protocol::context::{Context, RunState};
use crate::protocol::gossip::bare_gossip;
use crate::protocol::interface::effects::{StreamId, WatchAction};
use crate::protocol::stats::{Queue, Rejection};
use crate::time::Instant;
use crate::util::sorted::SortedMap;
use crate::wire::{Ack, Age, Message, News, Ping, StatusUpdate, Update, WatchHandshake};

/// The maximum number of accepted watches. Two are normal; more occur while tables differ.
pub const WATCHERS_MAX: usize = 16;

/// The accepted watches.
#[derive(Clone, Debug, Default)]
pub struct IncomingWatches(SortedMap<StreamId, Watcher>);

#[derive(Clone, Copy, Debug)]
struct Watcher {
    member: NameHash,
    accepted_at: Instant,
    /// The nonce that the watcher has yet to echo. A replayed handshake never does.
    challenge: Option<u64>,
}

impl IncomingWatches {
    /// Handles `message` if it belongs to a watch, and returns whether it does.
    pub fn on_request(&mut self, cx: &mut Context, stream: StreamId, message: &Message) -> bool {
        if let Some(&watcher) = self.0.get(&stream) {
            self.confirm(cx, stream, watcher, message);
        } else if let Message::Ping(ping) = message
            && let Some(handshake) = WatchHandshake::find(&ping.gossip)
        {
            self.accept(cx, stream, ping, handshake);
        } else {
            return false;
        }
        true
    }

    /// Answers a handshake. A refusal closes the stream without an ack. The watcher would conclude from a plain ack
    /// that this node has no support for watches, and never retry.
    fn accept(&mut self, cx: &mut Context, stream: StreamId, ping: &Ping, hello: WatchHandshake) {
        let member = ping.sender.member;
        // Both ends must be the current processes, not earlier runs under the same names.
        let is_for_us =
            cx.target(cx.local.hash) == Some(ping.target) && hello.node_id == cx.local.node_id;
        let is_member = cx.table.is_active(member) && cx.is_current(&ping.sender);
        if cx.run_state != RunState::Ready || !is_for_us || !is_member {
            return cx.answer(stream, &[]);
        }

        // A member gets one pending handshake, so replays of it cannot fill the pool.
        self.close_if(cx, |_, watcher| {
            watcher.member == member && watcher.challenge.is_some()
        });
        if self.0.len() >= WATCHERS_MAX {
            cx.drop_for_limit(Queue::Streams);
            return cx.answer(stream, &[]);
        }

        let handshake = WatchHandshake {
            nonce: cx.rngs.watches.next_u64(),
            echo: hello.nonce,
            ..hello
        };
        let watcher = Watcher {
            member,
            accepted_at: cx.now,
            challenge: Some(handshake.nonce),
        };
        self.0.insert(stream, watcher);

        let ack = Message::Ack(Ack {
            sender: cx.sender(),
            seq: ping.seq,
            period: cx.period_phase(),
            gossip: handshake_gossip(cx, handshake),
        });
        let frame = cx.encode_frame(&ack);
        request(cx, WatchAction::Accept { stream, frame });
    }

    /// Completes a handshake, which replaces the member's previous watch.
    fn confirm(&mut self, cx: &mut Context, stream: StreamId, watcher: Watcher, message: &Message) {
        self.0.remove(&stream);
        let handshake = match message {
            Message::News(news) => WatchHandshake::find(&news.gossip),
            _ => None,
        };
        if handshake.is_none_or(|handshake| Some(handshake.echo) != watcher.challenge) {
            cx.reject(Rejection::Unsolicited);
            return cx.answer(stream, &[]);
        }
        self.close_if(cx, |_, other| other.member == watcher.member);
        let confirmed = Watcher {
            challenge: None,
            ..watcher
        };
        self.0.insert(stream, confirmed);
    }

    /// Handles the end of any incoming stream.
    pub fn on_stream_closed(&mut self, stream: StreamId) {
        self.0.remove(&stream);
    }

    /// Closes overdue handshakes and the watches of departed members.
    pub(super) fn sweep(&mut self, cx: &mut Context) {
        self.close_if(cx, |cx, watcher| {
            let overdue = cx.now.since(watcher.accepted_at) > HANDSHAKE_TIMEOUT;
            (watcher.challenge.is_some() && overdue) || !cx.table.is_active(watcher.member)
        });
    }

    /// Sends the status `left` over each watch before closing it, so that the watcher does not report a crash.
    pub(super) fn announce_leave(&mut self, cx: &mut Context) {
        let claim = cx.own_claim();
        // A node that stops in order to restart, or has lost its name to another process, has not left.
        if claim.status != Status::Left {
            return;
        }
        let update = Update::Status(StatusUpdate::of(cx.local.hash, &claim, Age(0)));
        let news = [Message::News(News {
            sender: cx.sender(),
            gossip: bare_gossip(cx, vec![update]),
        })];
        while let Some((stream, _)) = self.0.pop_first() {
            cx.answer(stream, &news);
        }
    }

    pub(super) fn close_all(&mut self, cx: &mut Context) {
        self.close_if(cx, |_, _| true);
    }

    fn close_if(&mut self, cx: &mut Context, condition: impl Fn(&Context, &Watcher) -> bool) {
        self.0.retain(|&stream, watcher| {
            let closes = condition(cx, watcher);
            if closes {
                cx.answer(stream, &[]);
            }
            !closes
        });
    }
}
