//! An in-memory connection. Like TCP, it turns packet loss into delay.

use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, ReadBuf};
use tokio::time::sleep;

use super::fabric::{Fabric, Link};
use crate::node::net::connection::Connection;
use crate::util::task::spawn_boxed;

/// Maximum bytes in flight in each direction.
const WINDOW_BYTES: usize = 64 * 1024;
/// The delay that a lost segment causes. It equals Linux's minimum retransmission timeout.
const RETRANSMIT_AFTER: Duration = Duration::from_millis(200);
/// Maximum transmissions of a segment before the connection fails, which takes a minute.
const TRANSMISSIONS_MAX: u32 = 300;

/// One end of a connection.
#[derive(Debug)]
pub(super) struct Pipe {
    stream: DuplexStream,
    /// Whether the end of the stream is an error. Both ends share it.
    is_reset: Arc<AtomicBool>,
}

/// Waits until a segment has crossed `link`. For each transmission, the `fabric` draws a random delay, or `None` if
/// the segment is lost.
pub(super) async fn transmit(fabric: &Mutex<Fabric>, link: Link) -> io::Result<()> {
    for _ in 0..TRANSMISSIONS_MAX {
        let delay = fabric
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .draw(link);
        sleep(delay.unwrap_or(RETRANSMIT_AFTER)).await;
        if delay.is_some() {
            return Ok(());
        }
    }
    Err(io::ErrorKind::TimedOut.into())
}

/// Creates the ends at `from` and at `to`, and the task that carries data between them.
pub(super) fn pair(fabric: Arc<Mutex<Fabric>>, (from, to): Link) -> [Pipe; 2] {
    let is_reset = Arc::new(AtomicBool::new(false));
    // Each end is one half of a duplex stream. The task below holds the other halves, `near` and `far`, and copies
    // between them with the link's delay.
    let [(client, near), (server, far)] = [(); 2].map(|()| {
        let (stream, wire) = tokio::io::duplex(WINDOW_BYTES);
        let is_reset = Arc::clone(&is_reset);
        (Pipe { stream, is_reset }, wire)
    });
    spawn_boxed(async move {
        let (mut near_reader, mut near_writer) = tokio::io::split(near);
        let (mut far_reader, mut far_writer) = tokio::io::split(far);
        let forth = carry(&fabric, (from, to), &mut near_reader, &mut far_writer);
        let back = carry(&fabric, (to, from), &mut far_reader, &mut near_writer);
        if tokio::try_join!(forth, back).is_err() {
            is_reset.store(true, Ordering::Relaxed);
        }
    });
    [client, server]
}

/// Copies one direction until either end closes it. Fails if the link stays down.
async fn carry(
    fabric: &Mutex<Fabric>,
    link: Link,
    reader: &mut (impl AsyncRead + Unpin),
    writer: &mut (impl AsyncWrite + Unpin),
) -> io::Result<()> {
    let mut segment = vec![0; WINDOW_BYTES];
    loop {
        let bytes = reader.read(&mut segment).await?;
        // The end of the stream, a read of 0 bytes, has to cross the link too.
        transmit(fabric, link).await?;
        if bytes == 0 || writer.write_all(&segment[..bytes]).await.is_err() {
            return writer.shutdown().await;
        }
    }
}

impl Connection for Pipe {
    fn reset(self: Box<Self>) -> io::Result<()> {
        self.is_reset.store(true, Ordering::Relaxed);
        Ok(())
    }
}

impl AsyncRead for Pipe {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        let has_ended = buffer.filled().len() == before;
        if has_ended && self.is_reset.load(Ordering::Relaxed) {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Pipe {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, data)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
