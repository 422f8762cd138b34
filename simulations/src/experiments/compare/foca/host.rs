//! A foca process and its simulated runtime.

use std::net::SocketAddr;
use std::time::Duration;

use foca::{Foca, NoCustomBroadcast, Notification, PostcardCodec, Runtime};
use rand::rngs::Xoshiro256PlusPlus;
use rumord::time::Instant;

use super::identity::Identity;
use crate::engine::queue::{Class, Queue};
use crate::experiments::compare::host::{Gate, address_of, member_at};
use crate::experiments::compare::implementation::{Change, Member, View};
use crate::net::network::{Content, Network, Packet};

/// The protocol, of one member.
pub type Core = Foca<Identity, PostcardCodec, Xoshiro256PlusPlus, NoCustomBroadcast>;
/// A timer of a member.
pub type Timer = foca::Timer<Identity>;

/// A scheduled event.
#[derive(Debug)]
pub enum Scheduled {
    /// A datagram reaches an address.
    Datagram(Packet),
    /// A timer expires. Ignored if the member has restarted.
    Timer(Member, u64, Timer),
    /// A stalled member resumes. Ignored if it has restarted.
    Resume(Member, u64),
    /// A member without peers announces itself. Ignored if it has restarted.
    Announce(Member, u64, Vec<Member>),
}

/// A member and its view of the others.
pub struct Host {
    /// The protocol.
    pub foca: Core,
    /// Counts its starts: timers of an earlier run are void.
    pub run: u64,
    /// The identity number of each member that it lists as active.
    pub shown: Vec<Option<u64>>,
    /// The number of forced identity changes.
    pub rejoins: u64,
    /// Buffers IO and timers during stalls.
    pub gate: Gate<Timer>,
}

impl Host {
    /// The current identity number.
    #[must_use]
    pub fn life(&self) -> u64 {
        self.foca.identity().bump
    }

    /// The identity number of `member`, if it is listed as active.
    #[must_use]
    pub fn shows(&self, member: Member) -> Option<u64> {
        self.shown.get(member.0).copied().flatten()
    }
}

/// foca's runtime: it acts on everything at once, as foca's documentation advises.
pub struct SimRuntime<'a> {
    /// The world's time.
    pub now: Instant,
    /// The member being driven.
    pub member: Member,
    /// The host's start count.
    pub run: u64,
    /// The member's start offset, added to its timers.
    pub delay: Duration,
    /// The event queue.
    pub queue: &'a mut Queue<Scheduled>,
    /// The network.
    pub network: &'a mut Network,
    /// See [`Host::gate`].
    pub gate: &'a mut Gate<Timer>,
    /// See [`Host::shown`].
    pub shown: &'a mut Vec<Option<u64>>,
    /// See [`Host::rejoins`].
    pub rejoins: &'a mut u64,
    /// The change log, if enabled.
    pub changes: Option<&'a mut Vec<Change>>,
}

impl SimRuntime<'_> {
    fn show(&mut self, of: &Identity, life: Option<u64>) {
        let member = member_at(of.address.into());
        if self.shown.len() <= member.0 {
            self.shown.resize(member.0 + 1, None);
        }
        let before = self.shown[member.0];
        self.shown[member.0] = life;
        // foca does not report suspicions.
        let to = match (before, life) {
            (Some(_), None) => View::Dead,
            (None, Some(_)) => View::Alive,
            _ => return,
        };
        if let Some(changes) = &mut self.changes {
            changes.push(Change {
                at: self.now,
                observer: self.member,
                subject: member,
                to,
                why: None,
            });
        }
    }

    fn is_shown(&self, of: &Identity) -> bool {
        let shown = self.shown.get(member_at(of.address.into()).0);
        shown.is_some_and(Option::is_some)
    }
}

impl Runtime<Identity> for SimRuntime<'_> {
    fn notify(&mut self, notification: Notification<'_, Identity>) {
        match notification {
            Notification::MemberUp(identity) => self.show(identity, Some(identity.bump)),
            Notification::MemberDown(identity) => self.show(identity, None),
            // Whether it is active follows in a notification of its own, if that has changed.
            Notification::Rename(_, identity) if self.is_shown(identity) => {
                self.show(identity, Some(identity.bump));
            }
            Notification::Rejoin(_) => *self.rejoins += 1,
            _ => {}
        }
    }

    fn send_to(&mut self, to: Identity, data: &[u8]) {
        let packet = Packet {
            from: SocketAddr::V4(address_of(self.member)),
            to: SocketAddr::V4(to.address),
            payload: data.to_vec(),
            content: Content::Intact,
        };
        if let Some(packet) = self.gate.send(packet) {
            send(self.now, packet, self.network, self.queue);
        }
    }

    fn submit_after(&mut self, timer: Timer, after: Duration) {
        let scheduled_event = Scheduled::Timer(self.member, self.run, timer);
        let at = self.now + after + self.delay;
        self.queue.push(at, Class::Deadline, scheduled_event);
    }
}

/// A datagram goes out.
pub fn send(now: Instant, packet: Packet, network: &mut Network, queue: &mut Queue<Scheduled>) {
    for (at, packet) in network.send(now, packet).arrivals() {
        queue.push(at, Class::Delivery, Scheduled::Datagram(packet));
    }
}
