//! Withholds the refutations of a node that no probe reaches.
//!
//! Behind NAT, a node can send and get replies although its advertised address leads nowhere. It learns of
//! each verdict from those replies, and by refuting them it would stay in discovery and on the ring.
//! A withheld refutation need not be stored, because the next ping carries the verdict again.

use std::net::SocketAddr;

use crate::protocol::context::Context;
use crate::time::Instant;

/// The refutations that a node sends from one address without receiving a ping.
const REFUTATIONS_MAX: u32 = 2;

/// The refutations since the latest incoming ping or published event.
#[derive(Clone, Debug, Default)]
pub(super) struct Unprobed {
    since: Instant,
    refutations: u32,
    /// The advertised address at the latest refutation.
    address: Option<SocketAddr>,
    /// Whether peers must fetch an event from this node. They would declare it lost after the node's death.
    awaits_fetch: bool,
}

impl Unprobed {
    pub fn on_ping(&mut self, now: Instant) {
        self.since = now;
        self.refutations = 0;
        self.awaits_fetch = false;
    }

    /// Resumes the refutations, because peers ignore the retries of a dead member's event.
    pub fn on_event(&mut self, now: Instant, needs_fetch: bool) {
        self.since = now;
        self.refutations = 0;
        self.awaits_fetch |= needs_fetch;
    }

    pub fn on_refutation(&mut self, cx: &Context) {
        let address = cx.address_of(cx.local.hash);
        if std::mem::replace(&mut self.address, address) != address {
            self.refutations = 0;
        }
        self.refutations += 1;
    }

    pub fn is_withholding(&self, cx: &Context) -> bool {
        // Packet loss can cause several suspicions between two pings.
        self.refutations >= REFUTATIONS_MAX
            && !self.awaits_fetch
            && cx.now.since(self.since) > cx.config.pause_tolerance
            && self.address == cx.address_of(cx.local.hash)
    }
}
