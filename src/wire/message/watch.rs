//! The handshake that turns a TCP connection into a *watch*: an idle connection whose closing tells the watcher that
//! the member's process has exited.
//!
//! Each side echoes the other's nonce, so a replay cannot complete it.
//!
//! ```text
//!  watcher --Ping  nonce a----------> member
//!          <--Ack  nonce b, echo a---
//!          --News           echo b-->
//! ```

use crate::member::NodeId;
use crate::wire::{Extension, Gossip};

/// One step of the handshake. An unused nonce or echo is 0.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct WatchHandshake {
    /// The node id of the watched member.
    pub node_id: NodeId,
    pub nonce: u64,
    pub echo: u64,
}

impl Extension {
    /// A step of the handshake for exit detection. Sent on TCP only.
    pub const WATCH: u16 = 13;
}

impl WatchHandshake {
    pub fn to_extension(self) -> Extension {
        let words = [self.node_id.0, self.nonce, self.echo];
        Extension {
            tag: Extension::WATCH,
            bytes: words.map(u64::to_be_bytes).concat().into(),
        }
    }

    /// The handshake in `gossip`, if there is a well-formed one.
    pub fn find(gossip: &Gossip) -> Option<Self> {
        let mut extensions = gossip.extensions.iter();
        let extension = extensions.find(|extension| extension.tag == Extension::WATCH)?;
        let (&[node_id, nonce, echo], []) = extension.bytes.as_chunks::<8>() else {
            return None;
        };
        Some(WatchHandshake {
            node_id: NodeId(u64::from_be_bytes(node_id)),
            nonce: u64::from_be_bytes(nonce),
            echo: u64::from_be_bytes(echo),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_handshake_has_a_fixed_layout() {
        let handshake = WatchHandshake {
            node_id: NodeId(1),
            nonce: 2,
            echo: 3,
        };
        let extension = handshake.to_extension();
        let expected = [1, 2, 3].map(|last| [0, 0, 0, 0, 0, 0, 0, last]).concat();
        assert_eq!((extension.tag, extension.bytes.to_vec()), (13, expected));
        let find = |extension| {
            WatchHandshake::find(&Gossip {
                extensions: vec![extension].into(),
                ..Gossip::default()
            })
        };
        assert_eq!(find(extension), Some(handshake));
        assert_eq!(find(Extension::mark(13)), None);
    }
}
