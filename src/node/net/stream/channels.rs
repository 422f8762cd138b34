//! *Channels*: long-lived request and reply connections on the gossip port, which bypass the protocol core. The
//! lock service uses them.
//!
//! This module is the driver's side: it keeps the keys current and hands over inbound connections.
//! Until something listens, a request for a channel goes to the core like any unknown message.

pub(in crate::node) mod connection;

use std::net::TcpStream;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use tokio::sync::mpsc;

use super::Handover;
use crate::wire;
use crate::wire::{CHANNEL_MESSAGE_TYPE, ClusterTag, Sealer};

type Nonce = [u8; 16];

/// Opens and accepts the channels of one node.
#[derive(Debug)]
pub(crate) struct Channels {
    /// The frame header and message type.
    prefix: Vec<u8>,
    /// Encrypts and decrypts frames with the current gossip keys.
    sealer: Mutex<Sealer>,
    /// Takes each inbound connection with its client's nonce.
    listener: OnceLock<mpsc::Sender<(TcpStream, Nonce)>>,
}

impl Channels {
    pub(in crate::node) fn new(cluster: ClusterTag, sealer: Sealer) -> Arc<Self> {
        let mut prefix = wire::head(cluster);
        prefix.push(CHANNEL_MESSAGE_TYPE);
        Arc::new(Channels {
            prefix,
            sealer: Mutex::new(sealer),
            listener: OnceLock::new(),
        })
    }

    pub(in crate::node) fn sealer(&self) -> MutexGuard<'_, Sealer> {
        self.sealer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Claims a connection if `frame`, which has been decrypted, opens a channel.
    pub(in crate::node) fn claim(&self, frame: &[u8]) -> Option<Handover> {
        let nonce = Nonce::try_from(frame.strip_prefix(&self.prefix[..])?).ok()?;
        let listener = self.listener.get()?.clone();
        Some(Handover(Box::new(move |socket| {
            // The listener may run on another runtime. An error closes the connection.
            if let Ok(socket) = socket.into_std() {
                let _ = listener.try_send((socket, nonce));
            }
        })))
    }
}
