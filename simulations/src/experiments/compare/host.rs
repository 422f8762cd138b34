//! Addresses, stalls and partitions for foca, SWIM and Lifeguard, which do not run in rumord's
//! simulated world.

use std::collections::{BTreeSet, VecDeque};
use std::net::{SocketAddr, SocketAddrV4};

use super::implementation::Member;
use crate::engine::process::{SOCKET_PACKETS_MAX, UNSENT_PACKETS_MAX};
use crate::net::network::{Dropped, Network, Packet};
use crate::net::rules::{Effect, Hosts, Rule, RuleId, TransportFilter};

/// The port of every member.
const PORT: u16 = 7480;

/// The address of `member`.
#[must_use]
pub fn address_of(member: Member) -> SocketAddrV4 {
    let [_, a, b, c] = (member.0 as u32 + 1).to_be_bytes();
    SocketAddrV4::new([10, a, b, c].into(), PORT)
}

/// The inverse of [`address_of`]. The caller must check that the member exists: an IPv6 address
/// gives an index that no member has.
#[must_use]
pub fn member_at(address: SocketAddr) -> Member {
    let SocketAddr::V4(address) = address else {
        return Member(usize::MAX);
    };
    let [_, a, b, c] = address.ip().octets();
    let number = u32::from_be_bytes([0, a, b, c]);
    Member((number as usize).wrapping_sub(1))
}

/// One process of a member. Scheduled events name it, so that they are ignored after a restart.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Process {
    pub member: Member,
    /// The number of times that the member had restarted when this process began.
    pub restarts: u32,
}

/// The state of a host.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Condition {
    /// Running normally.
    #[default]
    Running,
    /// Suspended: datagrams and timers are queued.
    Paused,
    /// Timers run, but IO is blocked.
    Blocked,
    /// The process has ended.
    Stopped,
}

/// Passes a member's packets and timers (`T`) through, or queues them while it is stalled.
#[derive(Debug)]
pub struct Gate<T> {
    condition: Condition,
    backlog: Backlog<T>,
}

/// The backlog of a stalled host.
#[derive(Debug)]
pub struct Backlog<T> {
    /// Datagrams to be sent.
    pub unsent: Vec<Packet>,
    /// Datagrams in the socket.
    pub inbox: VecDeque<Packet>,
    /// Timers that expired during the stall.
    pub expired_timers: Vec<T>,
}

impl<T> Default for Backlog<T> {
    fn default() -> Self {
        Backlog {
            unsent: Vec::new(),
            inbox: VecDeque::new(),
            expired_timers: Vec::new(),
        }
    }
}

impl<T> Default for Gate<T> {
    fn default() -> Self {
        Gate {
            condition: Condition::default(),
            backlog: Backlog::default(),
        }
    }
}

impl<T> Gate<T> {
    /// Whether the process exists, even if it is stalled.
    #[must_use]
    pub fn is_up(&self) -> bool {
        self.condition != Condition::Stopped
    }

    /// Whether the host is running normally.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.condition == Condition::Running
    }

    /// Returns the packet if it can be sent now.
    #[must_use]
    pub fn send(&mut self, packet: Packet) -> Option<Packet> {
        if self.condition != Condition::Blocked {
            return Some(packet);
        }
        if self.backlog.unsent.len() < UNSENT_PACKETS_MAX {
            self.backlog.unsent.push(packet);
        }
        None
    }

    /// Returns the packet if it can be handled now.
    #[must_use]
    pub fn receive(&mut self, packet: Packet, network: &mut Network) -> Option<Packet> {
        match self.condition {
            Condition::Running => return Some(packet),
            Condition::Stopped => {
                network.drop(Dropped::NoListener);
            }
            Condition::Paused | Condition::Blocked => {
                if self.backlog.inbox.len() >= SOCKET_PACKETS_MAX {
                    network.drop(Dropped::SocketFull);
                } else {
                    self.backlog.inbox.push_back(packet);
                }
            }
        }
        None
    }

    /// Returns the expired timer if it can be handled now.
    #[must_use]
    pub fn on_timer(&mut self, timer: T) -> Option<T> {
        match self.condition {
            Condition::Running | Condition::Blocked => return Some(timer),
            Condition::Paused => self.backlog.expired_timers.push(timer),
            Condition::Stopped => {}
        }
        None
    }

    /// Stalls a running host. Returns false, changing nothing, if it was not running normally.
    #[must_use]
    pub fn stall(&mut self, condition: Condition) -> bool {
        let was_running = self.is_running();
        if was_running {
            self.condition = condition;
        }
        was_running
    }

    /// Resumes the host unless it has stopped, and returns its backlog.
    #[must_use]
    pub fn resume(&mut self) -> Backlog<T> {
        if self.is_up() {
            self.condition = Condition::Running;
        }
        std::mem::take(&mut self.backlog)
    }

    /// Crashes the host and drops its backlog.
    pub fn crash(&mut self, network: &mut Network) {
        self.condition = Condition::Stopped;
        for _ in std::mem::take(&mut self.backlog).inbox {
            network.drop(Dropped::NoListener);
        }
    }
}

/// The active partition rules.
#[derive(Debug, Default)]
pub struct Partitions(Vec<RuleId>);

impl Partitions {
    /// Partitions `side` from all other members.
    pub fn isolate(&mut self, side: &[Member], network: &mut Network) {
        let addresses = side
            .iter()
            .map(|&member| SocketAddr::V4(address_of(member)));
        let addresses: BTreeSet<SocketAddr> = addresses.collect();
        let inside = Hosts::Only(addresses.clone());
        let outside = Hosts::AllBut(addresses);

        for (from, to) in [(&inside, &outside), (&outside, &inside)] {
            self.0.push(network.add_rule(Rule {
                from: from.clone(),
                to: to.clone(),
                carried: TransportFilter::Everything,
                effect: Effect::Lose(1.0),
            }));
        }
    }

    /// Heals all partitions.
    pub fn heal(&mut self, network: &mut Network) {
        for rule in self.0.drain(..) {
            // A partition drops datagrams, so removing it releases none.
            network.remove_rule(rule);
        }
    }
}
