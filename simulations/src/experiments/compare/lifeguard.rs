//! Models of SWIM and Lifeguard, run with the same event queue, network and random streams as
//! rumord.
//!
//! SWIM with suspicion follows Das, Gupta and Motivala, DSN 2002. Lifeguard follows Dadgar,
//! Phillips and Currey, DSN 2018, with memberlist's settings: local health, nacks, the buddy
//! system, confirmed suspicions, dedicated gossip, and push-pull sync, which also handles joins.
//! TCP fallback pings and reconnection to dead members are not modelled. Sizes are estimated at 24
//! bytes per message and 18 per update.

mod broadcasts;
mod host;
mod message;
mod node;
mod settings;

use std::net::SocketAddr;
use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{Rng, SeedableRng};
use rumord::time::Instant;

use self::host::{Host, Scheduled};
use self::message::{Message, UPDATE_BYTES, Update};
use self::node::{Node, Out, Timer};
pub use self::settings::{Logarithm, Settings, Suspicion};
use super::host::{Condition, Cuts, Gate, address_of, member_at};
use super::implementation::{Change, Implementation, Member, Sent, Setting, View};
use crate::engine::queue::{Class, Queue};
use crate::net::network::{Content, Dropped, Network, Packet};
use crate::net::rules::TransportFilter;
use crate::rng::{Consumer, fork};

/// The retry interval of a member without peers.
const JOIN_AGAIN: Duration = Duration::from_secs(1);
/// The range of incarnations reserved for each run of a member.
const LIFE: u32 = 1 << 16;

/// Members in simulated time.
pub struct LifeguardWorld {
    settings: Settings,
    keeping: bool,
    now: Instant,
    queue: Queue<Scheduled>,
    pub(super) network: Network,
    hosts: Vec<Host>,
    cuts: Cuts,
    told: Option<(Member, u32)>,
    changes: Vec<Change>,
    stream_bytes: u64,
    rng: Xoshiro256PlusPlus,
}

impl LifeguardWorld {
    /// An empty world of members with these parameters.
    #[must_use]
    pub fn with(setting: &Setting, settings: Settings) -> Self {
        LifeguardWorld {
            settings,
            keeping: setting.keeping,
            now: Instant::ORIGIN,
            queue: Queue::new(),
            network: Network::new(setting.seed, setting.link),
            hosts: Vec::new(),
            cuts: Cuts::default(),
            told: None,
            changes: Vec::new(),
            stream_bytes: 0,
            rng: fork(setting.seed, Consumer::Nodes),
        }
    }

    fn host(&mut self, member: Member, run: u32) -> Host {
        let rng = Xoshiro256PlusPlus::seed_from_u64(self.rng.next_u64());
        Host {
            node: Node::new(self.settings, member, run * LIFE + 1, rng),
            run,
            gate: Gate::default(),
        }
    }

    fn start(&mut self) -> Member {
        let member = Member(self.hosts.len());
        let host = self.host(member, 0);
        self.hosts.push(host);
        member
    }

