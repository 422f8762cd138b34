//! The faults that a swarm can inject.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use crate::engine::process::Lateness;
use crate::engine::world::Restart;
use crate::net::rules::TransportFilter;

/// A node's index, which is stable across restarts.
pub type Slot = usize;

/// A fault and its time.
#[derive(Clone, PartialEq, Debug)]
pub struct Planned {
    /// The time since the start of the run.
    pub at: Duration,
    /// The fault.
    pub fault: Fault,
}

/// A fault. It refers to slots rather than processes, so removing one does not affect the others.
#[derive(Clone, PartialEq, Debug)]
pub enum Fault {
    /// The process crashes.
    Crash(Slot),
    /// The process is started again; it ends first if it runs.
    Restart(Slot, Restart),
    /// The node announces that it leaves, and ends.
    Leave(Slot),
    /// The process is suspended.
    Pause(Slot, Duration),
    /// The process is suspended and its incoming packets are dropped.
    Outage(Slot, Duration),
    /// Timers run, but nothing goes in or out.
    BlockIo(Slot, Duration),
    /// Short outages, one a second.
    DeafSlots(Slot, u32),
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
    /// The node receives nothing.
    Deafen(Slot, TransportFilter, Duration),
    /// Drops the node's outgoing traffic.
    Mute(Slot, TransportFilter, Duration),
    /// Datagrams from the first to the second wait, and come all at once.
    Hold(Slot, Slot, Duration),
    /// This share of the node's packets is lost, both ways.
    Lossy(Slot, f64, Duration),
    /// A second process with the node's name tries to join.
    Twin(Slot, Duration),
    /// All nodes join through one node at the same instant.
    Crowd(Slot),
    /// An operator has the first node forget the second.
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
        let place = match self {
            Fault::Crash(..) => 0,
            Fault::Restart(..) => 1,
            Fault::Leave(..) => 2,
            Fault::Pause(..) => 3,
            Fault::Outage(..) => 4,
            Fault::BlockIo(..) => 5,
            Fault::DeafSlots(..) => 6,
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
            Fault::Twin(..) => 18,
            Fault::Crowd(..) => 19,
            Fault::Forget(..) => 20,
        };
        Self::WORDS[place]
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.word())?;
        match self {
            Fault::Crash(slot) | Fault::Leave(slot) | Fault::Crowd(slot) => {
                write!(f, " {}", name(*slot))
            }
            Fault::Restart(slot, way) => write!(f, " {} {way}", name(*slot)),
            Fault::Pause(slot, length)
            | Fault::Outage(slot, length)
            | Fault::BlockIo(slot, length)
            | Fault::Starve(slot, length)
            | Fault::Twin(slot, length) => write!(f, " {} {length:?}", name(*slot)),
            Fault::DeafSlots(slot, times) => write!(f, " {} {times} times", name(*slot)),
            Fault::SlowTimers(slot, lateness, length) => {
                write!(f, " {} {lateness} {length:?}", name(*slot))
            }
            Fault::StepClock(slot, step) => write!(f, " {} {step:+} s", name(*slot)),
            Fault::Deploy(gap, way) => write!(f, " all, one per {gap:?}, {way}"),
            Fault::OneWayCut(from, to, carried, length) => {
                let carried = word_of(*carried);
                write!(f, " {} to {} {carried} {length:?}", name(*from), name(*to))
            }
            Fault::Cut(one, other, carried, length) => {
                let carried = word_of(*carried);
                write!(f, " {} {} {carried} {length:?}", name(*one), name(*other))
            }
            Fault::Partition(side, length) => {
                let side: Vec<_> = side.iter().map(|&slot| name(slot)).collect();
                write!(f, " {} {length:?}", side.join("+"))
            }
            Fault::Deafen(slot, carried, length) | Fault::Mute(slot, carried, length) => {
                write!(f, " {} {} {length:?}", name(*slot), word_of(*carried))
            }
            Fault::Hold(from, to, length) => {
                write!(f, " {} to {} {length:?}", name(*from), name(*to))
            }
            Fault::Forget(asked, whom) => {
                write!(f, " by {} of {}", name(*asked), name(*whom))
            }
            Fault::Lossy(slot, share, length) => {
                write!(f, " {} {:.0} % {length:?}", name(*slot), share * 100.0)
            }
        }
    }
}

/// The member's name at a slot.
#[must_use]
pub fn name(slot: Slot) -> String {
    format!("n{}", slot + 1)
}

/// The slot whose nodes have this name, from `n1` to `n255`.
pub(super) fn slot_of(name: &str) -> Option<Slot> {
    let number: u8 = name.strip_prefix('n')?.parse().ok()?;
    Slot::from(number).checked_sub(1)
}

fn word_of(carried: TransportFilter) -> &'static str {
    match carried {
        TransportFilter::Datagrams => "datagrams",
        TransportFilter::Streams => "streams",
        TransportFilter::Everything => "everything",
    }
}
