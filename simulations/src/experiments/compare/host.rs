//! Host simulation for the compared protocols: addresses, stalls and partitions.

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

/// The member that listens at `address`: addresses count as members do.
#[must_use]
pub fn member_at(address: SocketAddr) -> Member {
    let SocketAddr::V4(address) = address else {
        return Member(usize::MAX);
    };
    let [_, a, b, c] = address.ip().octets();
    let number = u32::from_be_bytes([0, a, b, c]);
    Member((number as usize).wrapping_sub(1))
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
    waiting: Waiting<T>,
}

/// The backlog of a stalled host.
#[derive(Debug)]
pub struct Waiting<T> {
    /// Datagrams to be sent.
    pub unsent: Vec<Packet>,
    /// Datagrams in the socket.
    pub inbox: VecDeque<Packet>,
    /// Timers that have run out.
    pub late: Vec<T>,
}

impl<T> Default for Waiting<T> {
    fn default() -> Self {
        Waiting {
            unsent: Vec::new(),
            inbox: VecDeque::new(),
            late: Vec::new(),
        }
    }
}

impl<T> Default for Gate<T> {
    fn default() -> Self {
        Gate {
            condition: Condition::default(),
            waiting: Waiting::default(),
        }
    }
}

impl<T> Gate<T> {
    /// Whether the host has not ended.
    #[must_use]
    pub fn is_up(&self) -> bool {
        self.condition != Condition::Stopped
    }

    /// Whether the host is running normally.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.condition == Condition::Running
    }

    /// Returns the packet if it can be sent now.
    #[must_use]
    pub fn send(&mut self, packet: Packet) -> Option<Packet> {
        if self.condition != Condition::Blocked {
            return Some(packet);
        }
        if self.waiting.unsent.len() < UNSENT_PACKETS_MAX {
            self.waiting.unsent.push(packet);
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
            _ if self.waiting.inbox.len() >= SOCKET_PACKETS_MAX => {
                network.drop(Dropped::SocketFull);
            }
            _ => self.waiting.inbox.push_back(packet),
        }
        None
    }

    /// Returns the expired timer if it can be handled now.
    #[must_use]
    pub fn run_out(&mut self, timer: T) -> Option<T> {
        match self.condition {
            Condition::Running | Condition::Blocked => return Some(timer),
            Condition::Paused => self.waiting.late.push(timer),
            Condition::Stopped => {}
        }
        None
    }

    /// Stalls a running host. Returns false, changing nothing, if it was not running normally.
    #[must_use]
    pub fn impair(&mut self, condition: Condition) -> bool {
        let open = self.is_open();
        if open {
            self.condition = condition;
        }
        open
    }

    /// Resumes the host unless it has stopped, and returns its backlog.
    #[must_use]
    pub fn resume(&mut self) -> Waiting<T> {
        if self.is_up() {
            self.condition = Condition::Running;
        }
        std::mem::take(&mut self.waiting)
    }

    /// Crashes the host and drops its backlog.
    pub fn crash(&mut self, network: &mut Network) {
        self.condition = Condition::Stopped;
        for _ in std::mem::take(&mut self.waiting).inbox {
            network.drop(Dropped::NoListener);
        }
    }
}

/// The active partition rules.
#[derive(Debug, Default)]
pub struct Cuts(Vec<RuleId>);

impl Cuts {
    /// Partitions `side` from all other members.
    pub fn isolate(&mut self, side: &[Member], network: &mut Network) {
        let addresses = side
            .iter()
            .map(|&member| SocketAddr::V4(address_of(member)));
        let addresses: BTreeSet<SocketAddr> = addresses.collect();
        let [inside, outside] = [Hosts::Only(addresses.clone()), Hosts::AllBut(addresses)];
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
        for cut in self.0.drain(..) {
            // A cut loses datagrams and holds none back.
            network.remove_rule(cut);
        }
    }
}
