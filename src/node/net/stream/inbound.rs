//! Serves inbound TCP connections.
//!
//! A slow peer cannot delay others. Every frame has a deadline, and at the connection limit the
//! oldest incomplete request is evicted, starting with those that have sent no frame. A normal request arrives within
//! one round trip, so it is rarely the oldest.
//!
//! Most connections carry one request and its reply. A *watch* instead stays open and idle, so that the peer
//! notices when this process exits. A *channel*, as the lock service uses, is handed over and leaves this module.
//!
//! The frames go to the *driver*, the task that runs the protocol core. Its `Reply` says which kind a connection is.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

use super::accept_errors::Refusals;
use super::{Handover, Reply, StreamInput, read_frame, watch, write_frames};
use crate::node::net::connection::Connection;
use crate::node::net::tcp::Listener;
use crate::node::net::udp::canonical;
use crate::protocol::{StreamId, TRANSFER_TIME_MAX};
use crate::util::sorted::SortedMap;
use crate::util::task::SpawnBoxed;

/// Maximum concurrent connections.
const STREAMS_MAX: usize = 256;
/// Timeout for receiving one frame.
const FRAME_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for receiving a whole request and preparing its reply.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum frames per request. The bound is generous, and only stops a peer that never ends its request.
const FRAMES_MAX: usize = 4096;

/// How far an incomplete request has come. Silent connections are evicted first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Progress {
    Silent,
    HasFrame,
}

/// The senders that evict connections when dropped, in the order of eviction. Older streams have lower ids.
type Evictions = SortedMap<(Progress, StreamId), oneshot::Sender<()>>;

/// The connections with an incomplete request.
#[derive(Debug, Default)]
struct IncompleteRequests(Mutex<Evictions>);

impl IncompleteRequests {
    fn lock(&self) -> MutexGuard<'_, Evictions> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a connection. The receiver resolves when it is evicted.
    fn enter(&self, stream: StreamId) -> oneshot::Receiver<()> {
        let (evict, evicted) = oneshot::channel();
        self.lock().insert((Progress::Silent, stream), evict);
        evicted
    }

    fn note_frame(&self, stream: StreamId) {
        let mut incomplete = self.lock();
        if let Some(evict) = incomplete.remove(&(Progress::Silent, stream)) {
            incomplete.insert((Progress::HasFrame, stream), evict);
        }
    }

    /// Exempts a connection from eviction.
    fn leave(&self, stream: StreamId) {
        let mut incomplete = self.lock();
        incomplete.remove(&(Progress::Silent, stream));
        incomplete.remove(&(Progress::HasFrame, stream));
    }

    fn evict_oldest(&self) {
        if let Some(((_, stream), _)) = self.lock().pop_first() {
            tracing::debug!(?stream, "evicting a slow TCP connection");
        }
    }
}

/// Accepts connections until the driver stops, then closes them all.
pub(in crate::node) async fn serve(mut listener: Listener, inputs: mpsc::Sender<StreamInput>) {
    let mut streams = JoinSet::new();
    tokio::select! {
        biased;
        () = inputs.closed() => {}
        () = accept(&mut listener, &inputs, &mut streams) => {}
    }
    drop(listener);
    streams.shutdown().await;
}

/// Serves each accepted connection in a task of `streams`.
async fn accept(
    listener: &mut Listener,
    inputs: &mpsc::Sender<StreamInput>,
    streams: &mut JoinSet<()>,
) {
    let permits = Arc::new(Semaphore::new(STREAMS_MAX));
    let incomplete = Arc::new(IncompleteRequests::default());
    let mut refusals = Refusals::new("a gossip connection");
    let mut stream_number = 0;

    loop {
        match listener.accept().await {
            Ok((stream, from)) => {
                let from = canonical(from);
                if permits.available_permits() == 0 {
                    incomplete.evict_oldest();
                }
                let Ok(permit) = Arc::clone(&permits).acquire_owned().await else {
                    return;
                };
                // Finished tasks stay in the set until they are joined.
                while streams.try_join_next().is_some() {}

                stream_number += 1;
                let inputs = inputs.clone();
                let incomplete = Arc::clone(&incomplete);
                streams.spawn_boxed(async move {
                    serve_stream(
                        StreamId(stream_number),
                        stream,
                        from,
                        &inputs,
                        &incomplete,
                        permit,
                    )
                    .await;
                });
            }
            Err(error) => refusals.endure(&error).await,
        }
    }
}

