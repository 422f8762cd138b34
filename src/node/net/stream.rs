//! Length-prefixed framing on TCP, and the inputs that connection tasks send to the driver.
//!
//! A *stream* is an inbound connection, and an *exchange* is an outbound one.

pub(crate) mod accept_errors;
pub(crate) mod channels;
pub(crate) mod inbound;
pub(crate) mod nonces;
pub(crate) mod outbound;
pub(crate) mod watch;

use std::net::SocketAddr;
use std::time::Duration;
use std::{fmt, io};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::protocol::{ExchangeId, StreamId, WatchEnd};
use crate::wire::STREAM_FRAME_BYTES_MAX;

/// Timeout for writing one chunk, in case the peer stops reading. A slow link takes seconds to
/// free enough of the kernel's buffer.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(10);
const CHUNK_BYTES: usize = 16 * 1024;

/// A message from a connection task to the driver.
#[derive(Debug)]
pub(in crate::node) enum StreamInput {
    /// A peer has connected. Its reply goes to `reply`.
    Opened {
        stream: StreamId,
        reply: oneshot::Sender<Reply>,
    },
    /// A frame of a peer's request.
    Request {
        stream: StreamId,
        from: SocketAddr,
        frame: Vec<u8>,
    },
    /// An inbound connection has closed.
    Closed { stream: StreamId },
    /// A frame that answers a request of this node.
    Reply {
        exchange: ExchangeId,
        from: SocketAddr,
        frame: Vec<u8>,
    },
    /// An outbound connection has ended.
    Ended { exchange: ExchangeId },
    /// An outbound connection has ended without a reply, before its timeout.
    Failed {
        exchange: ExchangeId,
        to: SocketAddr,
        fault: ExchangeFault,
    },
    /// The connection of an outgoing watch has ended. A watch is an idle connection that reveals a peer's exit.
    WatchEnded { exchange: ExchangeId, end: WatchEnd },
}

/// The reason why an outbound connection got no reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::node) enum ExchangeFault {
    Connect(io::ErrorKind),
    /// The peer accepted the connection, but sent no valid frame.
    NoGossip,
}

/// The driver's reply on an inbound connection.
#[derive(Debug)]
pub(in crate::node) struct Reply {
    pub(in crate::node) frames: Vec<Vec<u8>>,
    /// If set, the connection stays open as a watch, which reveals this node's exit, until this further reply
    /// arrives.
    pub(in crate::node) next: Option<oneshot::Receiver<Reply>>,
    /// If set, the connection gets no frames. It becomes a *channel*, which bypasses the protocol core, as for locks.
    pub(in crate::node) handover: Option<Handover>,
}

/// Takes over an inbound connection in place of a reply.
pub(in crate::node) struct Handover(pub(super) Box<dyn FnOnce(TcpStream) + Send + Sync>);

impl fmt::Debug for Handover {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Handover")
    }
}

impl From<Handover> for Reply {
    fn from(handover: Handover) -> Self {
        Reply {
            handover: Some(handover),
            ..Vec::new().into()
        }
    }
}

impl From<Vec<Vec<u8>>> for Reply {
    fn from(frames: Vec<Vec<u8>>) -> Self {
        Reply {
            frames,
            next: None,
            handover: None,
        }
    }
}

/// Writes `frames` and closes the sending side.
pub(in crate::node) async fn write_frames(
    writer: &mut (impl AsyncWrite + Unpin),
    frames: &[Vec<u8>],
) -> io::Result<()> {
    for frame in frames {
        write_frame(writer, frame).await?;
    }
    writer.shutdown().await
}

/// Writes one frame with its length prefix.
pub(super) async fn write_frame(
    writer: &mut (impl AsyncWrite + Unpin),
    frame: &[u8],
) -> io::Result<()> {
    let length = u32::try_from(frame.len()).map_err(io::Error::other)?;
    let bytes = [&length.to_be_bytes(), frame].concat();
    for chunk in bytes.chunks(CHUNK_BYTES) {
        timeout(CHUNK_TIMEOUT, writer.write_all(chunk)).await??;
    }
    Ok(())
}

/// The next frame; `None` when the peer has closed its side.
pub(in crate::node) async fn read_frame(
    reader: &mut (impl AsyncRead + Unpin),
) -> io::Result<Option<Vec<u8>>> {
    let mut length = [0; 4];
    match reader.read_exact(&mut length).await {
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        Err(error) => return Err(error),
    }
    let length = usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX);
    if length > STREAM_FRAME_BYTES_MAX {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "a frame exceeds its limit",
        ));
    }
    // Grow with the data, so that a false length allocates nothing.
    let mut frame = Vec::new();
    reader.take(length as u64).read_to_end(&mut frame).await?;
    if frame.len() < length {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(Some(frame))
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    /// grafana/dskit#192, weaveworks/weave#445, #3795, asynkron/protoactor-dotnet#1058: a peer with
    /// a permanent zero window blocked its sender indefinitely.
    #[tokio::test(start_paused = true)]
    async fn writing_to_a_zero_window_times_out() {
        let (mut writer, _peer) = tokio::io::duplex(4 * CHUNK_BYTES);
        let frames = vec![vec![0; 3 * CHUNK_BYTES]; 2];
        let began = Instant::now();
        let written = timeout(CHUNK_TIMEOUT * 10, write_frames(&mut writer, &frames)).await;
        let error = written.expect("in time").expect_err("nobody reads");
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        assert_eq!(began.elapsed(), CHUNK_TIMEOUT);
    }
}
