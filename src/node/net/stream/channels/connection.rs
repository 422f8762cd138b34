//! The two ends of a *channel*, and its frames. A channel is a long-lived TCP connection on the gossip port that
//! bypasses the protocol core. The lock service sends its requests and replies over channels.
//!
//! Frames are encrypted like gossip. Each carries a nonce from either side and its position in the
//! conversation, so a recorded frame is valid nowhere else:
//!
//! ```text
//! header (8) | type (1) | client nonce (16) | server nonce (16) | position (8) | more (1) | data
//! ```

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio::io::BufReader;
use tokio::net::TcpStream;
use tokio::sync::mpsc;

use super::{Channels, Nonce};
use crate::node::net::stream::nonces::Nonces;
use crate::node::net::stream::{read_frame, write_frame};
use crate::wire::Carrier;

/// The data per frame. A longer message takes several frames, and all but the last have `more` set.
const CHUNK_BYTES: usize = 128 * 1024;
/// Bounds the memory that a peer can make the receiver of one message allocate.
const MESSAGE_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Inbound channels that may wait for the listener. Further ones are closed.
const BACKLOG: usize = 128;

impl Channels {
    /// Starts taking inbound channels. Call it only once.
    pub(crate) fn listen(self: &Arc<Self>) -> Listener {
        let (sender, incoming) = mpsc::channel(BACKLOG);
        self.listener.get_or_init(|| sender);
        let channels = Arc::clone(self);
        Listener { channels, incoming }
    }

    /// Opens a channel. The handshake is one frame without data in each direction: the client's carries its nonce,
    /// and the server's adds its own.
    pub(crate) async fn connect(self: &Arc<Self>, address: SocketAddr) -> io::Result<Channel> {
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        let mut channel = Channel::new(Arc::clone(self), socket, random()?);
        channel.write(&[]).await?;
        let nonce = Nonce::try_from(channel.read().await?).map_err(|_| invalid())?;
        channel.prefix.extend(nonce);
        Ok(channel)
    }
}

/// The source of inbound channels.
pub(crate) struct Listener {
    channels: Arc<Channels>,
    incoming: mpsc::Receiver<(std::net::TcpStream, Nonce)>,
}

impl Listener {
    /// The next channel, which has yet to be [accepted](Channel::accept).
    pub(crate) async fn next(&mut self) -> Option<Channel> {
        loop {
            let (socket, nonce) = self.incoming.recv().await?;
            if let Ok(socket) = TcpStream::from_std(socket) {
                return Some(Channel::new(Arc::clone(&self.channels), socket, nonce));
            }
        }
    }
}

/// A connection whose ends take turns to send. It is unusable after an error or a cancelled call.
#[derive(Debug)]
pub(crate) struct Channel {
    channels: Arc<Channels>,
    socket: BufReader<TcpStream>,
    /// The start of every frame: the header, the type, and the nonces known so far. The server's nonce is appended
    /// during the handshake.
    prefix: Vec<u8>,
    /// The number of data frames in both directions.
    position: u64,
    /// Supplies the cipher's nonce for each frame. These are separate from the two nonces in `prefix`.
    frame_nonces: Nonces,
}

impl Channel {
    fn new(channels: Arc<Channels>, socket: TcpStream, client_nonce: Nonce) -> Self {
        Channel {
            prefix: [&channels.prefix[..], &client_nonce].concat(),
            channels,
            socket: BufReader::with_capacity(1024, socket),
            position: 0,
            frame_nonces: Nonces::default(),
        }
    }

    /// Completes the handshake of an inbound channel.
    pub(crate) async fn accept(&mut self) -> io::Result<()> {
        self.prefix.extend::<Nonce>(random()?);
        self.write(&[]).await
    }

    /// Whether the peer has neither closed the connection nor sent anything, so that a pooled channel can be reused.
    pub(crate) fn is_idle(&self) -> bool {
        let read = self.socket.get_ref().try_read(&mut [0]);
        read.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    }

    pub(crate) async fn send(&mut self, mut message: &[u8]) -> io::Result<()> {
        loop {
            let (chunk, rest) = message.split_at(message.len().min(CHUNK_BYTES));
            let position = self.advance();
            let more = [u8::from(!rest.is_empty())];
            self.write(&[&position[..], &more, chunk].concat()).await?;
            if rest.is_empty() {
                return Ok(());
            }
            message = rest;
        }
    }

