//! A foca process: its identity, its view of the others and its simulated runtime.

use std::net::{SocketAddr, SocketAddrV4};
use std::time::Duration;

use foca::{Foca, NoCustomBroadcast, Notification, PostcardCodec, Runtime};
use rand::rngs::Xoshiro256PlusPlus;
use rumord::time::Instant;
use serde::{Deserialize, Serialize};

use crate::engine::queue::{Class, Queue};
use crate::experiments::compare::host::{Gate, Process, address_of, member_at};
use crate::experiments::compare::implementation::{Change, Member, View};
use crate::net::network::{Content, Network, Packet};

/// One member's instance of foca.
pub type FocaNode = Foca<Identity, PostcardCodec, Xoshiro256PlusPlus, NoCustomBroadcast>;
/// A timer of a member.
pub type Timer = foca::Timer<Identity>;

/// An address and a restart counter. As in foca's `examples/foca_insecure_udp_agent.rs`, a member
/// declared down increments the counter and rejoins immediately.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Identity {
    /// The gossip address.
    pub address: SocketAddrV4,
    /// Increases with every renewal.
    pub bump: u64,
}

impl foca::Identity for Identity {
    type Addr = SocketAddrV4;

    fn renew(&self) -> Option<Self> {
        let bump = self.bump.wrapping_add(1);
        Some(Identity { bump, ..*self })
    }

    fn addr(&self) -> SocketAddrV4 {
        self.address
    }

    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        self.bump > adversary.bump
    }
}

/// An event in the simulation's queue.
#[derive(Debug)]
pub enum Scheduled {
    /// A datagram arrives.
    Datagram(Packet),
    /// A timer expires.
    Timer(Process, Timer),
    /// A stalled member resumes.
    Resume(Process),
    /// A member without peers announces itself to these contacts.
    Announce(Process, Vec<Member>),
}

/// A member and its view of the others.
pub struct Host {
    pub foca: FocaNode,
    pub restarts: u32,
    /// The [`Identity::bump`] of each member that this one lists as active, by member index.
    pub active: Vec<Option<u64>>,
    /// The number of forced identity changes.
    pub rejoins: u64,
    /// Buffers IO and timers during stalls.
    pub gate: Gate<Timer>,
}

impl Host {
    /// This member's current [`Identity::bump`].
    #[must_use]
    pub fn bump(&self) -> u64 {
        self.foca.identity().bump
    }

    /// The [`Identity::bump`] of `member`, if it is listed as active.
    #[must_use]
    pub fn active_bump(&self, member: Member) -> Option<u64> {
        self.active.get(member.0).copied().flatten()
    }
}

/// The runtime that foca calls. It applies each effect immediately, as foca's documentation advises.
pub struct SimRuntime<'a> {
    pub now: Instant,
    /// The process being driven.
    pub process: Process,
    /// The member's start offset, added to its timers.
    pub delay: Duration,
    pub queue: &'a mut Queue<Scheduled>,
    pub network: &'a mut Network,
    /// See [`Host::gate`].
    pub gate: &'a mut Gate<Timer>,
    /// See [`Host::active`].
    pub active: &'a mut Vec<Option<u64>>,
    /// See [`Host::rejoins`].
    pub rejoins: &'a mut u64,
    /// The change log, if enabled.
    pub changes: Option<&'a mut Vec<Change>>,
}

impl SimRuntime<'_> {
    /// Lists a member as active with `bump`, or as down with `None`, and logs a change of status.
    fn update_view(&mut self, identity: &Identity, bump: Option<u64>) {
        let member = member_at(identity.address.into());
        if self.active.len() <= member.0 {
            self.active.resize(member.0 + 1, None);
        }
        let before = self.active[member.0];
        self.active[member.0] = bump;

        // foca does not report suspicions.
        let to = match (before, bump) {
            (Some(_), None) => View::Dead,
            (None, Some(_)) => View::Alive,
            _ => return,
        };
        if let Some(changes) = &mut self.changes {
            changes.push(Change {
                at: self.now,
                observer: self.process.member,
                subject: member,
                to,
                why: None,
            });
        }
    }

    fn is_active(&self, identity: &Identity) -> bool {
        let active = self.active.get(member_at(identity.address.into()).0);
        active.is_some_and(Option::is_some)
    }
}

impl Runtime<Identity> for SimRuntime<'_> {
    fn notify(&mut self, notification: Notification<'_, Identity>) {
        match notification {
            Notification::MemberUp(identity) => self.update_view(identity, Some(identity.bump)),
            Notification::MemberDown(identity) => self.update_view(identity, None),
            // If the renamed member has also gone up or down, a separate notification follows.
            Notification::Rename(_, identity) if self.is_active(identity) => {
                self.update_view(identity, Some(identity.bump));
            }
            Notification::Rejoin(_) => *self.rejoins += 1,
            _ => {}
        }
    }

    fn send_to(&mut self, to: Identity, data: &[u8]) {
        let packet = Packet {
            from: SocketAddr::V4(address_of(self.process.member)),
            to: SocketAddr::V4(to.address),
            payload: data.to_vec(),
            content: Content::Intact,
        };
        if let Some(packet) = self.gate.send(packet) {
            send(self.now, packet, self.network, self.queue);
        }
    }

    fn submit_after(&mut self, timer: Timer, after: Duration) {
        let event = Scheduled::Timer(self.process, timer);
        let at = self.now + after + self.delay;
        self.queue.push(at, Class::Deadline, event);
    }
}

/// Hands a datagram to the network and schedules its arrivals.
pub fn send(now: Instant, packet: Packet, network: &mut Network, queue: &mut Queue<Scheduled>) {
    for (at, packet) in network.send(now, packet).arrivals() {
        queue.push(at, Class::Delivery, Scheduled::Datagram(packet));
    }
}
