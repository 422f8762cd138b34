//! Process exits, and the idle TCP connections that reveal them.
//!
//! Such a connection is a watch. A watcher opens it to a member, whose host closes it when the
//! process exits. A forged end looks the same to the watcher although the member still runs, as
//! when a proxy between them is killed.
//!
//! Segments arrive in order. They wait while the path is cut or the receiver is stalled, and a cut
//! that outlasts the retransmissions fails the connection at both ends.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use rand::RngExt;
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::IteratorRandom;
use rumord::protocol::{ExchangeId, Input, StreamId, WatchAction, WatchEnd};
use rumord::time::Instant;

use super::{Scheduled, World};
use crate::engine::process::{Arrival, Condition, ProcessId};
use crate::engine::queue::Class;
use crate::engine::streams::{Connection, Frames};
use crate::net::link::exponential;
use crate::rng::{Consumer, fork};

/// The interval between attempts to deliver a segment.
const RETRANSMIT_INTERVAL: Duration = Duration::from_millis(200);
/// The time after which an undelivered segment fails the connection.
const RETRANSMIT_TIMEOUT: Duration = Duration::from_secs(60);
/// The share of random forgeries that also refuse the watcher's next connection.
const FORGED_REFUSAL_SHARE: f64 = 0.8;
/// The share of random forgeries that are a FIN. The others are a reset.
const FORGED_FIN_SHARE: f64 = 0.8;

/// A scheduled event of the watch connections.
#[derive(Debug)]
pub(super) enum Step {
    /// The oldest segment for one end of a connection is due.
    Deliver(StreamId, End),
    /// The end of a random watch is forged.
    Forge,
}

/// One end of a watch connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum End {
    /// The process that opened the connection.
    Watcher,
    /// The process that is watched.
    Member,
}

/// A TCP segment on a watch connection.
#[derive(Debug)]
enum Segment {
    /// Opens the connection and carries its first request.
    Syn(Frames),
    Data(Frames),
    /// Ends the connection: a FIN, a reset or a refusal.
    Last(WatchEnd),
}

/// How the watcher's attempt to reconnect fares after a forged end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Reconnect {
    Allowed,
    Refused,
}

/// One watch connection.
#[derive(Debug)]
struct Socket {
    connection: Connection,
    /// The segments on their way to each [`End`], with their send times.
    queues: [VecDeque<(Instant, Segment)>; 2],
}

/// All watch connections.
#[derive(Debug)]
pub(super) struct Sockets {
    /// Whether processes start with exit detection.
    pub(super) enabled: bool,
    /// The mean time between random forgeries, if there are any.
    forge_interval: Option<Duration>,
    open: BTreeMap<StreamId, Socket>,
    /// The connections that their watcher still holds.
    by_watcher: BTreeMap<(ProcessId, ExchangeId), StreamId>,
    /// Whether connection attempts get a forged refusal.
    refusing: bool,
    /// The number of watches that members have accepted.
    accepted: u64,
    rng: Xoshiro256PlusPlus,
}

impl Sockets {
    pub(super) fn new(seed: u64) -> Self {
        Sockets {
            enabled: false,
            forge_interval: None,
            open: BTreeMap::new(),
            by_watcher: BTreeMap::new(),
            refusing: false,
            accepted: 0,
            // The network draws from the same consumer, so the inverted seed keeps the two apart.
            rng: fork(!seed, Consumer::Streams),
        }
    }

    pub(super) fn owns(&self, stream: StreamId) -> bool {
        self.open.contains_key(&stream)
    }

    fn accepted_by(&self, id: ProcessId) -> Vec<StreamId> {
        let open = self.open.iter();
        let accepted = open.filter(|(_, socket)| socket.connection.callee == Some(id));
        accepted.map(|(&stream, _)| stream).collect()
    }
}

impl World {
    /// Turns on exit detection for the processes that start from now on.
    pub fn enable_watches(&mut self) {
        self.exits.enabled = true;
    }

    /// Ends a process as `kill -9` does: its host closes its watches and refuses new connections.
    pub fn exit(&mut self, id: ProcessId) {
        self.crash(id);
        for stream in self.exits.accepted_by(id) {
            self.send_segment(stream, End::Watcher, Segment::Last(WatchEnd::Closed));
        }
        let opened = self
            .exits
            .by_watcher
            .keys()
            .filter(|(watcher, _)| *watcher == id);
        for (_, exchange) in opened.copied().collect::<Vec<_>>() {
            self.close_watch(id, exchange);
        }
    }

    /// Shows the running watchers of a process a FIN and a refusal, as a killed proxy would.
    pub fn forge_exit(&mut self, id: ProcessId) {
        for stream in self.exits.accepted_by(id) {
            self.forge_end(stream, WatchEnd::Closed, Reconnect::Refused);
        }
    }

