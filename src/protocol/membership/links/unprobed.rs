//! Withholds the refutations of a node that no probe reaches.
//!
//! Behind NAT, a node can send and get replies although its advertised address leads nowhere. Those replies tell it
//! that it is suspect or dead. By refuting each such *verdict*, it would stay in discovery and keep its share of the
//! hash ring, which assigns the keys of applications to members. A withheld refutation need not be stored, because the
//! next ping carries the verdict again.
//!
//! The node still lists itself as alive, because its own clients reach its services. It sets [`Attribute::Unreachable`]
//! instead, so that it no longer considers itself the owner of any key.
//!
//! Its keys have no owner from the first unrefuted suspicion until its death, like those of a crashed host.
//!
//! A node withholds nothing if it was probed within the pause tolerance. It also keeps refuting while peers have
//! yet to fetch one of its events, so that the event is not lost.
//!
//! The node returns briefly whenever it publishes an at-least-once event. Two agents behind the same NAT probe each
//! other, so they keep refuting their verdicts, and their status flaps.

use std::net::SocketAddr;

use crate::member::Attribute;
use crate::protocol::context::Context;
use crate::protocol::gossip::Disseminator;
use crate::protocol::metadata;
use crate::time::Instant;

/// The refutations that a node sends from one address without receiving a ping. A single suspicion may be bad luck.
const REFUTATIONS_MAX: u32 = 2;

/// The refutations since the latest incoming ping or published event.
#[derive(Clone, Debug, Default)]
pub struct Unprobed {
    /// The time of that ping or event.
    since: Instant,
    refutations: u32,
    /// The advertised address at the latest refutation.
    address: Option<SocketAddr>,
    /// Whether peers must fetch an event from this node. They would declare it lost after the node's death.
    awaits_fetch: bool,
    /// Whether the latest verdict has gone without a refutation.
    has_withheld: bool,
}

impl Unprobed {
    pub fn on_ping(&mut self, now: Instant) {
        self.since = now;
        self.refutations = 0;
        self.awaits_fetch = false;
    }

    /// Resumes the refutations after this node has published an event. Peers would ignore the event while they list the
    /// node as dead.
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
        self.has_withheld = false;
    }

    pub fn on_withheld_refutation(&mut self) {
        self.has_withheld = true;
    }

    /// Sets or removes [`Attribute::Unreachable`]. A node without peers never has it, because it must own all keys.
    pub fn publish(&mut self, cx: &mut Context, gossip: &mut Disseminator) {
        // The attribute ends as soon as this node would refute again.
        self.has_withheld &= self.is_withholding(cx);

        let is_unreachable = self.has_withheld && !cx.table.active().is_empty();
        // The attribute is a flag, so its value is empty.
        let value = is_unreachable.then_some("");
        // This fails only if the tags have left no room.
        let _ = metadata::update_attribute(cx, gossip, Attribute::Unreachable, value);
    }

    pub fn is_withholding(&self, cx: &Context) -> bool {
        // The count alone is not enough, because packet loss can cause several suspicions between two pings. A new
        // address gets a new chance.
        self.refutations >= REFUTATIONS_MAX
            && !self.awaits_fetch
            && cx.now.since(self.since) > cx.config.pause_tolerance
            && self.address == cx.address_of(cx.local.hash)
    }
}
