//! A DNS client. It sends one query to one name server: over UDP, and over TCP if the response is truncated.

pub(crate) mod framing;

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use domain::base::Header;
use domain::base::iana::OptRcode;
use thiserror::Error;
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::{interval, timeout};

use super::address::interfaces::wildcard_like;

/// The interval at which an unanswered datagram is sent again.
const RESEND_INTERVAL: Duration = Duration::from_millis(1200);

pub(crate) struct Client {
    /// The time that the server gets for each transport.
    pub(crate) timeout: Duration,
    /// The size of the receive buffer for UDP.
    pub(crate) datagram_bytes: usize,
}

pub(crate) enum Reply<T> {
    Whole(T),
    /// The response over UDP was truncated, and TCP failed for this reason. Some networks block TCP to their name
    /// servers, so the caller may have to use the part.
    Truncated(T, Failure),
}

#[derive(Debug, Error)]
pub(crate) enum Failure {
    #[error("no response in time; check that it is reachable and does not forward to this agent")]
    Timeout,
    #[error("it answered {0}")]
    Code(OptRcode),
    #[error("{0}")]
    Io(#[from] io::Error),
}

/// An ID for a query, which a forger cannot predict.
pub(crate) fn random_id() -> io::Result<u16> {
    let bits = getrandom::u32().map_err(|error| io::Error::other(error.to_string()))?;
    Ok(bits as u16)
}

impl Client {
    /// Sends `query` from a new random port, and waits for the first message that `accept` takes for its response.
    /// `accept` returns `None` for a message that is malformed, late or forged, and an error code to give up.
    pub(crate) async fn exchange<T>(
        &self,
        server: SocketAddr,
        query: &[u8],
        accept: impl Fn(&[u8]) -> Option<Result<T, OptRcode>>,
    ) -> Result<Reply<T>, Failure> {
        let udp = timeout(self.timeout, self.over_udp(server, query, &accept));
        let (header, response) = udp.await.unwrap_or(Err(Failure::Timeout))?;
        let is_truncated = header.tc();
        if !is_truncated {
            return Ok(Reply::Whole(response));
        }

        let tcp = timeout(self.timeout, over_tcp(server, query, &accept));
        Ok(match tcp.await.unwrap_or(Err(Failure::Timeout)) {
            Ok(whole) => Reply::Whole(whole),
            Err(failure) => Reply::Truncated(response, failure),
        })
    }

    async fn over_udp<T>(
        &self,
        server: SocketAddr,
        query: &[u8],
        accept: impl Fn(&[u8]) -> Option<Result<T, OptRcode>>,
    ) -> Result<(Header, T), Failure> {
        let socket = UdpSocket::bind((wildcard_like(server.ip()), 0)).await?;
        // A connected socket receives only from the server, and learns of a closed port.
        socket.connect(server).await?;
        let mut resends = interval(RESEND_INTERVAL);
        let mut buffer = vec![0; self.datagram_bytes];
        socket.send(query).await?;
        // An interval's first tick is immediate, which would send the query twice.
        resends.reset();
        loop {
            tokio::select! {
                _ = resends.tick() => drop(socket.send(query).await?),
                length = socket.recv(&mut buffer) => {
                    if let Some(response) = accept(&buffer[..length?]) {
                        let header = *Header::for_message_slice(&buffer);
                        return Ok((header, response.map_err(Failure::Code)?));
                    }
                }
            }
        }
    }
}

async fn over_tcp<T>(
    server: SocketAddr,
    query: &[u8],
    accept: impl Fn(&[u8]) -> Option<Result<T, OptRcode>>,
) -> Result<T, Failure> {
    let mut stream = TcpStream::connect(server).await?;
    framing::send(&mut stream, query).await?;
    let bytes = framing::receive(&mut stream).await?;
    let response = accept(&bytes).ok_or_else(|| io::Error::other("invalid response over TCP"))?;
    response.map_err(Failure::Code)
}