    /// Shows the running watchers of a process only a FIN, as a proxy that keeps running would.
    pub fn forge_close(&mut self, id: ProcessId) {
        for stream in self.exits.accepted_by(id) {
            self.forge_end(stream, WatchEnd::Closed, Reconnect::Allowed);
        }
    }

    /// Forges FINs, resets and refusals on random watches from now on, once per `mean` on average.
    pub fn forge_exits(&mut self, mean: Duration) {
        // Each forgery schedules the next, so only the first call starts the chain.
        let previous = self.exits.forge_interval.replace(mean);
        if previous.is_none() {
            self.schedule_watch_step(mean, Step::Forge);
        }
    }

    /// The number of watch connections that are open at either end.
    #[must_use]
    pub fn watch_connections(&self) -> usize {
        self.exits.open.len()
    }

    /// Forges exits at the same rate as `other` does.
    pub(crate) fn inherit_forged_exits(&mut self, other: &World) {
        if let Some(mean) = other.exits.forge_interval {
            self.forge_exits(mean);
        }
    }

    /// Carries out what a core asks of one of its watch connections.
    pub(super) fn apply_watch_action(&mut self, id: ProcessId, action: WatchAction) {
        match action {
            WatchAction::Connect {
                exchange,
                to,
                frame,
            } => {
                let from = self.address(id);
                let stream = self.allocate_orphan_stream(id, from);
                let socket = Socket {
                    connection: Connection {
                        caller: id,
                        exchange,
                        from,
                        to,
                        callee: None,
                    },
                    queues: Default::default(),
                };
                self.exits.open.insert(stream, socket);
                self.exits.by_watcher.insert((id, exchange), stream);

                if self.exits.refusing || self.is_rejected(from, to) {
                    self.send_segment(stream, End::Watcher, Segment::Last(WatchEnd::Refused));
                } else {
                    let frames = self.encrypt_request(id, to, vec![frame]);
                    self.send_segment(stream, End::Member, Segment::Syn(frames));
                }
            }
            WatchAction::Confirm {
                exchange,
                to,
                frame,
            } => {
                if let Some(&stream) = self.exits.by_watcher.get(&(id, exchange)) {
                    let frames = self.encrypt_request(id, to, vec![frame]);
                    self.send_segment(stream, End::Member, Segment::Data(frames));
                }
            }
            WatchAction::Close { exchange } => self.close_watch(id, exchange),
            WatchAction::Accept { stream, frame } => {
                self.exits.accepted += 1;
                let frames = self.encrypt_reply(id, stream, vec![frame]);
                self.send_segment(stream, End::Watcher, Segment::Data(frames));
            }
            other => panic!("the simulator does not support {other:?}"),
        }
    }

    /// The number of watches that members have accepted.
    pub(crate) fn accepted_watches(&self) -> u64 {
        self.exits.accepted
    }

    /// The watched member sends its last `frames`, or resets the connection if there are none.
    pub(super) fn end_watch(&mut self, stream: StreamId, frames: Frames) {
        if frames.is_empty() {
            return self.send_segment(stream, End::Watcher, Segment::Last(WatchEnd::Failed));
        }
        self.send_segment(stream, End::Watcher, Segment::Data(frames));
        self.send_segment(stream, End::Watcher, Segment::Last(WatchEnd::Closed));
    }

    pub(super) fn on_watch_step(&mut self, step: Step) {
        match step {
            Step::Deliver(stream, end) => self.deliver_segment(stream, end),
            Step::Forge => self.forge_at_random(),
        }
    }

    fn forge_at_random(&mut self) {
        let Sockets {
            by_watcher,
            rng,
            forge_interval: Some(mean),
            ..
        } = &mut self.exits
        else {
            return;
        };

        let wait = exponential(*mean, rng);
        let reconnect = if rng.random_bool(FORGED_REFUSAL_SHARE) {
            Reconnect::Refused
        } else {
            Reconnect::Allowed
        };
        let end = if rng.random_bool(FORGED_FIN_SHARE) {
            WatchEnd::Closed
        } else {
            WatchEnd::Failed
        };

        if let Some(&stream) = by_watcher.values().choose(rng) {
            self.forge_end(stream, end, reconnect);
        }
        self.schedule_watch_step(wait, Step::Forge);
    }

    /// Makes the watcher see the connection end, although the member has not closed it.
    fn forge_end(&mut self, stream: StreamId, end: WatchEnd, reconnect: Reconnect) {
        let connection = self.exits.open[&stream].connection;
        // A forged FIN would not pass the firewall.
        if self.processes[connection.caller.0].condition == Condition::Running
            && !self.is_rejected(self.address(connection.caller), connection.to)
        {
            // Only a connection that the watcher opens in reaction to this end is refused.
            self.exits.refusing = reconnect == Reconnect::Refused;
            self.receive_as_watcher(connection, Segment::Last(end));
            self.exits.refusing = false;
        }
    }

