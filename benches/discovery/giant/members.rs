//! Answers joins and probes on behalf of the scripted members.
//!
//! The members surround one real agent, and only replay recorded messages. Each ack repeats the ping's
//! fingerprint of the member table, so they appear to have the same table as the agent. They answer no
//! request for their full metadata, so a change reaches the agent only if it can apply the change's patch.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use rumord::internals::wire::{self, Ack, Gossip, Message, RecordUpdate, Update};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::runtime::Runtime;

use super::script::{self, Change, FIRST_IP, PORT};

/// The running members, which stop on drop.
pub struct Members {
    sockets: Vec<Arc<UdpSocket>>,
    runtime: Runtime,
}

/// The records and frames with which all scripted members answer the agent.
struct Shared {
    records: Vec<RecordUpdate>,
    /// The frames that answer a join.
    table: Vec<Vec<u8>>,
}

impl Members {
    pub fn start(records: Vec<RecordUpdate>) -> Self {
        // Each member has a socket.
        let maximum = getrlimit(Resource::Nofile).maximum;
        setrlimit(
            Resource::Nofile,
            Rlimit {
                current: maximum,
                maximum,
            },
        )
        .expect("raise the limit");

        // The table is split into parts of about half the largest frame.
        let record_bytes = wire::update_bytes(&Update::Record(records[0].clone()));
        let parts = records.chunks((wire::STREAM_FRAME_BYTES_MAX / 2).div_ceil(record_bytes));
        let last = parts.len() - 1;
        let frame =
            |(index, part)| script::encode(&script::table(&records[0], part, index == last));
        let table = parts.enumerate().map(frame).collect();

        let runtime = Runtime::new().expect("the runtime starts");
        let sockets = runtime.block_on(listen(Arc::new(Shared { records, table })));
        Members {
            sockets: sockets.expect("a socket for each member; raise `ulimit -Hn`"),
            runtime,
        }
    }

    /// Announces `change` from the socket of the member that owns the instance.
    pub fn send(&self, change: &Change, to: &str) {
        let sending = self.sockets[change.instance.owner].send_to(&change.datagram, to);
        self.runtime
            .block_on(sending)
            .expect("the datagram is sent");
    }
}

async fn listen(shared: Arc<Shared>) -> io::Result<Vec<Arc<UdpSocket>>> {
    let mut sockets = Vec::new();
    for member in 0..shared.records.len() {
        let socket = Arc::new(UdpSocket::bind(script::address(member)).await?);
        tokio::spawn(Arc::clone(&shared).serve_datagrams(member, Arc::clone(&socket)));
        sockets.push(socket);
    }

    // One listener serves all members. The local address of a stream tells which one was called.
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT)).await?;
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(Arc::clone(&shared).serve_stream(stream));
        }
    });
    Ok(sockets)
}

impl Shared {
    async fn serve_datagrams(
        self: Arc<Self>,
        member: usize,
        socket: Arc<UdpSocket>,
    ) -> io::Result<()> {
        let mut buffer = [0; 2048];
        loop {
            let (length, from) = socket.recv_from(&mut buffer).await?;
            for frame in self.answer(member, &buffer[..length]) {
                socket.send_to(&frame, from).await?;
            }
        }
    }

    async fn serve_stream(self: Arc<Self>, mut stream: TcpStream) -> io::Result<()> {
        let IpAddr::V4(ip) = stream.local_addr()?.ip() else {
            unreachable!("the listener has an IPv4 address");
        };

        let mut request = vec![0; stream.read_u32().await? as usize];
        stream.read_exact(&mut request).await?;
        for frame in self.answer((ip.to_bits() - FIRST_IP) as usize, &request) {
            stream.write_u32(frame.len() as u32).await?;
            stream.write_all(&frame).await?;
        }
        Ok(())
    }

    fn answer(&self, member: usize, request: &[u8]) -> Vec<Vec<u8>> {
        match script::decode(request) {
            Some(Message::Join(_)) => self.table.clone(),
            Some(Message::Ping(ping)) => {
                let mut sender = script::sender(&self.records[member]);
                let now = UNIX_EPOCH.elapsed().expect("the clock is set").as_secs();
                // The generation is the Unix time of the member's start, so this advances the version
                // once a second.
                sender.version.0 += now - sender.generation.0;
                let gossip = Gossip {
                    fingerprint: ping.gossip.fingerprint,
                    ..Gossip::default()
                };

                vec![script::encode(&Message::Ack(Ack {
                    sender,
                    seq: ping.seq,
                    period: ping.period,
                    gossip,
                }))]
            }
            _ => Vec::new(),
        }
    }
}
