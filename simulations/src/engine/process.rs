//! A simulated process, which is one run of a node: its core (the protocol state machine), its
//! clock, its queues and the faults that affect it.
//!
//! World time is the simulation's true time. Each process reads it through its own [`Clock`].

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rumord::internals::protocol::{Config, Event, ExchangeId, Node, StreamId, Transmit};
use rumord::member::{Delivery, Generation, NodeId, NodeName};
use rumord::time::Instant;

use crate::engine::cipher::Cipher;
use crate::engine::disk::Disk;
pub use crate::engine::process_id::ProcessId;
use crate::engine::store::EventStore;
use crate::engine::streams::Frames;
use crate::net::link::exponential;
use crate::net::network::Packet;

/// The receive buffer of a paused process, in datagrams.
pub const SOCKET_PACKETS_MAX: usize = 2000;
/// The send buffer of a process with blocked IO: Linux's 212,992 bytes at 768 per datagram.
pub const UNSENT_PACKETS_MAX: usize = 277;

/// The execution state of the process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Condition {
    /// Running normally.
    Running,
    /// Suspended. Incoming packets are queued and timers fire late.
    Paused,
    /// Suspended, with incoming packets dropped.
    Outage,
    /// Timers run, but sending and receiving are blocked.
    IoBlocked,
    /// The process has ended.
    Stopped,
}

/// The timer delay of a process. Packets are still handled immediately.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Lateness {
    /// Timers are on time.
    None,
    /// Timers fire only at multiples of this interval, as with a coarse system timer.
    Grid(Duration),
    /// Each timer is late by an exponentially distributed time with this mean.
    Mean(Duration),
}

impl fmt::Display for Lateness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Lateness::None => f.write_str("on time"),
            Lateness::Grid(grid) => write!(f, "every {grid:?}"),
            Lateness::Mean(mean) => write!(f, "{mean:?} late"),
        }
    }
}

/// An input that waits in a process's inbox.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Arrival {
    /// A datagram.
    Datagram(Packet),
    /// Request frames on an incoming stream.
    Request {
        /// The stream.
        stream: StreamId,
        /// The caller.
        from: SocketAddr,
        /// The request.
        frames: Frames,
    },
    /// The answer on a stream that this process opened, and its end.
    Answer {
        /// The stream.
        exchange: ExchangeId,
        /// The answer.
        frames: Frames,
    },
    /// The end of an incoming stream.
    Closed {
        /// The stream.
        stream: StreamId,
    },
    /// The end of a stream that this process opened.
    Ended {
        /// The stream.
        exchange: ExchangeId,
    },
}

/// A process's monotonic clock: it starts anywhere, and may run too fast or too slow.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Clock {
    /// The start of the process, in world time.
    pub started: Instant,
    /// The clock's reading at that time.
    pub origin: Instant,
    /// Drift in parts per million; greater than -1,000,000.
    pub drift_ppm: i32,
}

impl Clock {
    /// Converts world time to this clock.
    #[must_use]
    pub fn local(&self, at: Instant) -> Instant {
        let elapsed = at.since(self.started);
        if self.drift_ppm == 0 {
            return self.origin + elapsed;
        }
        let elapsed = elapsed.as_nanos();
        self.origin + Duration::from_nanos((elapsed * self.rate() / 1_000_000) as u64)
    }

    /// The earliest world time at which this clock shows `local` or later.
    #[must_use]
    pub fn reaches(&self, local: Instant) -> Instant {
        let elapsed = local.since(self.origin);
        if self.drift_ppm == 0 {
            return self.started + elapsed;
        }
        let nanos = (elapsed.as_nanos() * 1_000_000).div_ceil(self.rate());
        self.started + Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }

    /// The ticks of this clock per million ticks of world time.
    fn rate(&self) -> u128 {
        (1_000_000 + i64::from(self.drift_ppm)).max(1) as u128
    }
}

/// Counts the changes of a process's [`Condition`]. A scheduled resume or stall carries the count,
/// and is ignored if the condition has changed since.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct ConditionEpoch(u64);

impl ConditionEpoch {
    pub(crate) fn advance(&mut self) {
        self.0 += 1;
    }
}

/// A deadline for which a random delay has been drawn.
#[derive(Clone, Copy)]
pub(crate) struct DelayedDeadline {
    /// The deadline, by the process's clock.
    deadline: Instant,
    /// The world time at which it fires.
    fires_at: Instant,
}

