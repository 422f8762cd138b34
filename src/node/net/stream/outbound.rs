//! Outbound TCP connections, each carrying one request and its reply.
//!
//! The protocol core calls such a connection an *exchange*. The reply goes to the *driver*, the task that runs
//! the core.

use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, ReadBuf};
use tokio::sync::mpsc;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout};

use super::{ExchangeFault, StreamInput, read_frame, write_frames};
use crate::node::net::tcp::Dialer;
use crate::protocol::{ExchangeId, TRANSFER_TIME_MAX};

/// A request's time limit starts again if at least this many bytes arrived within it. A large reply thus survives a
/// slow link, but a peer cannot hold the connection with a trickle.
const PROGRESS_BYTES_MIN: usize = 4096;

#[derive(Debug)]
pub(in crate::node) struct Request {
    pub(in crate::node) exchange: ExchangeId,
    pub(in crate::node) to: SocketAddr,
    pub(in crate::node) frames: Vec<Vec<u8>>,
    pub(in crate::node) timeout: Duration,
}

/// Connects, sends the request, forwards the reply frames, and reports the end to the driver.
pub(in crate::node) async fn run(
    dialer: Dialer,
    request: Request,
    inputs: mpsc::Sender<StreamInput>,
) {
    let Request {
        exchange,
        to,
        frames,
        timeout: limit,
    } = request;
    let received = AtomicUsize::new(0);
    let work = transfer(&dialer, exchange, to, &frames, &inputs, &received);
    let outcome = while_progressing(limit, &received, work).await;

    let end = match outcome {
        Ok(Ok(())) => StreamInput::Ended { exchange },
        Ok(Err(fault)) => StreamInput::Failed {
            exchange,
            to,
            fault,
        },
        // `Failed` only adds a known cause for the operator, and a timeout reveals none.
        Err(_) => {
            tracing::debug!(%to, ?limit, "outbound TCP connection timed out");
            StreamInput::Ended { exchange }
        }
    };
    // An error means that the driver has stopped.
    let _ = inputs.send(end).await;
}

/// Runs `work` within `limit`, which is renewed for as long as enough bytes are `received`, but not after
/// `TRANSFER_TIME_MAX`.
async fn while_progressing<T>(
    limit: Duration,
    received: &AtomicUsize,
    work: impl Future<Output = T>,
) -> Result<T, Elapsed> {
    let mut work = pin!(work);
    let started = Instant::now();
    loop {
        let outcome = timeout(limit, &mut work).await;
        let is_stalled = received.swap(0, Relaxed) < PROGRESS_BYTES_MIN;
        if outcome.is_ok() || is_stalled || started.elapsed() >= TRANSFER_TIME_MAX {
            return outcome;
        }
    }
}

async fn transfer(
    dialer: &Dialer,
    exchange: ExchangeId,
    to: SocketAddr,
    frames: &[Vec<u8>],
    inputs: &mpsc::Sender<StreamInput>,
    received: &AtomicUsize,
) -> Result<(), ExchangeFault> {
    let log = |error: &io::Error| tracing::debug!(%to, %error, "outbound TCP connection failed");
    let connected = dialer.connect(to).await.inspect_err(log);
    let mut stream = connected.map_err(|error| ExchangeFault::Connect(error.kind()))?;

    let mut has_replied = false;
    let request = async {
        stream.set_nodelay()?;
        write_frames(&mut stream, frames).await?;

        let mut stream = Counted { stream, received };
        while let Some(frame) = read_frame(&mut stream).await? {
            has_replied = true;
            let reply = StreamInput::Reply {
                exchange,
                from: to,
                frame,
            };
            if inputs.send(reply).await.is_err() {
                break;
            }
        }
        Ok(())
    };
    if let Err(error) = request.await {
        log(&error);
    }

    // An error after the first frame is no fault here: the peer speaks gossip, and the core judges the partial
    // reply.
    has_replied.ok_or(ExchangeFault::NoGossip)
}

/// Counts the bytes read from a stream. Counting frames would not show progress, because one frame can take longer
/// than the time limit.
struct Counted<'a, S> {
    stream: S,
    received: &'a AtomicUsize,
}

impl<S: AsyncRead + Unpin> AsyncRead for Counted<'_, S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let result = Pin::new(&mut self.stream).poll_read(context, buffer);
        self.received
            .fetch_add(buffer.filled().len() - before, Relaxed);
        result
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_reply_may_be_slow_but_must_not_stall() {
        for (bytes_per_second, arrives) in [(2000, true), (10, false)] {
            let ((mut writer, stream), received) = (tokio::io::duplex(4096), &AtomicUsize::new(0));
            tokio::spawn(async move {
                writer.write_u32(100_000).await.unwrap();
                while writer.write_all(&vec![0; bytes_per_second]).await.is_ok() {
                    tokio::time::sleep(Duration::from_secs(1)).await;
                }
            });
            let (started, limit) = (Instant::now(), Duration::from_secs(10));
            let mut stream = Counted { stream, received };
            let outcome = while_progressing(limit, received, read_frame(&mut stream)).await;
            assert_eq!(
                (outcome.is_ok(), started.elapsed() > 2 * limit),
                (arrives, arrives)
            );
        }
    }
}
