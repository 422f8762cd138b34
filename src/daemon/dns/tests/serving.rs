//! The DNS server over real sockets.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use domain::base::Message;
use domain::base::iana::{OptRcode, Rtype};
use support::BOUND;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::{Response, large_cluster, question};
use crate::daemon::dns::{Options, Policy, Served, Sockets, serve};
use crate::daemon::os::listen::Endpoint;
use crate::daemon::services::cluster_catalog::View;
use crate::daemon::services::cluster_catalog::tests::offering;
use crate::node::Snapshot;
use crate::telemetry::Metrics;
use crate::util::test_clock;

pub(super) struct Server {
    pub(super) address: SocketAddr,
    pub(super) snapshot: Arc<Mutex<Arc<Snapshot>>>,
    metrics: Arc<Metrics>,
    _task: JoinSet<()>,
}

async fn start(snapshot: Snapshot) -> Server {
    start_at(([127, 0, 0, 1], 0).into(), snapshot).await
}

pub(super) fn loopback() -> Sockets {
    let address = ([127, 0, 0, 1], 0).into();
    Sockets::bind(Endpoint::among(address, &[])).expect("free ports")
}

async fn start_at(address: SocketAddr, snapshot: Snapshot) -> Server {
    let sockets = Sockets::bind(Endpoint::among(address, &[])).expect("free ports");
    start_on(vec![sockets], snapshot, "rumord", Options::default())
}

/// Serves `zone`. The server's `address` is that of the first sockets.
pub(super) fn start_on(
    sockets: Vec<Sockets>,
    snapshot: Snapshot,
    zone: &str,
    options: Options,
) -> Server {
    test_clock::pace();
    let address = sockets[0].address;
    let snapshot = Arc::new(Mutex::new(Arc::new(snapshot)));
    let table = Arc::clone(&snapshot);
    let metrics = Arc::new(Metrics::new());
    let served = Served {
        table: Arc::new(move || View::of(&table.lock().expect("unpoisoned"))),
        zone: zone.parse().expect("a zone"),
        policy: Policy::default(),
        metrics: Arc::clone(&metrics),
    };
    let mut task = JoinSet::new();
    let (sender, receiver) = tokio::sync::mpsc::unbounded_channel();
    for pair in sockets {
        sender.send(pair).expect("an open channel");
    }
    task.spawn(serve(receiver, served, options));
    Server {
        address,
        snapshot,
        metrics,
        _task: task,
    }
}

impl Server {
    /// A connected socket, which ignores late datagrams for an earlier owner of its port.
    pub(super) async fn client(&self) -> UdpSocket {
        let socket = UdpSocket::bind("127.0.0.1:0").await.expect("a free port");
        socket.connect(self.address).await.expect("connects");
        socket
    }

    pub(super) async fn by_datagram(&self, bytes: &[u8]) -> Response {
        let socket = self.client().await;
        socket.send(bytes).await.expect("sent");
        let mut buffer = vec![0; 65_536];
        let received = timeout(BOUND, socket.recv(&mut buffer)).await;
        let length = received.expect("in time").expect("received");
        Response(Message::from_octets(buffer[..length].to_vec()).expect("a message"))
    }

    pub(super) async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.address).await.expect("connects")
    }

    pub(super) fn count(&self, outcome: &str) -> f64 {
        self.metric("rumord_dns_queries_total", outcome)
    }

    pub(super) fn metric(&self, name: &str, outcome: &str) -> f64 {
        let text = self
            .metrics
            .render(&self.snapshot.lock().expect("unpoisoned"));
        let series = format!("{name}{{outcome=\"{outcome}\"}} ");
        let value = text.lines().find_map(|line| line.strip_prefix(&series));
        value
            .expect("the series is there")
            .parse()
            .expect("a number")
    }
}

pub(super) async fn send(stream: &mut TcpStream, bytes: &[u8]) {
    let length = u16::try_from(bytes.len()).expect("short").to_be_bytes();
    stream
        .write_all(&[&length, bytes].concat())
        .await
        .expect("sent");
}

pub(super) async fn receive(stream: &mut TcpStream) -> Response {
    let read = async {
        let length = stream.read_u16().await.expect("a length");
        let mut bytes = vec![0; usize::from(length)];
        stream.read_exact(&mut bytes).await.expect("all of it");
        bytes
    };
    let bytes = timeout(BOUND, read).await.expect("in time");
    Response(Message::from_octets(bytes).expect("a message"))
}

