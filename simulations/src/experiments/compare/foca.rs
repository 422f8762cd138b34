//! Runs foca 2.0 (<https://docs.rs/foca/2.0.0>) with the same event queue, network and random
//! streams as rumord.
//!
//! The driver follows foca's documentation and example agent: `Config::new_lan` for the cluster
//! size, auto-renewing identities and the postcard codec. A member without peers keeps announcing
//! itself. After a pause, queued packets are handled before expired timers, which is the most
//! favourable order.
//!
//! A foca identity is an address and a counter, the *bump*. A higher bump replaces a lower one, like
//! a generation in rumord.

mod host;

use std::num::NonZeroU32;
use std::time::Duration;

use ::foca::{Config, Foca, PostcardCodec};
use rand::rngs::Xoshiro256PlusPlus;
use rand::{Rng, RngExt, SeedableRng};
use rumord::time::Instant;

use super::host::{Condition, Gate, Partitions, Process, address_of, member_at};
use super::implementation::{Change, Implementation, Member, Sent, Setting};
use crate::engine::queue::{Class, Queue};
use crate::net::network::{Dropped, Network, Packet};
use crate::rng::{Consumer, fork};
use host::{FocaNode, Host, Identity, Scheduled, SimRuntime, Timer};

/// The [`Identity::bump`] at the start of the simulation. foca's example uses the Unix time.
const EPOCH_SECONDS: u64 = rumord::internals::protocol::RELEASE_UNIX_SECONDS;
/// The number of peers to which a restarted member announces itself.
const RESTART_CONTACTS: usize = 3;
/// The retry interval of a member without peers.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(1);

/// foca members in simulated time.
pub struct FocaWorld {
    setting: Setting,
    config: Config,
    now: Instant,
    queue: Queue<Scheduled>,
    pub(super) network: Network,
    hosts: Vec<Host>,
    partitions: Partitions,
    /// The member and its new [`Identity::bump`] from the last [`Implementation::tell_change`].
    last_change: Option<(Member, u64)>,
    changes: Vec<Change>,
    rng: Xoshiro256PlusPlus,
}

