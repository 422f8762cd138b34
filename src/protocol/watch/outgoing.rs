//! The [watches](super) that this node holds: idle TCP connections to its successors on the ring of name hashes.
//!
//! The kernel closes a process's sockets when it exits, so a watch that is closed (FIN) and then refused shows an exit.
//!
//! The handshake has three messages. This node sends a `Ping` with a nonce. The member answers with an `Ack` that
//! echoes it and adds a nonce of its own, which this node echoes in a `News` message. An unused nonce or echo is 0.
//!
//! A watch without a connection reconnects after an exponential backoff. Two situations cannot wait for that, and
//! first get a few [`QuickRetries`]: a new watch, and one that its member has just closed.

use std::net::SocketAddr;
use std::time::Duration;

use rand::{Rng, RngExt};

use super::{HANDSHAKE_TIMEOUT, handshake_gossip, request};
use crate::member::{NameHash, NodeId};
use crate::protocol::context::{Context, RunState, Timer};
use crate::protocol::interface::effects::{ExchangeId, WatchAction, WatchEnd};
use crate::time::{Instant, doubled};
use crate::wire::{Ack, Message, News, Ping, ProbeSeq, Target, WatchHandshake};

/// The number of watched successors. With two, an exit is still noticed if one watcher stops at the same time.
const WATCHED: usize = 2;
/// The delays of [`QuickRetries::Opening`].
const OPENING_DELAYS: &[Duration] = &[Duration::from_millis(10), Duration::from_millis(50)];
/// The delays of [`QuickRetries::CheckingExit`].
const EXIT_CHECK_DELAYS: &[Duration] = &[Duration::from_millis(2), Duration::from_millis(10)];
/// The bounds of the reconnect delay.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(60);
/// A watch that has lasted this long resets the backoff.
const STABLE: Duration = Duration::from_secs(30);

/// Evidence about a watched member from a closed or failed TCP connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WatchSignal {
    /// An established watch was closed, as by an exit. A new connection is being tried.
    Closed,
    /// That connection was refused.
    Refused,
    /// An established watch was lost in another way.
    Lost,
}

/// The watches on other members.
#[derive(Clone, Debug, Default)]
pub struct OutgoingWatches {
    watches: Vec<Watch>,
    /// The member whose established watch ended last, and when. It is set only if the member closed the connection, as
    /// an exit does.
    closed: Option<(NameHash, Instant)>,
}

/// The watched process. A restart or a new address needs a new watch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Subject {
    target: Target,
    node_id: NodeId,
    address: SocketAddr,
}

#[derive(Clone, Debug)]
struct Watch {
    subject: Subject,
    connection: Option<Connection>,
    quick_retries: QuickRetries,
    /// The number of times that the backoff has doubled.
    backoffs: u32,
    /// A FIN before this time starts no check for an exit, so that a proxy that keeps closing the connection cannot
    /// cause a reconnect loop.
    next_exit_check: Instant,
}

