//! The sockets of an in-memory network, which follows tokio's clock.
//!
//! The crates turmoil and madsim offer such networks too, but bring their own runtimes. This one runs inside a
//! plain `#[tokio::test]`.
//!
//! A `TestNetwork` replaces only these sockets, the clock and the random seeds.

mod fabric;
mod pipe;

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::connection::Connection;
use crate::node::clock::TimeSource;
use crate::util::task::spawn_boxed;
use fabric::Fabric;
use pipe::Pipe;

/// Maximum unread datagrams, and unaccepted connections, per port. The bound is generous.
const QUEUE_MAX: usize = 4096;
/// The source port of all connections.
const EPHEMERAL_PORT: u16 = 49_152;

type Datagram = (Vec<u8>, SocketAddr);

/// The queues of a bound address. They close when its sockets are dropped.
#[derive(Clone, Debug)]
struct Port {
    datagrams: mpsc::Sender<Datagram>,
    connections: mpsc::Sender<(Pipe, IpAddr)>,
}

/// The state that all hosts of a network share.
#[derive(Debug)]
pub(in crate::node) struct Switch {
    pub(in crate::node) time: TimeSource,
    /// The conditions of the network, which decide the delay or loss of each packet.
    fabric: Arc<Mutex<Fabric>>,
    ports: Mutex<BTreeMap<SocketAddr, Port>>,
}

impl Switch {
    pub(in crate::node) fn new(seed: u64) -> Self {
        Switch {
            time: TimeSource::Virtual(Instant::now()),
            fabric: Arc::new(Mutex::new(Fabric::new(seed))),
            ports: Mutex::default(),
        }
    }

    pub(in crate::node) fn fabric(&self) -> MutexGuard<'_, Fabric> {
        self.fabric.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn ports(&self) -> MutexGuard<'_, BTreeMap<SocketAddr, Port>> {
        self.ports.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One host of an in-memory network.
#[derive(Clone, Debug)]
pub(crate) struct VirtualHost {
    pub(in crate::node) switch: Arc<Switch>,
    pub(in crate::node) ip: IpAddr,
}

impl VirtualHost {
    /// Binds `port` for UDP and TCP. If the host has crashed, this brings it up again.
    pub(super) fn bind(&self, port: u16) -> io::Result<(Socket, Listener)> {
        let address = SocketAddr::new(self.ip, port);
        let mut ports = self.switch.ports();
        // Entries are never removed. One whose queue is closed belongs to dropped sockets, so its port is free.
        if ports
            .get(&address)
            .is_some_and(|port| !port.datagrams.is_closed())
        {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        let (datagrams, queue) = mpsc::channel(QUEUE_MAX);
        let (connections, backlog) = mpsc::channel(QUEUE_MAX);
        ports.insert(
            address,
            Port {
                datagrams,
                connections,
            },
        );
        self.switch.fabric().crashed.remove(&self.ip);
        let socket = Socket {
            switch: Arc::clone(&self.switch),
            address,
            queue,
            first: None,
        };
        let host = self.clone();
        Ok((socket, Listener { host, backlog }))
    }

    /// Whether a node runs at `address`, even if a partition hides it.
    pub(super) fn has_node_at(&self, address: SocketAddr) -> bool {
        let ports = self.switch.ports();
        ports
            .get(&address)
            .is_some_and(|port| !port.datagrams.is_closed())
    }

    /// Connects in one round trip.
    pub(super) async fn connect(&self, to: SocketAddr) -> io::Result<Box<dyn Connection>> {
        let fabric = &self.switch.fabric;
        pipe::transmit(fabric, (self.ip, to.ip())).await?;
        pipe::transmit(fabric, (to.ip(), self.ip)).await?;
        let ports = self.switch.ports();
        // The connection is refused if nothing listens, or the queue of unaccepted connections is full.
        let slot = ports
            .get(&to)
            .and_then(|port| port.connections.try_reserve().ok());
        let slot = slot.ok_or(io::ErrorKind::ConnectionRefused)?;
        let [client, server] = pipe::pair(Arc::clone(fabric), (self.ip, to.ip()));
        slot.send((server, self.ip));
        Ok(Box::new(client))
    }
}

/// A UDP socket.
#[derive(Debug)]
pub(in crate::node) struct Socket {
    switch: Arc<Switch>,
    address: SocketAddr,
    queue: mpsc::Receiver<Datagram>,
    /// The datagram that `readable` has taken from the queue.
    first: Option<Datagram>,
}

impl Socket {
    pub(super) async fn readable(&mut self) {
        if self.first.is_none() {
            self.first = self.queue.recv().await;
        }
    }

    pub(super) fn try_receive(&mut self, mut buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        let next = self.first.take().or_else(|| self.queue.try_recv().ok());
        let (payload, from) = next.ok_or(io::ErrorKind::WouldBlock)?;
        // As with UDP, a datagram that exceeds the buffer is cut short.
        Ok((io::Write::write(&mut buffer, &payload)?, from))
    }

    pub(super) fn send(&self, payload: &[u8], to: SocketAddr) {
        // The fabric draws a random delay, or none if the datagram is lost.
        let Some(delay) = self.switch.fabric().draw((self.address.ip(), to.ip())) else {
            return;
        };
        let switch = Arc::clone(&self.switch);
        let datagram = (payload.to_vec(), self.address);
        spawn_boxed(async move {
            sleep(delay).await;
            if let Some(port) = switch.ports().get(&to) {
                // A full or closed socket loses the datagram.
                let _ = port.datagrams.try_send(datagram);
            }
        });
    }
}

/// A TCP listener.
#[derive(Debug)]
pub(in crate::node) struct Listener {
    pub(super) host: VirtualHost,
    backlog: mpsc::Receiver<(Pipe, IpAddr)>,
}

impl Listener {
    pub(super) async fn accept(&mut self) -> io::Result<(Box<dyn Connection>, SocketAddr)> {
        let (pipe, from) = self
            .backlog
            .recv()
            .await
            .ok_or(io::ErrorKind::NotConnected)?;
        Ok((Box::new(pipe), SocketAddr::new(from, EPHEMERAL_PORT)))
    }
}