/// One run of a node.
pub struct Process {
    /// The process id.
    pub id: ProcessId,
    /// The member's name.
    pub name: NodeName,
    /// The cluster's name.
    pub cluster: String,
    /// The generation with which it started.
    pub generation: Generation,
    /// The node id.
    pub node_id: NodeId,
    /// The gossip address.
    pub address: SocketAddr,
    /// The join addresses.
    pub(crate) joins: Vec<SocketAddr>,
    /// The execution state of the process.
    pub condition: Condition,
    /// The core. A stopped process keeps its final state.
    pub node: Node,
    /// The parameters with which it started.
    pub(crate) config: Config,
    /// The monotonic clock.
    pub clock: Clock,
    /// The signed offset of its wall clock, in seconds.
    pub wall_ahead: i64,
    /// The timer delay.
    pub lateness: Lateness,
    /// Emitted events with their world time, except per-probe events.
    pub events: Vec<(Instant, Event)>,
    /// The user events in its data directory.
    pub store: EventStore,
    pub(crate) disk: Disk,
    /// The last sequence number published, by generation and delivery guarantee.
    pub(crate) sent: BTreeMap<(Generation, Delivery), u64>,
    /// The end of the process, in world time.
    pub(crate) ended_at: Option<Instant>,
    /// The process whose data directory this one started with.
    pub(crate) restored_from: Option<ProcessId>,
    pub(crate) epoch: ConditionEpoch,
    /// The end of its CPU starvation.
    pub(crate) starved_until: Option<Instant>,
    /// The last draw under [`Lateness::Mean`].
    pub(crate) delayed_deadline: Option<DelayedDeadline>,
    /// Encrypts and decrypts the process's frames.
    pub(crate) cipher: Cipher,
    /// The input that waits while the process is stalled or queued for a CPU.
    pub(crate) inbox: VecDeque<Arrival>,
    /// The output that waits while its IO is blocked.
    pub(crate) unsent: Vec<Transmit>,
}

impl Process {
    /// Whether it has not ended.
    #[must_use]
    pub fn is_up(&self) -> bool {
        self.condition != Condition::Stopped
    }

    /// Whether its timers run.
    pub(crate) fn runs(&self) -> bool {
        matches!(self.condition, Condition::Running | Condition::IoBlocked)
    }

    /// The world time at which its next deadline fires. The delay is drawn once per deadline.
    pub(crate) fn fires_at(&mut self, rng: &mut Xoshiro256PlusPlus) -> Instant {
        let deadline = self.node.next_deadline();
        let reached = self.clock.reaches(deadline);
        match (self.lateness, self.delayed_deadline) {
            (Lateness::None, _) => reached,
            (Lateness::Grid(grid), _) => next_multiple(reached, grid),
            (Lateness::Mean(_), Some(delayed)) if delayed.deadline == deadline => delayed.fires_at,
            (Lateness::Mean(mean), _) => {
                let fires_at = reached + exponential(mean, rng);
                self.delayed_deadline = Some(DelayedDeadline { deadline, fires_at });
                fires_at
            }
        }
    }

    /// Queues a message until IO is unblocked. A datagram is dropped if the send buffer is full.
    pub(crate) fn send_later(&mut self, transmit: Transmit) {
        let is_datagram = |transmit: &Transmit| matches!(transmit, Transmit::Datagram { .. });
        let waiting = || {
            self.unsent
                .iter()
                .filter(|unsent| is_datagram(unsent))
                .count()
        };
        if !is_datagram(&transmit) || waiting() < UNSENT_PACKETS_MAX {
            self.unsent.push(transmit);
        }
    }

    /// Datagrams that have arrived and were not handled yet.
    pub(crate) fn waiting_datagrams(&self) -> usize {
        let is_datagram = |arrival: &&Arrival| matches!(arrival, Arrival::Datagram(_));
        self.inbox.iter().filter(is_datagram).count()
    }
}

/// The first multiple of `grid` that is not before `at`.
fn next_multiple(at: Instant, grid: Duration) -> Instant {
    let grid = grid.as_nanos().max(1) as u64;
    Instant::from_nanos(at.as_nanos().div_ceil(grid).saturating_mul(grid))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn coarse_timers_fire_at_the_next_tick() {
        let grid = Duration::from_micros(15_625);
        for (at, tick) in [(0, 0), (1, 15_625_000), (15_625_000, 15_625_000)] {
            let fires = next_multiple(Instant::from_nanos(at), grid);
            assert_eq!(fires, Instant::from_nanos(tick), "{at}");
        }
        let never = next_multiple(Instant::FAR_FUTURE, grid);
        assert!(never >= Instant::from_nanos(u64::MAX - 15_625_000));
    }

    #[test]
    fn a_clock_reaches_an_instant_no_earlier_than_it_shows_it() {
        for drift_ppm in [-200, 0, 1, 77, 500_000] {
            let clock = Clock {
                started: Instant::from_nanos(5_000_000_003),
                origin: Instant::from_nanos(77_000_000_007),
                drift_ppm,
            };
            for nanos in [1, 999, 1_000_000_007, 86_400_000_000_001] {
                let local = clock.origin + Duration::from_nanos(nanos);
                let at = clock.reaches(local);
                assert!(clock.local(at) >= local, "{drift_ppm} {nanos}");
                let before = at.before(Duration::from_nanos(1));
                assert!(clock.local(before) < local || before < clock.started);
            }
        }
    }
}