/// The reason to retry a failed handshake before the backoff applies, with the delays that are left.
#[derive(Clone, Copy, Debug)]
enum QuickRetries {
    None,
    /// The watch has never been established. Its member may be about to learn of this node, or to complete its own
    /// join.
    Opening(&'static [Duration]),
    /// The member has closed the watch, and a refused connection would confirm its exit. An exiting process closes
    /// its sockets one by one, so its listener may still accept the first attempts.
    CheckingExit(&'static [Duration]),
}

impl QuickRetries {
    fn take_delay(&mut self) -> Option<Duration> {
        match self {
            Self::None => None,
            Self::Opening(delays) | Self::CheckingExit(delays) => delays.split_off_first().copied(),
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Connection {
    exchange: ExchangeId,
    opened_at: Instant,
    /// The nonce that the member has yet to echo.
    challenge: Option<u64>,
}

impl Connection {
    fn is_established(self) -> bool {
        self.challenge.is_none()
    }
}

impl OutgoingWatches {
    /// Watches the current successors and no others.
    pub(super) fn follow_ring(&mut self, cx: &mut Context) {
        let (before, after) = cx
            .table
            .active()
            .split_at(cx.table.ring_after(cx.local.hash));
        let successors = after.iter().chain(before).take(WATCHED);
        let wanted: Vec<_> = successors
            .filter_map(|&member| Subject::of(cx, member))
            .collect();

        for mut watch in self
            .watches
            .extract_if(.., |watch| !wanted.contains(&watch.subject))
        {
            watch.close(cx);
        }

        for subject in wanted {
            if self.watches.iter().all(|watch| watch.subject != subject) {
                self.watches.push(Watch::open(cx, subject));
            }
        }
    }

    pub(super) fn close_all(&mut self, cx: &mut Context) {
        for mut watch in self.watches.drain(..) {
            watch.close(cx);
        }
    }

    /// The members whose watch is established.
    pub fn established(&self) -> impl Iterator<Item = NameHash> {
        self.watches
            .iter()
            .filter(|watch| watch.connection.is_some_and(Connection::is_established))
            .map(Watch::member)
    }

    /// The time since which no watch is established, if the last one was closed as by an exit. It tells a node whose
    /// peers are all silent that they have exited, and are not just out of reach.
    pub fn all_closed_at(&self) -> Option<Instant> {
        let (_, at) = self.closed?;
        self.established().next().is_none().then_some(at)
    }

    /// Handles proof that `member` was alive after `asked_at`, so that an earlier close of its watch was no exit.
    pub fn on_alive(&mut self, member: NameHash, asked_at: Instant) {
        self.closed
            .take_if(|(peer, closed_at)| *peer == member && *closed_at <= asked_at);
    }

    /// Whether `exchange` is the connection of a watch.
    pub fn owns(&self, exchange: ExchangeId) -> bool {
        self.watches.iter().any(|watch| watch.uses(exchange))
    }

    /// Handles the answer to a handshake. If it is valid and the watched process is still a member, returns when the
    /// request was sent: the member was alive after that time.
    pub fn on_ack(&mut self, cx: &mut Context, exchange: ExchangeId, ack: &Ack) -> Option<Instant> {
        let watch = self.watches.iter_mut().find(|watch| watch.uses(exchange))?;
        let subject = watch.subject;
        let timer = watch.timer();
        let connection = watch.connection.as_mut()?;
        let nonce = connection.challenge?;

        if ack.sender.target() != subject.target || ack.seq != sequence_number(nonce) {
            return None;
        }

        let Some(answer) = WatchHandshake::find(&ack.gossip) else {
            // The member does not support watches. Without a timer, this one is never retried.
            watch.close(cx);
            return None;
        };
        if (answer.node_id, answer.echo) != (subject.node_id, nonce) {
            return None;
        }

        connection.challenge = None;
        self.closed = None;
        watch.quick_retries = QuickRetries::None;
        cx.timers.cancel(timer);

        // Echoing the member's nonce proves to it that the request was no replay.
        let handshake = WatchHandshake {
            nonce: 0,
            echo: answer.nonce,
            ..answer
        };
        let news = Message::News(News {
            sender: cx.sender(),
            gossip: handshake_gossip(cx, handshake),
        });
        let to = subject.address;
        let frame = cx.encode_frame(&news);
        let action = WatchAction::Confirm {
            exchange,
            to,
            frame,
        };
        request(cx, action);

        subject.is_current(cx).then_some(connection.opened_at)
    }

    /// Handles the end of a connection and schedules the next one.
    pub fn on_ended(
        &mut self,
        cx: &mut Context,
        exchange: ExchangeId,
        end: WatchEnd,
    ) -> Option<(NameHash, WatchSignal)> {
        let index = self.watches.iter().position(|watch| watch.uses(exchange))?;
        let watch = &mut self.watches[index];
        let connection = watch.connection.take()?;
        if connection.is_established() {
            self.closed = (end == WatchEnd::Closed).then_some((watch.member(), cx.now));
        }
        if !watch.subject.is_current(cx) {
            self.watches.remove(index).close(cx);
            return None;
        }

        let signal = if connection.is_established() {
            watch.on_lost(cx, connection, end)
        } else {
            watch.on_attempt_failed(cx, end)?
        };
        Some((watch.member(), signal))
    }

    /// Reconnects, or gives up an overdue handshake.
    pub fn on_timer(&mut self, cx: &mut Context, member: NameHash) {
        let Some(watch) = self
            .watches
            .iter_mut()
            .find(|watch| watch.member() == member)
        else {
            return;
        };
        if watch.connection.is_none() && watch.subject.is_current(cx) {
            watch.connect(cx);
        } else {
            // Either the handshake is overdue, or the process is no longer a member and `follow_ring` will remove its
            // watch.
            watch.close(cx);
            watch.retry_later(cx);
        }
    }
}

impl Subject {
    fn of(cx: &Context, member: NameHash) -> Option<Self> {
        Some(Subject {
            target: cx.target(member)?,
            node_id: cx.table.get(member)?.record.claim.node_id,
            address: cx.address_of(member)?,
        })
    }

    /// Whether both this node and the watched process are still members.
    fn is_current(self, cx: &Context) -> bool {
        let member = self.target.member;
        cx.run_state == RunState::Ready
            && cx.table.is_active(member)
            && Self::of(cx, member) == Some(self)
    }
}

impl Watch {
    fn open(cx: &mut Context, subject: Subject) -> Self {
        let mut watch = Watch {
            subject,
            connection: None,
            quick_retries: QuickRetries::Opening(OPENING_DELAYS),
            backoffs: 0,
            next_exit_check: cx.now,
        };
        watch.connect(cx);
        watch
    }

    fn member(&self) -> NameHash {
        self.subject.target.member
    }

    fn timer(&self) -> Timer {
        Timer::Watch(self.member())
    }

    fn uses(&self, exchange: ExchangeId) -> bool {
        self.connection
            .is_some_and(|connection| connection.exchange == exchange)
    }

    fn connect(&mut self, cx: &mut Context) {
        let exchange = cx.new_exchange_id();
        let nonce = cx.rngs.watches.next_u64();
        self.connection = Some(Connection {
            exchange,
            opened_at: cx.now,
            challenge: Some(nonce),
        });

        let handshake = WatchHandshake {
            node_id: self.subject.node_id,
            nonce,
            echo: 0,
        };
        let ping = Message::Ping(Ping {
            sender: cx.sender(),
            seq: sequence_number(nonce),
            target: self.subject.target,
            period: cx.period_phase(),
            gossip: handshake_gossip(cx, handshake),
        });
        let to = self.subject.address;
        let frame = cx.encode_frame(&ping);
        let action = WatchAction::Connect {
            exchange,
            to,
            frame,
        };
        request(cx, action);

        cx.timers.set(self.timer(), cx.now, HANDSHAKE_TIMEOUT);
    }

    fn close(&mut self, cx: &mut Context) {
        cx.timers.cancel(self.timer());
        if let Some(Connection { exchange, .. }) = self.connection.take() {
            request(cx, WatchAction::Close { exchange });
        }
    }

    /// Handles the end of an established connection.
    fn on_lost(&mut self, cx: &mut Context, connection: Connection, end: WatchEnd) -> WatchSignal {
        if cx.now.since(connection.opened_at) >= STABLE {
            self.backoffs = 0;
            self.next_exit_check = cx.now;
        }
        if end != WatchEnd::Closed || cx.now < self.next_exit_check {
            self.retry_later(cx);
            return WatchSignal::Lost;
        }

        // The member may have exited. Connect again at once, because a refusal would confirm that.
        self.next_exit_check = cx.now + self.next_backoff(cx);
        self.quick_retries = QuickRetries::CheckingExit(EXIT_CHECK_DELAYS);
        self.connect(cx);
        WatchSignal::Closed
    }

    /// Handles the end of a connection whose handshake was not complete.
    fn on_attempt_failed(&mut self, cx: &mut Context, end: WatchEnd) -> Option<WatchSignal> {
        // A refusal is a definite answer: nothing listens on the port.
        let is_refused = end == WatchEnd::Refused;
        if !is_refused && let Some(delay) = self.quick_retries.take_delay() {
            cx.timers.set(self.timer(), cx.now, delay);
            return None;
        }

        let confirms_exit = is_refused && self.is_checking_exit();
        self.retry_later(cx);
        confirms_exit.then_some(WatchSignal::Refused)
    }

    fn is_checking_exit(&self) -> bool {
        matches!(self.quick_retries, QuickRetries::CheckingExit(_))
    }

    /// Reconnects after the backoff. A refusal that comes so late no longer confirms an exit.
    fn retry_later(&mut self, cx: &mut Context) {
        if self.is_checking_exit() {
            self.quick_retries = QuickRetries::None;
        }
        let delay = self.next_backoff(cx);
        cx.timers.set(self.timer(), cx.now, delay);
    }

    /// Draws a delay of one to two times the backoff, and doubles the backoff.
    fn next_backoff(&mut self, cx: &mut Context) -> Duration {
        // The cap is half the maximum, because the random factor can double the delay.
        let backoff = doubled(BACKOFF_MIN, self.backoffs, BACKOFF_MAX / 2);
        self.backoffs = self.backoffs.saturating_add(1);
        backoff.mul_f64(cx.rngs.watches.random_range(1.0..2.0))
    }
}

/// The sequence number of a handshake's ping. It ties even an ack without an echo to the request.
fn sequence_number(nonce: u64) -> ProbeSeq {
    ProbeSeq(nonce as u32)
}
