//! Notices that the advertised address does not lead to this node.
//!
//! Members then suspect it again and again, although none of their pings has arrived. A node that was
//! paused or cut off is suspected too, but receives pings as soon as it can refute that.

use crate::api::{Problem, ProblemKind as Kind};
use crate::node::Snapshot;
use crate::protocol::Direction;
use crate::wire::MessageKind;

/// The suspicions that the node must have refuted without receiving a ping. A single one may follow a pause, before the
/// next ping arrives.
const REFUTATIONS_MIN: u64 = 2;

/// The node's counters when a ping had last arrived.
#[derive(Default)]
pub(crate) struct AddressWatch {
    pings: u64,
    refutations: u64,
}

impl AddressWatch {
    pub(crate) fn review(&mut self, snapshot: &Snapshot) -> Option<Problem> {
        let stats = &snapshot.node.stats;
        let received = stats.messages.iter().filter(|&((direction, kind, _), _)| {
            direction == Direction::Received && kind == MessageKind::Ping
        });
        let pings = received.map(|(_, count)| count).sum();
        // A ping proves that the address works, and a node without peers expects none. Either restarts the count.
        if pings != self.pings || !snapshot.has_peers() {
            (self.pings, self.refutations) = (pings, stats.refutations);
        }
        let address = snapshot.member(snapshot.local.as_str())?.address?;
        (stats.refutations >= self.refutations + REFUTATIONS_MIN).then(|| {
            Problem::new(
                Kind::AddressUnreachable,
                "Members cannot reach this node's advertised address",
                format!("none of their probes to {address} arrives, so they will hold it dead until one does"),
                format!(
                    "correct --advertise, or allow incoming UDP and TCP on port {}",
                    address.port()
                ),
            )
        })
    }
}