    fn close_watch(&mut self, watcher: ProcessId, exchange: ExchangeId) {
        if let Some(stream) = self.exits.by_watcher.remove(&(watcher, exchange)) {
            self.send_segment(stream, End::Member, Segment::Last(WatchEnd::Closed));
        }
    }

    fn schedule_watch_step(&mut self, after: Duration, step: Step) {
        self.queue
            .push(self.now + after, Class::Delivery, Scheduled::Exit(step));
    }

    /// Sends a segment to `end`, unless the connection is gone.
    fn send_segment(&mut self, stream: StreamId, end: End, segment: Segment) {
        let Some(socket) = self.exits.open.get_mut(&stream) else {
            return;
        };
        socket.queues[end as usize].push_back((self.now, segment));

        let Connection { from, to, .. } = socket.connection;
        let delay = match end {
            End::Watcher => self.segment_delay(to, from),
            End::Member => self.segment_delay(from, to),
        };
        self.schedule_watch_step(delay, Step::Deliver(stream, end));
    }

    /// Delivers the oldest segment for `end`, or retries later if it cannot arrive yet.
    fn deliver_segment(&mut self, stream: StreamId, end: End) {
        let Some(connection) = self.exits.open.get(&stream).map(|socket| socket.connection) else {
            return;
        };

        let is_cut = self.is_stream_cut(connection);
        let is_rejected = self.is_rejected(connection.from, connection.to);
        let watcher = &self.processes[connection.caller.0];
        // A stalled member finds its segments in its inbox. No `Arrival` carries those of a watcher, so
        // they are retransmitted until it runs again.
        let is_stalled = watcher.is_up() && watcher.condition != Condition::Running;

        let socket = self.exits.open.get_mut(&stream).expect("found above");
        let queue = &mut socket.queues[end as usize];
        let (sent_at, mut segment) = queue.pop_front().expect("one step per segment");

        // The firewall's own refusal arrives although its rules cut the path.
        let is_rejection = is_rejected && matches!(segment, Segment::Last(WatchEnd::Refused));
        let is_lost = is_cut && !is_rejection;
        let waits_for_watcher = is_stalled && end == End::Watcher;
        let waits_for_path = is_lost && self.now.since(sent_at) < RETRANSMIT_TIMEOUT;
        if waits_for_watcher || waits_for_path {
            queue.push_front((sent_at, segment));
            return self.schedule_watch_step(RETRANSMIT_INTERVAL, Step::Deliver(stream, end));
        }

        if is_lost {
            segment = Segment::Last(WatchEnd::Failed);
        }
        match end {
            End::Watcher => self.receive_as_watcher(connection, segment),
            End::Member => self.receive_as_member(stream, connection, segment),
        }
    }

    fn receive_as_watcher(&mut self, connection: Connection, segment: Segment) {
        let Connection {
            caller, exchange, ..
        } = connection;
        // A watcher that has stopped, or has closed its end, receives nothing.
        if !self.processes[caller.0].is_up()
            || !self.exits.by_watcher.contains_key(&(caller, exchange))
        {
            return self.close_watch(caller, exchange);
        }

        match segment {
            Segment::Syn(frames) | Segment::Data(frames) => {
                for frame in &self.decrypt_frames(caller, None, frames) {
                    self.feed(caller, Input::Reply { exchange, frame });
                }
            }
            Segment::Last(end) => {
                let process = Some(&self.processes[caller.0]);
                let to = connection.to;
                self.trace
                    .note(self.now, process, "unwatch", format_args!("{end:?} {to}"));
                self.close_watch(caller, exchange);
                self.feed(caller, Input::WatchEnded { exchange, end });
            }
        }
    }

    fn receive_as_member(&mut self, stream: StreamId, connection: Connection, segment: Segment) {
        let Connection {
            caller,
            exchange,
            from,
            to,
            mut callee,
        } = connection;

        let arrival = match segment {
            Segment::Syn(frames) => {
                callee = self.listener(to);
                self.exits
                    .open
                    .entry(stream)
                    .and_modify(|socket| socket.connection.callee = callee);
                if callee.is_none() {
                    self.send_segment(stream, End::Watcher, Segment::Last(WatchEnd::Refused));
                }
                Arrival::Request {
                    stream,
                    from,
                    frames,
                }
            }
            Segment::Data(frames) => Arrival::Request {
                stream,
                from,
                frames,
            },
            // The watcher has not closed its end, so the connection failed in transit. It must learn that too.
            Segment::Last(_) if self.exits.by_watcher.contains_key(&(caller, exchange)) => {
                return self.send_segment(stream, End::Watcher, segment);
            }
            Segment::Last(_) => {
                self.exits.open.remove(&stream);
                Arrival::Closed { stream }
            }
        };

        if let Some(callee) = callee {
            self.deliver(callee, arrival);
        }
    }
}
