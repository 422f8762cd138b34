//! Models of SWIM and Lifeguard, run with the same event queue, network and random streams as
//! rumord.
//!
//! SWIM with suspicion follows Das, Gupta and Motivala, DSN 2002. Lifeguard follows Dadgar,
//! Phillips and Currey, DSN 2018, with memberlist's settings: local health, nacks, the buddy
//! system, confirmed suspicions, dedicated gossip, and push-pull sync, which also handles joins.
//! TCP fallback pings and reconnection to dead members are not modelled. Sizes are estimated at 24
//! bytes per message and 18 per update.

mod broadcasts;
mod message;
mod node;
mod settings;

use std::net::SocketAddr;
use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{Rng, SeedableRng};
use rumord::time::Instant;

use self::message::{Message, UPDATE_BYTES, Update};
use self::node::{Effects, Node, Timer};
pub use self::settings::{Logarithm, Settings, Suspicion};
use super::host::{Condition, Gate, Partitions, Process, address_of, member_at};
use super::implementation::{Change, Implementation, Member, Sent, Setting, View};
use crate::engine::queue::{Class, Queue};
use crate::net::network::{Content, Dropped, Network, Packet};
use crate::net::rules::TransportFilter;
use crate::rng::{Consumer, fork};

/// The retry interval of a member without peers.
const JOIN_INTERVAL: Duration = Duration::from_secs(1);
/// The range of incarnations reserved for each process of a member.
const INCARNATIONS_PER_PROCESS: u32 = 1 << 16;
/// The incarnation with which a member's first process starts.
const FIRST_INCARNATION: u32 = 1;

/// An event in the simulation's queue.
#[derive(Debug)]
enum Scheduled {
    /// A datagram arrives.
    Datagram(Packet),
    /// A timer expires.
    Timer(Process, Timer),
    /// A stalled member resumes.
    Resume(Process),
    /// One half of a push-pull sync arrives over a stream. Only the first half asks for a reply.
    Table {
        to: Process,
        table: Vec<Update>,
        reply_to: Option<Member>,
    },
    /// A member without peers retries its join through this contact.
    Join(Process, Member),
}

/// A member's protocol state and its process.
struct Host {
    node: Node,
    restarts: u32,
    /// Buffers IO and timers during stalls.
    gate: Gate<Timer>,
}

/// SWIM or Lifeguard members in simulated time.
pub struct LifeguardWorld {
    parameters: Settings,
    records_changes: bool,
    now: Instant,
    queue: Queue<Scheduled>,
    pub(super) network: Network,
    hosts: Vec<Host>,
    partitions: Partitions,
    /// The member and its new incarnation from the last [`Implementation::tell_change`].
    last_change: Option<(Member, u32)>,
    changes: Vec<Change>,
    stream_bytes: u64,
    rng: Xoshiro256PlusPlus,
}

impl LifeguardWorld {
    /// An empty world. `environment` gives its network and seed, and `parameters` configures the
    /// protocol of every member.
    #[must_use]
    pub fn with(environment: &Setting, parameters: Settings) -> Self {
        let Setting {
            seed,
            link,
            recording: records_changes,
            ..
        } = *environment;
        LifeguardWorld {
            parameters,
            records_changes,
            now: Instant::ORIGIN,
            queue: Queue::new(),
            network: Network::new(seed, link),
            hosts: Vec::new(),
            partitions: Partitions::default(),
            last_change: None,
            changes: Vec::new(),
            stream_bytes: 0,
            rng: fork(seed, Consumer::Nodes),
        }
    }

    fn new_host(&mut self, member: Member, restarts: u32) -> Host {
        let rng = Xoshiro256PlusPlus::seed_from_u64(self.rng.next_u64());
        Host {
            node: Node::new(
                self.parameters,
                member,
                restarts * INCARNATIONS_PER_PROCESS + FIRST_INCARNATION,
                rng,
            ),
            restarts,
            gate: Gate::default(),
        }
    }

    fn start(&mut self) -> Member {
        let member = Member(self.hosts.len());
        let host = self.new_host(member, 0);
        self.hosts.push(host);
        member
    }

    /// The member's current process.
    fn process(&self, member: Member) -> Process {
        Process {
            member,
            restarts: self.hosts[member.0].restarts,
        }
    }

    fn is_current(&self, process: Process) -> bool {
        self.process(process.member) == process
    }

