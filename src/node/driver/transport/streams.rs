//! The tasks of all TCP connections, and the channels to them.
//!
//! An *exchange* is an outbound connection, and a *stream* an inbound one. Most carry one request and its reply. A
//! *watch* stays open and idle, so that its end reveals the exit of the peer's process.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::{AbortHandle, JoinHandle, JoinSet};

use crate::node::net::stream::{Reply, StreamInput, inbound, outbound, watch};
use crate::node::net::tcp::{Dialer, Listener};
use crate::protocol::{ExchangeId, StreamId};
use crate::util::task::{SpawnBoxed, spawn_boxed};

/// Capacity of the channel from the connection tasks. When it is full, they stop reading, which slows their peers.
const INPUTS_MAX: usize = 256;
/// Maximum concurrent outbound requests, which bounds the file descriptors that they take. Further ones fail at once
/// and are retried.
const OUTBOUND_MAX: usize = 64;

/// Moves frames to and from connections without looking at them.
pub(super) struct Streams {
    inputs: mpsc::Receiver<StreamInput>,
    input_sender: mpsc::Sender<StreamInput>,
    dialer: Dialer,
    acceptor: JoinHandle<()>,
    /// The inbound connections that await a reply.
    replies: BTreeMap<StreamId, oneshot::Sender<Reply>>,
    outbound_tasks: JoinSet<()>,
    outbound_permits: Arc<Semaphore>,
    watches: BTreeMap<ExchangeId, OutgoingWatch>,
}

struct OutgoingWatch {
    /// It needs no bound, because the core sends at most two frames on a watch.
    frames: mpsc::UnboundedSender<Vec<u8>>,
    task: AbortHandle,
}

impl Streams {
    /// Starts accepting connections on the current runtime.
    pub(crate) fn new(listener: Listener) -> Self {
        let (input_sender, inputs) = mpsc::channel(INPUTS_MAX);
        Streams {
            dialer: listener.dialer(),
            acceptor: spawn_boxed(inbound::serve(listener, input_sender.clone())),
            inputs,
            input_sender,
            replies: BTreeMap::new(),
            outbound_tasks: JoinSet::new(),
            outbound_permits: Arc::new(Semaphore::new(OUTBOUND_MAX)),
            watches: BTreeMap::new(),
        }
    }

    pub(crate) async fn next_input(&mut self) -> Option<StreamInput> {
        self.inputs.recv().await
    }

    pub(crate) fn queued_input(&mut self) -> Option<StreamInput> {
        self.inputs.try_recv().ok()
    }

    /// Registers an inbound connection.
    pub(crate) fn insert(&mut self, stream: StreamId, reply: oneshot::Sender<Reply>) {
        self.replies.insert(stream, reply);
    }

    pub(crate) fn remove(&mut self, stream: StreamId) {
        self.replies.remove(&stream);
    }

    /// Sends the last reply on `stream`. Returns whether the connection awaited one.
    pub(crate) fn reply(&mut self, stream: StreamId, reply: impl Into<Reply>) -> bool {
        let Some(sender) = self.replies.remove(&stream) else {
            return false;
        };
        // The peer may have disconnected.
        let _ = sender.send(reply.into());
        true
    }

    /// Sends `frames` on `stream` and keeps it open as a watch until the last reply.
    pub(super) fn accept_watch(&mut self, stream: StreamId, frames: Vec<Vec<u8>>) {
        // `reply` uses up the stream's sender, so the task is given a second channel for the last reply.
        let (last_sender, last_receiver) = oneshot::channel();
        let reply = Reply {
            next: Some(last_receiver),
            ..frames.into()
        };
        if self.reply(stream, reply) {
            self.insert(stream, last_sender);
        }
    }

    /// Sends `request` on a new connection.
    pub(crate) fn open(&mut self, request: outbound::Request) {
        let dialer = self.dialer.clone();
        let inputs = self.input_sender.clone();
        let permits = Arc::clone(&self.outbound_permits);

        self.spawn(async move {
            match permits.try_acquire_owned() {
                Ok(_permit) => outbound::run(dialer, request, inputs).await,
                Err(_) => {
                    let exchange = request.exchange;
                    // An error means that the driver has stopped.
                    let _ = inputs.send(StreamInput::Ended { exchange }).await;
                }
            }
        });
    }

    pub(super) fn connect_watch(&mut self, exchange: ExchangeId, to: SocketAddr) {
        let (frames, queue) = mpsc::unbounded_channel();
        let dialer = self.dialer.clone();
        let inputs = self.input_sender.clone();
        let task = self.spawn(watch::run_outgoing(dialer, exchange, to, queue, inputs));
        self.watches
            .insert(exchange, OutgoingWatch { frames, task });
    }

    pub(super) fn send_on_watch(&self, exchange: ExchangeId, frames: Vec<Vec<u8>>) {
        if let Some(watch) = self.watches.get(&exchange) {
            for frame in frames {
                // If the connection has ended, its task has reported that.
                let _ = watch.frames.send(frame);
            }
        }
    }

    pub(super) fn close_watch(&mut self, exchange: ExchangeId) {
        if let Some(watch) = self.watches.remove(&exchange) {
            watch.task.abort();
        }
    }

    fn spawn(&mut self, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        // The set keeps finished tasks until they are joined.
        while self.outbound_tasks.try_join_next().is_some() {}
        self.outbound_tasks.spawn_boxed(task)
    }

    /// Closes the listener and all connections, and waits for their tasks.
    pub(crate) async fn end(&mut self) {
        // Closing the channel stops the acceptor.
        self.inputs.close();
        self.replies.clear();

        // A runtime that shuts down cancels the task, which is not a failure.
        if let Err(error) = (&mut self.acceptor).await
            && error.is_panic()
        {
            tracing::error!(%error, "the TCP accept task failed");
        }

        self.outbound_tasks.shutdown().await;
    }
}

impl Drop for Streams {
    fn drop(&mut self) {
        self.acceptor.abort();
    }
}
