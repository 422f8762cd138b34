//! The faults that a swarm can inject, and the names and addresses of the nodes that they strike.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use crate::engine::process::Lateness;
use crate::engine::world::Restart;
use crate::net::rules::TransportFilter;

/// A node's index, which is stable across restarts.
pub type Slot = usize;

/// The coverage label of an announced restart.
pub(crate) const ANNOUNCE_RESTART: &str = "announce-restart";

/// A fault. It refers to slots rather than processes, so removing one does not affect the others.
#[derive(Clone, PartialEq, Debug)]
pub enum Fault {
    /// The process crashes.
    Crash(Slot),
    /// The node restarts. A process that still runs is stopped first.
    Restart(Slot, Restart),
    /// The node leaves gracefully, and its process exits.
    Leave(Slot),
    /// The process is suspended.
    Pause(Slot, Duration),
    /// The process is suspended and its incoming packets are dropped.
    Outage(Slot, Duration),
    /// Timers run, but nothing goes in or out.
    BlockIo(Slot, Duration),
    /// This many short outages, one a second.
    ShortOutages(Slot, u32),
    /// The process is starved of CPU.
    Starve(Slot, Duration),
    /// The process's timers are late.
    SlowTimers(Slot, Lateness, Duration),
    /// The host's wall clock is stepped by this many seconds.
    StepClock(Slot, i64),
    /// Restarts all nodes on their hosts, one at a time at this interval.
    Deploy(Duration, Restart),
    /// Blocks traffic from the first node to the second.
    OneWayCut(Slot, Slot, TransportFilter, Duration),
    /// Blocks traffic between two nodes in both directions.
    Cut(Slot, Slot, TransportFilter, Duration),
    /// Partitions these nodes from all others.
    Partition(BTreeSet<Slot>, Duration),
    /// Drops the node's incoming traffic.
    Deafen(Slot, TransportFilter, Duration),
    /// Drops the node's outgoing traffic.
    Mute(Slot, TransportFilter, Duration),
    /// Holds back datagrams from the first node to the second, and then delivers them all at once.
    Hold(Slot, Slot, Duration),
    /// This share of the node's packets is lost, both ways.
    Lossy(Slot, f64, Duration),
    /// A second process with the node's name tries to join.
    Duplicate(Slot, Duration),
    /// All nodes join through one node at the same instant.
    JoinAll(Slot),
    /// An operator tells the first node to forget the second.
    Forget(Slot, Slot),
}

impl Fault {
    /// All coverage labels.
    pub const WORDS: [&'static str; 21] = [
        "crash",
        "restart",
        "leave",
        "pause",
        "outage",
        "block-io",
        "deaf-slots",
        "starve",
        "slow-timers",
        "clock-step",
        "deploy",
        "one-way-cut",
        "cut",
        "partition",
        "deafen",
        "mute",
        "hold",
        "lossy",
        "twin",
        "crowd",
        "forget",
    ];

    /// The coverage label.
    #[must_use]
    pub fn word(&self) -> &'static str {
        let index = match self {
            Fault::Crash(..) => 0,
            Fault::Restart(..) => 1,
            Fault::Leave(..) => 2,
            Fault::Pause(..) => 3,
            Fault::Outage(..) => 4,
            Fault::BlockIo(..) => 5,
            Fault::ShortOutages(..) => 6,
            Fault::Starve(..) => 7,
            Fault::SlowTimers(..) => 8,
            Fault::StepClock(..) => 9,
            Fault::Deploy(..) => 10,
            Fault::OneWayCut(..) => 11,
            Fault::Cut(..) => 12,
            Fault::Partition(..) => 13,
            Fault::Deafen(..) => 14,
            Fault::Mute(..) => 15,
            Fault::Hold(..) => 16,
            Fault::Lossy(..) => 17,
            Fault::Duplicate(..) => 18,
            Fault::JoinAll(..) => 19,
            Fault::Forget(..) => 20,
        };
        Self::WORDS[index]
    }
}

/// The member's name at a slot.
#[must_use]
pub fn name(slot: Slot) -> String {
    format!("n{}", slot + 1)
}

/// The slot whose nodes have this name, from `n1` to `n255`.
pub(crate) fn slot_of(name: &str) -> Option<Slot> {
    let number: u8 = name.strip_prefix('n')?.parse().ok()?;
    Slot::from(number).checked_sub(1)
}

/// The address of a slot's first process.
pub(crate) fn first_address(slot: Slot) -> SocketAddr {
    ([10, 99, 0, slot as u8 + 1], 7480).into()
}