    /// Calls a member and applies the effects.
    fn drive(&mut self, member: Member, action: impl FnOnce(&mut Node, Instant, &mut Effects)) {
        let mut effects = Effects::default();
        action(&mut self.hosts[member.0].node, self.now, &mut effects);

        let process = self.process(member);
        for (at, timer) in effects.timers {
            let event = Scheduled::Timer(process, timer);
            self.queue.push(at, Class::Deadline, event);
        }
        for (to, message) in effects.sends {
            let packet = Packet {
                from: SocketAddr::V4(address_of(member)),
                to: SocketAddr::V4(address_of(to)),
                payload: message.encode(),
                content: Content::Intact,
            };
            self.send(member, packet);
        }
        for peer in effects.push_pulls {
            self.push_pull(member, peer);
        }
        if self.records_changes {
            self.changes.extend(effects.changes);
        }
    }

    fn send(&mut self, member: Member, packet: Packet) {
        let Some(packet) = self.hosts[member.0].gate.send(packet) else {
            return;
        };
        for (at, packet) in self.network.send(self.now, packet).arrivals() {
            self.queue
                .push(at, Class::Delivery, Scheduled::Datagram(packet));
        }
    }

    /// Starts a push-pull sync: `member` sends its table over a stream, and `peer` replies with its own.
    fn push_pull(&mut self, member: Member, peer: Member) {
        let table = self.hosts[member.0].node.full_state();
        if self.hosts[member.0].gate.is_running() {
            self.send_table(member, peer, table, Some(member));
        }
    }

    fn send_table(
        &mut self,
        from: Member,
        to: Member,
        table: Vec<Update>,
        reply_to: Option<Member>,
    ) {
        if to.0 >= self.hosts.len() {
            return;
        }
        let bytes = UPDATE_BYTES * table.len();
        self.stream_bytes += bytes as u64;

        let source = SocketAddr::V4(address_of(from));
        let destination = SocketAddr::V4(address_of(to));
        let rules = self.network.rules();
        let is_cut = rules.is_cut(source, destination, TransportFilter::Streams)
            || rules.is_cut(destination, source, TransportFilter::Streams);
        if is_cut {
            return;
        }

        let delay = self.network.stream_delay(source, destination, bytes);
        let event = Scheduled::Table {
            to: self.process(to),
            table,
            reply_to,
        };
        self.queue.push(self.now + delay, Class::Delivery, event);
    }

    fn on_table(&mut self, member: Member, table: &[Update], reply_to: Option<Member>) {
        // A stream to a stalled process times out.
        if !self.hosts[member.0].gate.is_running() {
            return;
        }

        if let Some(reply_to) = reply_to {
            let own = self.hosts[member.0].node.full_state();
            self.send_table(member, reply_to, own, None);
        }
        self.drive(member, |node, now, effects| node.merge(now, table, effects));
    }

    /// Handles the next event. If none is due by `end`, advances the clock to `end` and returns false.
    fn step_until(&mut self, end: Instant) -> bool {
        let Some((at, event)) = self.queue.pop_until(end) else {
            self.now = end;
            return false;
        };
        self.now = at;

        match event {
            Scheduled::Datagram(packet) => self.on_datagram(packet),
            Scheduled::Timer(process, timer) if self.is_current(process) => {
                self.on_timer(process.member, timer)
            }
            Scheduled::Resume(process) if self.is_current(process) => self.resume(process.member),
            Scheduled::Table {
                to,
                table,
                reply_to,
            } if self.is_current(to) => self.on_table(to.member, &table, reply_to),
            Scheduled::Join(process, contact) if self.is_current(process) => {
                self.join(process.member, contact)
            }
            // The member has restarted since the event was scheduled.
            _ => {}
        }
        true
    }

    fn on_datagram(&mut self, packet: Packet) {
        let member = member_at(packet.to);
        let Some(host) = self.hosts.get_mut(member.0) else {
            self.network.drop(Dropped::NoListener);
            return;
        };
        if let Some(packet) = host.gate.receive(packet, &mut self.network) {
            self.deliver(member, &packet);
        }
    }

    fn deliver(&mut self, member: Member, packet: &Packet) {
        self.network.note_delivered();
        let from = member_at(packet.from);
        if let Some(message) = Message::decode(&packet.payload) {
            self.drive(member, |node, now, effects| {
                node.on_message(now, from, &message, effects)
            });
        }
    }

    fn on_timer(&mut self, member: Member, timer: Timer) {
        if let Some(timer) = self.hosts[member.0].gate.on_timer(timer) {
            self.fire(member, timer);
        }
    }

    fn fire(&mut self, member: Member, timer: Timer) {
        self.drive(member, |node, now, effects| {
            node.on_timer(now, timer, effects)
        });
    }

    fn stall(&mut self, member: Member, condition: Condition, length: Duration) {
        if self.hosts[member.0].gate.stall(condition) {
            let resume = Scheduled::Resume(self.process(member));
            self.queue.push(self.now + length, Class::Fault, resume);
        }
    }