impl FocaWorld {
    fn new_host(&mut self, member: Member, restarts: u32) -> Host {
        let identity = Identity {
            address: address_of(member),
            bump: EPOCH_SECONDS + self.now.as_nanos() / 1_000_000_000,
        };
        let rng = Xoshiro256PlusPlus::seed_from_u64(self.rng.next_u64());
        Host {
            foca: Foca::new(identity, self.config.clone(), rng, PostcardCodec),
            restarts,
            active: vec![None; self.hosts.len()],
            rejoins: 0,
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

    /// Calls a member's foca instance and applies the effects. New timers are postponed by `delay`.
    fn drive(
        &mut self,
        member: Member,
        delay: Duration,
        action: impl FnOnce(&mut FocaNode, SimRuntime<'_>),
    ) {
        let records_changes = self.setting.recording;
        let Host {
            foca,
            restarts,
            active,
            rejoins,
            gate,
        } = &mut self.hosts[member.0];
        let runtime = SimRuntime {
            now: self.now,
            process: Process {
                member,
                restarts: *restarts,
            },
            delay,
            queue: &mut self.queue,
            network: &mut self.network,
            gate,
            active,
            rejoins,
            changes: records_changes.then_some(&mut self.changes),
        };
        action(foca, runtime);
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
            Scheduled::Announce(process, contacts) if self.is_current(process) => {
                self.announce(process.member, contacts)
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
        self.drive(member, Duration::ZERO, |foca, runtime| {
            // Invalid packets are dropped, as in foca's example agent.
            let _ = foca.handle_data(&packet.payload, runtime);
        });
    }

    fn on_timer(&mut self, member: Member, timer: Timer) {
        if let Some(timer) = self.hosts[member.0].gate.on_timer(timer) {
            self.fire(member, timer);
        }
    }

    fn fire(&mut self, member: Member, timer: Timer) {
        self.drive(member, Duration::ZERO, |foca, runtime| {
            // Errors report late timers, from which foca recovers by itself.
            let _ = foca.handle_timer(timer, runtime);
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
            host::send(self.now, packet, &mut self.network, &mut self.queue);
        }
        for packet in backlog.inbox {
            self.deliver(member, &packet);
        }
        for timer in backlog.expired_timers {
            self.fire(member, timer);
        }
    }

    /// Announces a member without peers and schedules a retry. foca leaves this to its driver
    /// (caio/foca#17).
    fn announce(&mut self, member: Member, contacts: Vec<Member>) {
        let host = &self.hosts[member.0];
        if !host.gate.is_up() || host.foca.num_members() > 0 {
            return;
        }

        // A stalled member skips this attempt, but still retries.
        if host.gate.is_running() {
            for &contact in &contacts {
                let to = *self.hosts[contact.0].foca.identity();
                self.drive(member, Duration::ZERO, |foca, runtime| {
                    // An identity always fits into a datagram.
                    let _ = foca.announce(to, runtime);
                });
            }
        }

        let retry = Scheduled::Announce(self.process(member), contacts);
        self.queue
            .push(self.now + ANNOUNCE_INTERVAL, Class::Deadline, retry);
    }

    /// The other members that have not crashed.
    fn others(&self, member: Member) -> impl Iterator<Item = &Host> {
        let is_other_and_up =
            move |(index, host): &(usize, &Host)| *index != member.0 && host.gate.is_up();
        let hosts = self.hosts.iter().enumerate();
        hosts.filter(is_other_and_up).map(|(_, host)| host)
    }
}

impl Implementation for FocaWorld {
    fn empty(setting: &Setting) -> Self {
        let nodes = u32::try_from(setting.nodes).unwrap_or(u32::MAX);
        FocaWorld {
            setting: *setting,
            config: Config::new_lan(NonZeroU32::new(nodes).unwrap_or(NonZeroU32::MIN)),
            now: Instant::ORIGIN,
            queue: Queue::new(),
            network: Network::new(setting.seed, setting.link),
            hosts: Vec::new(),
            partitions: Partitions::default(),
            last_change: None,
            changes: Vec::new(),
            rng: fork(setting.seed, Consumer::Nodes),
        }
    }

    /// Preloads tables with `apply_many`. Members start at random offsets within a period.
    fn start_full(&mut self, count: usize) -> Vec<Member> {
        let members: Vec<Member> = (0..count).map(|_| self.start()).collect();
        let identity = |member: &Member| *self.hosts[member.0].foca.identity();
        let all: Vec<Identity> = members.iter().map(identity).collect();

        for &member in &members {
            let delay = self.config.probe_period.mul_f64(self.rng.random::<f64>());
            let own = address_of(member);
            let others = all.iter().filter(|other| other.address != own);
            let others = others.map(|&other| ::foca::Member::alive(other));
            self.drive(member, delay, |foca, runtime| {
                // Nothing is broadcast, so nothing has to fit into a datagram.
                let broadcast = false;
                let _ = foca.apply_many(others, broadcast, runtime);
            });
        }
        members
    }

    fn start_joining(&mut self, through: Member) -> Member {
        let member = self.start();
        self.announce(member, vec![through]);
        member
    }

    fn crash(&mut self, member: Member) {
        self.hosts[member.0].gate.crash(&mut self.network);
    }

    fn restart(&mut self, member: Member) {
        let others = (0..self.hosts.len()).map(Member);
        let is_other_and_up = |&other: &Member| other != member && self.hosts[other.0].gate.is_up();
        let contacts: Vec<Member> = others
            .filter(is_other_and_up)
            .take(RESTART_CONTACTS)
            .collect();

        let restarts = self.hosts[member.0].restarts + 1;
        self.hosts[member.0] = self.new_host(member, restarts);
        self.announce(member, contacts);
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

    /// Renews the member's identity. foca's `change_identity` is "intended to be used when identities
    /// carry metadata that occasionally changes".
    fn tell_change(&mut self, member: Member) {
        let Some(new) = ::foca::Identity::renew(self.hosts[member.0].foca.identity()) else {
            return;
        };
        self.last_change = Some((member, new.bump));
        self.drive(member, Duration::ZERO, |foca, runtime| {
            // The new identity differs from the old one and fits into a datagram.
            let _ = foca.change_identity(new, runtime);
        });
    }

    fn run_for(&mut self, length: Duration) {
        let end = self.now + length;
        while self.step_until(end) {}
    }

    fn now(&self) -> Instant {
        self.now
    }

    fn is_change_known(&self) -> bool {
        self.last_change.is_some_and(|(member, bump)| {
            self.others(member).all(|other| {
                let listed = other.active_bump(member);
                listed.is_some_and(|listed| listed >= bump)
            })
        })
    }

    fn is_shown_alive(&self, member: Member) -> bool {
        let bump = self.hosts[member.0].bump();
        self.others(member)
            .all(|other| other.active_bump(member) == Some(bump))
    }

    fn is_held_dead(&self, member: Member) -> bool {
        self.others(member)
            .all(|other| other.active_bump(member).is_none())
    }

    fn take_changes(&mut self) -> Vec<Change> {
        std::mem::take(&mut self.changes)
    }

    fn rejoins(&self) -> Vec<(Member, u64)> {
        let members = (0..self.hosts.len()).map(Member);
        members
            .zip(self.hosts.iter().map(|host| host.rejoins))
            .collect()
    }

    fn sent(&self) -> Sent {
        let tally = self.network.tally();
        Sent {
            datagrams: tally.sent,
            bytes: tally.bytes,
        }
    }
}
