//! Outbound TCP connections, each carrying one request and its reply.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::timeout;

use super::stream::{StreamInput, read_frame, write_frames};
use super::tcp::Dialer;
use crate::protocol::ExchangeId;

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
    let outcome = timeout(limit, transfer(&dialer, exchange, to, &frames, &inputs)).await;
    let end = match &outcome {
        Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => {
            StreamInput::Refused { exchange }
        }
        _ => StreamInput::Ended { exchange },
    };
    match outcome {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::debug!(%to, %error, "outbound TCP connection failed"),
        Err(_) => tracing::debug!(%to, ?limit, "outbound TCP connection timed out"),
    }
    // An error means that the driver has stopped.
    let _ = inputs.send(end).await;
}

async fn transfer(
    dialer: &Dialer,
    exchange: ExchangeId,
    to: SocketAddr,
    frames: &[Vec<u8>],
    inputs: &mpsc::Sender<StreamInput>,
) -> io::Result<()> {
    let mut stream = dialer.connect(to).await?;
    stream.set_nodelay()?;
    write_frames(&mut stream, frames).await?;
    while let Some(frame) = read_frame(&mut stream).await? {
        if inputs
            .send(StreamInput::Reply {
                exchange,
                from: to,
                frame,
            })
            .await
            .is_err()
        {
            break;
        }
    }
    Ok(())
}
