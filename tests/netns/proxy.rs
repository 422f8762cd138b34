//! A TCP proxy in front of a host's gossip port, like a sidecar or a port forwarder.

use std::io;
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use support::netns::Host;

const PORT: u16 = 7490;

/// A running proxy. It ends when dropped.
pub struct Proxy {
    disconnect: Sender<()>,
    thread: JoinHandle<()>,
}

impl Proxy {
    /// Intercepts the connections from other hosts to `backend`.
    pub fn start(host: &Host, backend: SocketAddr) -> Self {
        host.nft(&format!(
            "table ip proxy {{\nchain arriving {{\ntype nat hook prerouting priority -100;\n\
             iifname eth0 tcp dport {} redirect to :{PORT}\n}}\n}}\n",
            backend.port()
        ));
        let (disconnect, requests) = mpsc::channel();
        let thread = host.inside(move || {
            let listener = TcpListener::bind((backend.ip(), PORT)).unwrap();
            listener.set_nonblocking(true).unwrap();
            thread::spawn(move || serve(listener, backend, &requests))
        });
        Proxy { disconnect, thread }
    }

    /// Closes all connections, as an idle timeout does.
    pub fn disconnect(&self) {
        self.disconnect.send(()).unwrap();
    }

    /// Closes the listener and all connections.
    pub fn kill(self) {
        drop(self.disconnect);
        self.thread.join().unwrap();
    }
}

fn serve(listener: TcpListener, backend: SocketAddr, requests: &Receiver<()>) {
    let mut sockets: Vec<Arc<TcpStream>> = Vec::new();
    let close = |socket: Arc<TcpStream>| drop(socket.shutdown(Shutdown::Both));
    loop {
        match requests.recv_timeout(Duration::from_millis(5)) {
            Ok(()) => sockets.drain(..).for_each(close),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => break,
        }
        if let Ok((client, _)) = listener.accept()
            && let Ok(server) = TcpStream::connect(backend)
        {
            let (client, server) = (Arc::new(client), Arc::new(server));
            forward(Arc::clone(&client), Arc::clone(&server));
            forward(Arc::clone(&server), Arc::clone(&client));
            sockets.extend([client, server]);
        }
    }
    drop(listener);
    sockets.into_iter().for_each(close);
}

fn forward(from: Arc<TcpStream>, to: Arc<TcpStream>) {
    thread::spawn(move || {
        // An error ends the connection just as a FIN does.
        let _ = io::copy(&mut &*from, &mut &*to);
        let _ = to.shutdown(Shutdown::Write);
    });
}