#[tokio::test]
async fn udp_truncates_and_tcp_does_not() {
    let server = start(large_cluster(100)).await;
    let bytes = question("_web._tcp.service.rumord.", Rtype::SRV, None);
    let cut = server.by_datagram(&bytes).await;
    assert!(cut.0.header().tc() && cut.counts()[0] > 0);
    let mut stream = server.connect().await;
    // Pipeline two queries.
    send(&mut stream, &bytes).await;
    send(
        &mut stream,
        &question("nobody.node.rumord.", Rtype::A, None),
    )
    .await;
    assert_eq!(receive(&mut stream).await.counts()[0], 100);
    assert_eq!(receive(&mut stream).await.code(), OptRcode::NXDOMAIN);
    assert_eq!(server.count("truncated"), 1.0);
    assert_eq!(server.count("answered"), 1.0);
    assert_eq!(server.count("no-name"), 1.0);
}

#[tokio::test]
async fn responses_use_the_latest_snapshot() {
    let server = start(offering()).await;
    let bytes = question("db.service.rumord.", Rtype::A, None);
    assert_eq!(server.by_datagram(&bytes).await.texts(), ["10.0.0.1"]);
    let mut next = offering();
    next.members[0].address = Some(([10, 9, 9, 9], 7480).into());
    *server.snapshot.lock().expect("unpoisoned") = Arc::new(next);
    assert_eq!(server.by_datagram(&bytes).await.texts(), ["10.9.9.9"]);
}

/// Replying to a response could create a loop.
#[tokio::test]
async fn responses_are_ignored() {
    let server = start(offering()).await;
    let mut bytes = question("db.service.rumord.", Rtype::A, None);
    bytes[2] |= 0x80;
    let socket = server.client().await;
    socket.send(&bytes).await.expect("sent");
    // Datagrams are answered one after the other: the second is answered, the first was not.
    bytes[2] &= 0x7f;
    bytes[0] = 0x77;
    socket.send(&bytes).await.expect("sent");
    let mut buffer = [0; 512];
    let received = timeout(BOUND, socket.recv(&mut buffer)).await;
    received.expect("in time").expect("received");
    assert_eq!(buffer[0], 0x77);
    assert_eq!(server.count("ignored"), 1.0);
}

#[tokio::test]
async fn the_oldest_connection_is_closed_at_the_limit() {
    let sockets = [loopback(), loopback()];
    let addresses = sockets.each_ref().map(|sockets| sockets.address);
    let _server = start_on(sockets.into(), offering(), "rumord", Options::default());
    let bytes = question("db.service.rumord.", Rtype::A, None);
    let mut streams = Vec::new();
    // All addresses share the limit.
    for address in addresses.iter().cycle().take(129) {
        let mut stream = TcpStream::connect(address).await.expect("connects");
        send(&mut stream, &bytes).await;
        assert_eq!(receive(&mut stream).await.code(), OptRcode::NOERROR);
        streams.push(stream);
    }
    let mut rest = Vec::new();
    let ended = timeout(BOUND, streams[0].read_to_end(&mut rest)).await;
    let _ = ended.expect("the first was ended");
    send(&mut streams[1], &bytes).await;
    assert_eq!(receive(&mut streams[1]).await.code(), OptRcode::NOERROR);
}

/// Resolvers accept a response only from the address they queried.
#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn an_answer_comes_from_the_address_that_was_asked() {
    let bytes = question("db.service.rumord.", Rtype::A, None);
    for (all, asked) in [
        ("0.0.0.0:0", "127.0.0.2"),
        ("[::]:0", "127.0.0.3"),
        ("[::]:0", "::1"),
    ] {
        let server = start_at(all.parse().expect("an address"), offering()).await;
        let asked = SocketAddr::new(asked.parse().expect("an address"), server.address.port());
        let own = if asked.is_ipv4() {
            "127.0.0.1:0"
        } else {
            "[::1]:0"
        };
        let socket = UdpSocket::bind(own).await.expect("a free port");
        // A connected socket receives only from this address.
        socket.connect(asked).await.expect("it is of this host");
        socket.send(&bytes).await.expect("sent");
        let received = timeout(BOUND, socket.recv(&mut [0; 512])).await;
        received.expect("in time").expect("received");
    }
}

#[tokio::test]
async fn a_taken_port_is_an_error() {
    let server = start(offering()).await;
    let error = Sockets::bind(Endpoint::among(server.address, &[]))
        .err()
        .expect("taken");
    assert_eq!(error.kind(), std::io::ErrorKind::AddrInUse);
}
