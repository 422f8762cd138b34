//! *Watches*: the idle TCP connections through which nodes notice each other's exit.
//!
//! The kernel closes the connections of a process that exits. An orderly close therefore signals an exit, and a
//! node that ends a watch for another reason resets the connection or sends a last message.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};

use super::{Reply, StreamInput, read_frame, write_frame, write_frames};
use crate::node::net::connection::Connection;
use crate::node::net::tcp::Dialer;
use crate::protocol::{ExchangeId, StreamId, WatchEnd};

/// Keepalives preserve NAT and firewall state, and free the socket if the peer's host has failed.
const KEEPALIVE: Duration = Duration::from_secs(30);
/// The maximum number of frames from a watched member: its ack and its leave.
const REPLIES_MAX: usize = 2;

/// Connects to `to`, sends `frames` as they come, and reports replies and the end to the driver.
pub(in crate::node) async fn run_outgoing(
    dialer: Dialer,
    exchange: ExchangeId,
    to: SocketAddr,
    frames: mpsc::UnboundedReceiver<Vec<u8>>,
    inputs: mpsc::Sender<StreamInput>,
) {
    let end = match dialer.connect(to).await {
        Ok(socket) => match transfer(socket, exchange, to, frames, &inputs).await {
            Ok(()) => WatchEnd::Closed,
            Err(_) => WatchEnd::Failed,
        },
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => WatchEnd::Refused,
        Err(_) => WatchEnd::Failed,
    };

    tracing::debug!(%to, ?end, "watch ended");
    // An error means that the driver has stopped.
    let _ = inputs.send(StreamInput::WatchEnded { exchange, end }).await;
}

/// Returns `Ok` only if the peer closes the connection in an orderly way.
async fn transfer(
    socket: Box<dyn Connection>,
    exchange: ExchangeId,
    from: SocketAddr,
    mut frames: mpsc::UnboundedReceiver<Vec<u8>>,
    inputs: &mpsc::Sender<StreamInput>,
) -> io::Result<()> {
    configure(&*socket)?;
    let (mut reader, mut writer) = tokio::io::split(socket);

    let send = async {
        while let Some(frame) = frames.recv().await {
            write_frame(&mut writer, &frame).await?;
        }
        // The driver has closed the watch, which must not look like the peer's exit.
        Err(io::ErrorKind::ConnectionAborted.into())
    };

    let receive = async {
        // The range allows one extra read, which must find the end of the stream. A further frame is invalid.
        for _ in 0..=REPLIES_MAX {
            let Some(frame) = read_frame(&mut reader).await? else {
                return Ok(());
            };
            let reply = StreamInput::Reply {
                exchange,
                from,
                frame,
            };
            inputs.send(reply).await.map_err(io::Error::other)?;
        }
        Err(io::ErrorKind::InvalidData.into())
    };

    tokio::select! {
        biased;
        result = send => result,
        result = receive => result,
    }
}

/// An inbound connection that the core has accepted as a watch.
pub(super) struct Incoming {
    pub(crate) socket: Box<dyn Connection>,
    /// The answer to the handshake.
    pub(super) frames: Vec<Vec<u8>>,
    /// The reply with which the core ends the watch.
    pub(crate) last: oneshot::Receiver<Reply>,
}

impl Incoming {
    /// Holds the connection until either side ends it.
    pub(super) async fn hold(
        self,
        stream: StreamId,
        from: SocketAddr,
        inputs: &mpsc::Sender<StreamInput>,
    ) -> io::Result<()> {
        let Incoming {
            mut socket,
            frames,
            last,
        } = self;
        configure(&*socket)?;
        for frame in &frames {
            write_frame(&mut socket, frame).await?;
        }

        let receive = async {
            while let Some(frame) = read_frame(&mut socket).await? {
                let request = StreamInput::Request {
                    stream,
                    from,
                    frame,
                };
                inputs.send(request).await.map_err(io::Error::other)?;
            }
            Ok(())
        };
        let last = tokio::select! {
            biased;
            last = last => last,
            result = receive => return result,
        };

        match last {
            // Without a last message, only a reset can tell the watcher that this is not an exit.
            Ok(Reply { frames, .. }) if frames.is_empty() => socket.reset(),
            Ok(Reply { frames, .. }) => write_frames(&mut socket, &frames).await,
            // The node has stopped without leaving, which counts as an exit.
            Err(_) => Ok(()),
        }
    }
}

fn configure(socket: &dyn Connection) -> io::Result<()> {
    socket.set_nodelay()?;
    socket.set_keepalive(KEEPALIVE)
}
