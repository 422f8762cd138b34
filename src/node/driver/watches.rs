//! Executes the core's operations on watch connections.

use std::collections::HashMap;
use std::net::SocketAddr;

use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;

use super::Driver;
use crate::node::net::stream::Reply;
use crate::node::net::watch;
use crate::protocol::{Command, ExchangeId, StreamId, WatchAction, WatchEnd};
use crate::time::Instant;

/// The outgoing watch connections, and the actions that await the next flush.
#[derive(Default)]
pub(super) struct Watches {
    pub(super) pending: Vec<WatchAction>,
    connections: HashMap<ExchangeId, Connection>,
}

struct Connection {
    /// The core sends at most two frames.
    frames: mpsc::UnboundedSender<Vec<u8>>,
    task: AbortHandle,
}

impl Driver {
    pub(super) fn flush_watches(&mut self, now: Instant) {
        for action in std::mem::take(&mut self.watches.pending) {
            match action {
                WatchAction::Connect {
                    exchange,
                    to,
                    frame,
                } => {
                    self.connect_watch(exchange, to);
                    self.send_on_watch(exchange, to, frame, now);
                }
                WatchAction::Confirm {
                    exchange,
                    to,
                    frame,
                } => {
                    self.send_on_watch(exchange, to, frame, now);
                    tracing::debug!(%to, "watch established");
                }
                WatchAction::Close { exchange } => {
                    if let Some(connection) = self.watches.connections.remove(&exchange) {
                        connection.task.abort();
                    }
                }
                WatchAction::Accept { stream, frame } => self.accept_watch(stream, frame),
            }
        }
    }

    pub(super) fn on_watch_ended(&mut self, exchange: ExchangeId, end: WatchEnd) {
        self.watches.connections.remove(&exchange);
        self.execute(Command::WatchEnded { exchange, end });
    }

    fn connect_watch(&mut self, exchange: ExchangeId, to: SocketAddr) {
        while self.opened.try_join_next().is_some() {}
        let (frames, queue) = mpsc::unbounded_channel();
        let inputs = self.stream_sender.clone();
        let task = self
            .opened
            .spawn(watch::run_outgoing(exchange, to, queue, inputs));
        self.watches
            .connections
            .insert(exchange, Connection { frames, task });
    }

    fn send_on_watch(
        &mut self,
        exchange: ExchangeId,
        to: SocketAddr,
        frame: Vec<u8>,
        now: Instant,
    ) {
        let mut frames = self.encryption.encrypt_request(to, vec![frame]);
        self.checksums.protect_request(to, &mut frames, now);
        if let Some((connection, frame)) = self.watches.connections.get(&exchange).zip(frames.pop())
        {
            // If the connection has ended, its task has reported that.
            let _ = connection.frames.send(frame);
        }
    }

    fn accept_watch(&mut self, stream: StreamId, frame: Vec<u8>) {
        let mut frames = self.encryption.encrypt_reply(stream, vec![frame]);
        self.checksums.protect_reply(stream, &mut frames);
        if let Some(reply) = self.answers.get_mut(&stream) {
            let (last, next) = oneshot::channel();
            let next = Some(next);
            // The peer may have disconnected.
            let _ = std::mem::replace(reply, last).send(Reply {
                next,
                ..frames.into()
            });
        }
    }
}