async fn serve_stream(
    stream: StreamId,
    socket: Box<dyn Connection>,
    from: SocketAddr,
    inputs: &mpsc::Sender<StreamInput>,
    incomplete: &IncompleteRequests,
    permit: OwnedSemaphorePermit,
) {
    let evicted = incomplete.enter(stream);
    let served = transfer(stream, socket, from, inputs, incomplete, evicted);
    match timeout(TRANSFER_TIME_MAX, served).await {
        Ok(Ok(None)) => {}
        Ok(Ok(Some(watch))) => {
            // The core has its own limit for watches, so they do not count towards `STREAMS_MAX`.
            drop(permit);
            if let Err(error) = watch.hold(stream, from, inputs).await {
                tracing::debug!(%from, %error, "inbound watch failed");
            }
        }
        Ok(Err(error)) => tracing::debug!(%from, %error, "inbound TCP connection failed"),
        Err(_) => tracing::debug!(%from, "inbound TCP connection timed out"),
    }

    incomplete.leave(stream);
    // An error means that the driver has stopped.
    let _ = inputs.send(StreamInput::Closed { stream }).await;
}

/// Serves one request. Returns the connection if it becomes a watch.
async fn transfer(
    stream: StreamId,
    mut socket: Box<dyn Connection>,
    from: SocketAddr,
    inputs: &mpsc::Sender<StreamInput>,
    incomplete: &IncompleteRequests,
    evicted: oneshot::Receiver<()>,
) -> io::Result<Option<watch::Incoming>> {
    socket.set_nodelay()?;
    socket.limit_unsent();

    let (reply, mut answer) = oneshot::channel();
    let opened = StreamInput::Opened { stream, reply };
    if inputs.send(opened).await.is_err() {
        return Ok(None);
    }

    // The core may answer before the peer has finished sending, as it does for a watch.
    let deadline = Instant::now() + REQUEST_TIMEOUT;
    let reply = tokio::select! {
        biased;
        answer = &mut answer => answer,
        read = timeout_at(deadline, read_requests(stream, from, &mut socket, inputs, incomplete)) => {
            match read?? {
                // An empty request is a health check or a port scan.
                0 => return Ok(None),
                _ => {
                    // The request is complete, and must not be evicted while it awaits its reply.
                    incomplete.leave(stream);
                    timeout_at(deadline, answer).await?
                }
            }
        }
        _ = evicted => return Err(io::ErrorKind::TimedOut.into()),
    };
    incomplete.leave(stream);

    let Ok(Reply {
        frames,
        next,
        handover,
    }) = reply
    else {
        // The core sent no reply.
        return Ok(None);
    };

    // The connection becomes a channel, and `take` passes it to its new owner.
    if let Some(Handover(take)) = handover {
        if let Some(socket) = socket.into_tcp() {
            take(socket);
        }
        return Ok(None);
    }
    match next {
        // A further reply will follow, so the connection stays open as a watch until then.
        Some(last) => Ok(Some(watch::Incoming {
            socket,
            frames,
            last,
        })),
        None => write_frames(&mut socket, &frames).await.map(|()| None),
    }
}

/// Forwards all request frames to the driver and returns their number.
async fn read_requests(
    stream: StreamId,
    from: SocketAddr,
    reader: &mut Box<dyn Connection>,
    inputs: &mpsc::Sender<StreamInput>,
    incomplete: &IncompleteRequests,
) -> io::Result<usize> {
    for count in 0..FRAMES_MAX {
        let Some(frame) = timeout(FRAME_TIMEOUT, read_frame(reader)).await?? else {
            return Ok(count);
        };
        incomplete.note_frame(stream);

        let request = StreamInput::Request {
            stream,
            from,
            frame,
        };
        if inputs.send(request).await.is_err() {
            return Ok(count);
        }
    }

    Err(io::Error::new(
        io::ErrorKind::InvalidData,
        "a request has too many frames",
    ))
}
