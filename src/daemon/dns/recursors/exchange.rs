//! Sends one query to one recursor: over UDP, and over TCP if the response is truncated.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use domain::base::iana::OptRcode;
use thiserror::Error;
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::{interval, timeout};

use crate::daemon::dns::framing;
use crate::daemon::dns::upstream::{Query, Response};

/// The time that a recursor gets for each transport, as in Consul.
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);
/// The interval at which an unanswered datagram is sent again.
const RESEND_INTERVAL: Duration = Duration::from_millis(1200);
/// The receive buffer. It exceeds the advertised size, which some servers ignore.
const DATAGRAM_BYTES: usize = 4096;

#[derive(Debug, Error)]
pub(super) enum Failure {
    #[error("no response in time; check that it is reachable and does not forward to this agent")]
    Timeout,
    #[error("it answered {0}")]
    Code(OptRcode),
    #[error("{0}")]
    Io(#[from] io::Error),
}

/// Waits up to [`TIMEOUT`] for the first response. Each call has its own random port and ID.
pub(super) async fn exchange(recursor: SocketAddr, query: &Query) -> Result<Response, Failure> {
    let id = getrandom::u32().map_err(|error| io::Error::other(error.to_string()))? as u16;
    let bytes = query.encode(id);
    let bytes = bytes.ok_or_else(|| io::Error::other("the query cannot be encoded"))?;
    let accept = |reply: &[u8]| Some(query.accept(id, reply)?.map_err(Failure::Code));
    let response = timeout(TIMEOUT, over_udp(recursor, &bytes, accept)).await;
    let response = response.unwrap_or(Err(Failure::Timeout))?;
    if !response.is_truncated() {
        return Ok(response);
    }
    let whole = timeout(TIMEOUT, over_tcp(recursor, &bytes, accept)).await;
    match whole.unwrap_or(Err(Failure::Timeout)) {
        // Some networks block TCP to their name servers.
        Err(_) if response.has_answers() => Ok(response),
        whole => whole,
    }
}

async fn over_udp(
    recursor: SocketAddr,
    query: &[u8],
    accept: impl Fn(&[u8]) -> Option<Result<Response, Failure>>,
) -> Result<Response, Failure> {
    let any: IpAddr = match recursor {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).await?;
    // A connected socket receives only from the recursor, and learns of a closed port.
    socket.connect(recursor).await?;
    let mut sends = interval(RESEND_INTERVAL);
    let mut buffer = vec![0; DATAGRAM_BYTES];
    socket.send(query).await?;
    sends.reset();
    loop {
        tokio::select! {
            _ = sends.tick() => drop(socket.send(query).await?),
            length = socket.recv(&mut buffer) => {
                if let Some(result) = accept(&buffer[..length?]) {
                    return result;
                }
            }
        }
    }
}

async fn over_tcp(
    recursor: SocketAddr,
    query: &[u8],
    accept: impl Fn(&[u8]) -> Option<Result<Response, Failure>>,
) -> Result<Response, Failure> {
    let mut stream = TcpStream::connect(recursor).await?;
    framing::send(&mut stream, query).await?;
    let reply = framing::receive(&mut stream).await?;
    accept(&reply).unwrap_or_else(|| Err(io::Error::other("invalid response over TCP").into()))
}
