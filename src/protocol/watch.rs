//! Detects process exits through idle TCP connections.
//!
//! The kernel closes a process's sockets as soon as it exits. Each node therefore holds a *watch* on the two members
//! that follow it in the order of name hashes ([`outgoing`]), and accepts those of its predecessors ([`incoming`]).
//! After the handshake a watch carries no data, because unread bytes would turn the kernel's FIN into a reset. This
//! module only reports what the sockets show; `membership` verifies it.
//!
//! Each agent keeps about four idle TCP connections for this, with a keepalive every 30 s.
//!
//! The handshake is a ping with the watcher's nonce, an ack that echoes it and adds another, and a message that echoes
//! that one. The nonces are fresh, so a replay cannot hold a connection.

mod incoming;
mod outgoing;
#[cfg(test)]
mod tests;

use std::time::Duration;

use super::context::{Context, RunState};
use super::gossip::bare_gossip;
use super::interface::effects::{Notification, WatchAction};
use crate::member::NameHash;
use crate::wire::{Gossip, WatchHandshake};
use incoming::IncomingWatches;
use outgoing::OutgoingWatches;

pub use outgoing::WatchSignal;

// For the test of the table in `limits`.
#[cfg(test)]
pub use incoming::WATCHERS_MAX;

/// The time for connecting and completing the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// The watches of a node in both directions.
#[derive(Clone, Debug, Default)]
pub struct Watches {
    /// Whether the driver, which does the I/O for this deterministic core, executes [`WatchAction`]s.
    pub enabled: bool,
    /// Whether a member may have joined or restarted since the watches were last chosen.
    is_outdated: bool,
    pub outgoing: OutgoingWatches,
    pub incoming: IncomingWatches,
}

impl Watches {
    /// Brings the watches into line with the member table. A node has none unless it is `Ready`: a member that is
    /// neither joining nor leaving.
    pub fn follow_table(&mut self, cx: &mut Context) {
        if self.enabled && cx.run_state == RunState::Ready {
            self.is_outdated = false;
            self.outgoing.follow_ring(cx);
            self.incoming.sweep(cx);
        } else {
            self.reset(cx);
        }
    }

    /// Records that the record of `member` has changed.
    pub fn note_member(&mut self, cx: &Context, member: NameHash) {
        self.is_outdated |= self.enabled && cx.table.is_active(member);
    }

    /// Watches new successors without waiting for the next probe period. Without a watch, a node whose peers all fall
    /// silent cannot tell whether they have exited or a firewall has cut it off.
    pub fn follow_arrivals(&mut self, cx: &mut Context) {
        if self.is_outdated && cx.run_state == RunState::Ready {
            self.follow_table(cx);
        }
    }

    /// Closes all watches, and tells the watchers why.
    pub fn on_leave(&mut self, cx: &mut Context) {
        self.incoming.announce_leave(cx);
        self.reset(cx);
    }

    /// Closes all watches.
    pub fn reset(&mut self, cx: &mut Context) {
        self.outgoing.close_all(cx);
        self.incoming.close_all(cx);
    }
}

fn request(cx: &mut Context, action: WatchAction) {
    cx.notify(Notification::Watch(action));
}

/// A gossip section that carries only `handshake`.
fn handshake_gossip(cx: &Context, handshake: WatchHandshake) -> Gossip {
    let mut gossip = bare_gossip(cx, Vec::new());
    gossip.extensions.push(handshake.to_extension());
    gossip
}