    /// Calls a member and applies the effects.
    fn act(&mut self, member: Member, action: impl FnOnce(&mut Node, Instant, &mut Out)) {
        let mut out = Out::default();
        let host = &mut self.hosts[member.0];
        action(&mut host.node, self.now, &mut out);
        let run = host.run;
        for (at, timer) in out.timers {
            let scheduled_event = Scheduled::Timer(member, run, timer);
            self.queue.push(at, Class::Deadline, scheduled_event);
        }
        for (to, message) in out.sends {
            let packet = Packet {
                from: SocketAddr::V4(address_of(member)),
                to: SocketAddr::V4(address_of(to)),
                payload: message.encode(),
                content: Content::Intact,
            };
            self.send(member, packet);
        }
        for peer in out.exchanges {
            self.exchange(member, peer);
        }
        if self.keeping {
            let (at, observer) = (self.now, member);
            let change = |(subject, to, why)| Change {
                at,
                observer,
                subject,
                to,
                why,
            };
            self.changes.extend(out.changes.into_iter().map(change));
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

    /// A member sends its table to another over a stream, and gets that one's.
    fn exchange(&mut self, member: Member, peer: Member) {
        let table = self.hosts[member.0].node.all();
        if self.hosts[member.0].gate.is_open() {
            self.send_table(member, peer, table, Some(member));
        }
    }

    fn send_table(&mut self, from: Member, to: Member, table: Vec<Update>, asker: Option<Member>) {
        let Some(run) = self.hosts.get(to.0).map(|host| host.run) else {
            return;
        };
        let bytes = UPDATE_BYTES * table.len();
        self.stream_bytes += bytes as u64;
        let [from, address] = [from, to].map(|member| SocketAddr::V4(address_of(member)));
        let rules = self.network.rules();
        let cut = rules.is_cut(from, address, TransportFilter::Streams)
            || rules.is_cut(address, from, TransportFilter::Streams);
        if !cut {
            let delay = self.network.stream_delay(from, address, bytes);
            let table = Scheduled::Table(to, run, table, asker);
            self.queue.push(self.now + delay, Class::Delivery, table);
        }
    }

    fn on_table(&mut self, member: Member, table: &[Update], asker: Option<Member>) {
        // A stream to a stalled process times out.
        if !self.hosts[member.0].gate.is_open() {
            return;
        }
        if let Some(asker) = asker {
            let own = self.hosts[member.0].node.all();
            self.send_table(member, asker, own, None);
        }
        self.act(member, |node, now, out| node.merge(now, table, out));
    }

    fn step_until(&mut self, end: Instant) -> bool {
        let Some((at, scheduled_event)) = self.queue.pop_until(end) else {
            self.now = end;
            return false;
        };
        self.now = at;
        let runs = |world: &Self, member: Member, run| world.hosts[member.0].run == run;
        match scheduled_event {
            Scheduled::Datagram(packet) => self.arrive(packet),
            Scheduled::Timer(member, run, timer) if runs(self, member, run) => {
                self.on_timer(member, timer);
            }
            Scheduled::Resume(member, run) if runs(self, member, run) => self.resume(member),
            Scheduled::Table(member, run, table, asker) if runs(self, member, run) => {
                self.on_table(member, &table, asker);
            }
            Scheduled::Join(member, run, contact) if runs(self, member, run) => {
                self.join(member, contact);
            }
            _ => {}
        }
        true
    }

    fn arrive(&mut self, packet: Packet) {
        let member = member_at(packet.to);
        let Some(host) = self.hosts.get_mut(member.0) else {
            self.network.drop(Dropped::NoListener);
            return;
        };
        if let Some(packet) = host.gate.receive(packet, &mut self.network) {
            self.take(member, &packet);
        }
    }

    fn take(&mut self, member: Member, packet: &Packet) {
        self.network.note_delivered();
        let from = member_at(packet.from);
        if let Some(message) = Message::decode(&packet.payload) {
            self.act(member, |node, now, out| {
                node.handle(now, from, &message, out)
            });
        }
    }

    fn on_timer(&mut self, member: Member, timer: Timer) {
        if let Some(timer) = self.hosts[member.0].gate.run_out(timer) {
            self.fire(member, timer);
        }
    }

    fn fire(&mut self, member: Member, timer: Timer) {
        self.act(member, |node, now, out| node.fire(now, timer, out));
    }

    fn impair(&mut self, member: Member, condition: Condition, length: Duration) {
        let host = &mut self.hosts[member.0];
        if host.gate.impair(condition) {
            let resume = Scheduled::Resume(member, host.run);
            self.queue.push(self.now + length, Class::Fault, resume);
        }
    }

    /// Sends queued packets, then handles received ones, then expired timers.
    fn resume(&mut self, member: Member) {
        let waiting = self.hosts[member.0].gate.resume();
        for packet in waiting.unsent {
            self.send(member, packet);
        }
        for packet in waiting.inbox {
            self.take(member, &packet);
        }
        for timer in waiting.late {
            self.fire(member, timer);
        }
    }

    /// Joins through `contact` if the member has no peers, and schedules a retry.
    fn join(&mut self, member: Member, contact: Member) {
        let host = &self.hosts[member.0];
        if !host.node.is_alone() || !host.gate.is_up() {
            return;
        }
        self.exchange(member, contact);
        let again = Scheduled::Join(member, self.hosts[member.0].run, contact);
        self.queue
            .push(self.now + JOIN_AGAIN, Class::Deadline, again);
    }

    /// The other running members.
    fn others(&self, member: Member) -> impl Iterator<Item = &Host> {
        let up = move |(place, host): &(usize, &Host)| *place != member.0 && host.gate.is_up();
        let hosts = self.hosts.iter().enumerate();
        hosts.filter(up).map(|(_, host)| host)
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
            self.act(member, |node, now, out| {
                for other in others {
                    node.know(other, 1, now);
                }
                node.begin(now, out);
            });
        }
        members
    }

    fn start_joining(&mut self, through: Member) -> Member {
        let member = self.start();
        self.act(member, Node::begin);
        self.join(member, through);
        member
    }

    fn crash(&mut self, member: Member) {
        self.hosts[member.0].gate.crash(&mut self.network);
    }

    /// The restarted member takes a higher incarnation, as if it had been stored.
    fn restart(&mut self, member: Member) {
        let run = self.hosts[member.0].run + 1;
        self.hosts[member.0] = self.host(member, run);
        self.act(member, Node::begin);
        let others = (0..self.hosts.len()).map(Member);
        let up = |other: &Member| *other != member && self.hosts[other.0].gate.is_up();
        if let Some(contact) = others.into_iter().find(up) {
            self.join(member, contact);
        }
    }

    fn pause(&mut self, member: Member, length: Duration) {
        self.impair(member, Condition::Paused, length);
    }

    fn block_io(&mut self, member: Member, length: Duration) {
        self.impair(member, Condition::Blocked, length);
    }

    fn isolate(&mut self, side: &[Member]) {
        self.cuts.isolate(side, &mut self.network);
    }

    fn reconnect(&mut self) {
        self.cuts.heal(&mut self.network);
    }

    fn tell_change(&mut self, member: Member) {
        let node = &mut self.hosts[member.0].node;
        node.broadcast_alive();
        self.told = Some((member, node.incarnation()));
    }

    fn run_for(&mut self, length: Duration) {
        let end = self.now + length;
        while self.step_until(end) {}
    }

    fn now(&self) -> Instant {
        self.now
    }

    fn is_change_known(&self) -> bool {
        self.told.is_some_and(|(member, told)| {
            let knows = |other: &Host| other.node.shows(member).is_some_and(|it| it.1 >= told);
            self.others(member).all(knows)
        })
    }

    fn is_shown_alive(&self, member: Member) -> bool {
        let life = self.hosts[member.0].run * LIFE;
        self.others(member).all(|other| {
            let shown = other.node.shows(member);
            shown.is_some_and(|(view, incarnation)| view == View::Alive && incarnation > life)
        })
    }

    fn is_held_dead(&self, member: Member) -> bool {
        let dead = |host: &Host| {
            let shown = host.node.shows(member);
            shown.is_none_or(|(view, _)| view == View::Dead)
        };
        self.others(member).all(dead)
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