    /// Sends queued packets, then handles received ones, then expired timers.
    fn resume(&mut self, member: Member) {
        let backlog = self.hosts[member.0].gate.resume();
        for packet in backlog.unsent {
            self.send(member, packet);
        }
        for packet in backlog.inbox {
            self.deliver(member, &packet);
        }
        for timer in backlog.expired_timers {
            self.fire(member, timer);
        }
    }

    /// Joins through `contact` if the member has no peers, and schedules a retry.
    fn join(&mut self, member: Member, contact: Member) {
        let host = &self.hosts[member.0];
        if !host.node.is_alone() || !host.gate.is_up() {
            return;
        }

        self.push_pull(member, contact);
        let retry = Scheduled::Join(self.process(member), contact);
        self.queue
            .push(self.now + JOIN_INTERVAL, Class::Deadline, retry);
    }

    /// The other members that have not crashed.
    fn others(&self, member: Member) -> impl Iterator<Item = &Host> {
        let is_other_and_up =
            move |(index, host): &(usize, &Host)| *index != member.0 && host.gate.is_up();
        let hosts = self.hosts.iter().enumerate();
        hosts.filter(is_other_and_up).map(|(_, host)| host)
    }
}

impl Implementation for LifeguardWorld {
    fn empty(setting: &Setting) -> Self {
        LifeguardWorld::with(setting, Settings::lifeguard(setting.profile))
    }

    fn start_full(&mut self, count: usize) -> Vec<Member> {
        let members: Vec<Member> = (0..count).map(|_| self.start()).collect();
        for &member in &members {
            let others = members.clone();
            self.drive(member, |node, now, effects| {
                for other in others {
                    node.add_peer(other, FIRST_INCARNATION, now);
                }
                node.start_timers(now, effects);
            });
        }
        members
    }

    fn start_joining(&mut self, through: Member) -> Member {
        let member = self.start();
        self.drive(member, Node::start_timers);
        self.join(member, through);
        member
    }

    fn crash(&mut self, member: Member) {
        self.hosts[member.0].gate.crash(&mut self.network);
    }

    /// The restarted member takes a higher incarnation, as if it had been stored.
    fn restart(&mut self, member: Member) {
        let restarts = self.hosts[member.0].restarts + 1;
        self.hosts[member.0] = self.new_host(member, restarts);
        self.drive(member, Node::start_timers);

        let mut others = (0..self.hosts.len()).map(Member);
        let is_other_and_up = |other: &Member| *other != member && self.hosts[other.0].gate.is_up();
        if let Some(contact) = others.find(is_other_and_up) {
            self.join(member, contact);
        }
    }

    fn pause(&mut self, member: Member, length: Duration) {
        self.stall(member, Condition::Paused, length);
    }

    fn block_io(&mut self, member: Member, length: Duration) {
        self.stall(member, Condition::Blocked, length);
    }

    fn isolate(&mut self, side: &[Member]) {
        self.partitions.isolate(side, &mut self.network);
    }

    fn reconnect(&mut self) {
        self.partitions.heal(&mut self.network);
    }

    fn tell_change(&mut self, member: Member) {
        let node = &mut self.hosts[member.0].node;
        node.broadcast_alive();
        self.last_change = Some((member, node.incarnation()));
    }

    fn run_for(&mut self, length: Duration) {
        let end = self.now + length;
        while self.step_until(end) {}
    }

    fn now(&self) -> Instant {
        self.now
    }

    fn is_change_known(&self) -> bool {
        self.last_change.is_some_and(|(member, incarnation)| {
            self.others(member).all(|other| {
                let status = other.node.status_of(member);
                status.is_some_and(|status| status.incarnation >= incarnation)
            })
        })
    }

    fn is_shown_alive(&self, member: Member) -> bool {
        // Incarnations up to this one belong to the member's earlier processes.
        let stale_max = self.hosts[member.0].restarts * INCARNATIONS_PER_PROCESS;
        self.others(member).all(|other| {
            let status = other.node.status_of(member);
            status
                .is_some_and(|status| status.view == View::Alive && status.incarnation > stale_max)
        })
    }

    fn is_held_dead(&self, member: Member) -> bool {
        self.others(member).all(|other| {
            let status = other.node.status_of(member);
            status.is_none_or(|status| status.view == View::Dead)
        })
    }

    fn take_changes(&mut self) -> Vec<Change> {
        std::mem::take(&mut self.changes)
    }

    /// Members refute suspicions, so none is forced to rejoin.
    fn rejoins(&self) -> Vec<(Member, u64)> {
        Vec::new()
    }

    fn sent(&self) -> Sent {
        let tally = self.network.tally();
        Sent {
            datagrams: tally.sent,
            bytes: tally.bytes + self.stream_bytes,
        }
    }
}