    pub(crate) async fn receive(&mut self) -> io::Result<Vec<u8>> {
        let mut message = Vec::new();
        while message.len() < MESSAGE_BYTES_MAX {
            let body = self.read().await?;
            let expected_position = self.advance();
            let Some([more, chunk @ ..]) = body.strip_prefix(&expected_position) else {
                break;
            };
            message.extend_from_slice(chunk);
            if *more == 0 {
                return Ok(message);
            }
        }
        Err(invalid())
    }

    /// Counts a data frame, and returns its position as it appears on the wire.
    fn advance(&mut self) -> [u8; 8] {
        self.position += 1;
        self.position.to_be_bytes()
    }

    /// Sends `prefix` and `body` as one frame. The `None` below asks for no particular key, so the primary one is used.
    async fn write(&mut self, body: &[u8]) -> io::Result<()> {
        let frame = [&self.prefix[..], body].concat();
        let nonce = self.frame_nonces.draw(Carrier::Stream, &frame);
        let nonce = nonce.ok_or_else(|| io::Error::other("the random number generator failed"))?;
        let frame = self
            .channels
            .sealer()
            .seal(Carrier::Stream, None, nonce, frame);
        write_frame(&mut self.socket, &frame).await
    }

    /// Receives one frame, and returns what follows `prefix`. A frame of another channel has other nonces, and fails.
    async fn read(&mut self) -> io::Result<Vec<u8>> {
        let mut frame = read_frame(&mut self.socket)
            .await?
            .ok_or(io::ErrorKind::UnexpectedEof)?;
        let opened = self
            .channels
            .sealer()
            .open(Carrier::Stream, None, &mut frame);
        let frame = &frame[opened.map_err(|_| invalid())?.frame];
        Ok(frame
            .strip_prefix(&self.prefix[..])
            .ok_or_else(invalid)?
            .to_vec())
    }
}

fn invalid() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        "a frame does not belong to this channel",
    )
}

fn random<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|error| io::Error::other(error.to_string()))?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;
    use crate::util::test_clock;
    use crate::wire::{ClusterTag, Sealer, SealingMode};

    async fn pair() -> (Channel, Channel) {
        test_clock::pace();
        let channels = Channels::new(
            ClusterTag::of("test"),
            Sealer::new("test", None, SealingMode::Require),
        );
        let mut incoming = channels.listen();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = async {
            let (mut socket, _) = listener.accept().await.unwrap();
            let hello = read_frame(&mut socket).await.unwrap().unwrap();
            channels.claim(&hello).unwrap().0(socket);
            let mut channel = incoming.next().await.unwrap();
            channel.accept().await.unwrap();
            channel
        };
        let (client, server) =
            tokio::join!(channels.connect(listener.local_addr().unwrap()), server);
        (client.unwrap(), server)
    }

    #[tokio::test]
    async fn messages_span_frames() {
        let (mut client, mut server) = pair().await;
        for length in [0, CHUNK_BYTES, 3 * CHUNK_BYTES + 1] {
            let message = vec![7; length];
            let (sent, received) = tokio::join!(client.send(&message), server.receive());
            sent.unwrap();
            assert_eq!(received.unwrap(), message);
            std::mem::swap(&mut client, &mut server);
        }
    }

    #[tokio::test]
    async fn a_frame_is_valid_once_in_one_direction_of_one_channel() {
        async fn is_accepted(frame: &[u8], from: &mut Channel, to: &mut Channel) -> bool {
            write_frame(&mut from.socket, frame).await.unwrap();
            to.receive().await.is_ok()
        }
        let (mut client, mut server) = pair().await;
        client.send(b"renew").await.unwrap();
        let frame = read_frame(&mut server.socket).await.unwrap().unwrap();
        assert!(is_accepted(&frame, &mut client, &mut server).await);
        assert!(!is_accepted(&frame, &mut client, &mut server).await);
        assert!(!is_accepted(&frame, &mut server, &mut client).await);
        let (mut client, mut server) = pair().await;
        assert!(!is_accepted(&frame, &mut client, &mut server).await);
    }
}
