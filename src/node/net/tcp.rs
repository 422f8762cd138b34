//! Accepts and opens connections, on the system's network or in memory.

use std::io;
use std::net::SocketAddr;

use tokio::net::{TcpListener, TcpStream};

use super::connection::Connection;
use super::memory::{self, VirtualHost};

#[derive(Debug)]
pub(in crate::node) enum Listener {
    System(TcpListener),
    Memory(memory::Listener),
}

/// Opens connections from the host of a [`Listener`].
#[derive(Clone, Debug)]
pub(in crate::node) enum Dialer {
    System,
    Memory(VirtualHost),
}

impl Listener {
    pub(super) async fn accept(&mut self) -> io::Result<(Box<dyn Connection>, SocketAddr)> {
        match self {
            Listener::System(listener) => {
                let (socket, from) = listener.accept().await?;
                Ok((Box::new(socket), from))
            }
            Listener::Memory(listener) => listener.accept().await,
        }
    }

    pub(in crate::node) fn dialer(&self) -> Dialer {
        match self {
            Listener::System(_) => Dialer::System,
            Listener::Memory(listener) => Dialer::Memory(listener.host.clone()),
        }
    }
}

impl Dialer {
    pub(super) async fn connect(&self, to: SocketAddr) -> io::Result<Box<dyn Connection>> {
        match self {
            Dialer::System => Ok(Box::new(TcpStream::connect(to).await?)),
            Dialer::Memory(host) => host.connect(to).await,
        }
    }
}
