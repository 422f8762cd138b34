//! Runs foca 2.0 (<https://docs.rs/foca/2.0.0>) with the same event queue, network and random
//! streams as rumord.
//!
//! The driver follows foca's documentation and example agent: `Config::new_lan` for the cluster
//! size, auto-renewing identities and the postcard codec. A member without peers keeps announcing
//! itself. After a pause, queued packets are handled before expired timers, which is the most
//! favourable order.

mod host;
mod identity;

use std::num::NonZeroU32;
use std::time::Duration;

use ::foca::{Config, Foca, PostcardCodec};
use rand::rngs::Xoshiro256PlusPlus;
use rand::{Rng, RngExt, SeedableRng};
use rumord::time::Instant;

pub use identity::Identity;

use super::host::{Condition, Cuts, Gate, address_of, member_at};
use super::implementation::{Change, Implementation, Member, Sent, Setting};
use crate::engine::queue::{Class, Queue};
use crate::net::network::{Dropped, Network, Packet};
use crate::rng::{Consumer, fork};
use host::{Core, Host, Scheduled, SimRuntime, Timer};

/// The initial identity number. foca's example uses the Unix time.
const EPOCH_SECONDS: u64 = rumord::protocol::RELEASE_UNIX_SECONDS;
/// Members that a restarted one announces itself to.
const CONTACTS: usize = 3;
/// The retry interval of a member without peers.
const ANNOUNCE_AGAIN: Duration = Duration::from_secs(1);

/// foca members in simulated time.
pub struct FocaWorld {
    setting: Setting,
    config: Config,
    now: Instant,
    queue: Queue<Scheduled>,
    pub(super) network: Network,
    hosts: Vec<Host>,
    cuts: Cuts,
    told: Option<(Member, u64)>,
    changes: Vec<Change>,
    rng: Xoshiro256PlusPlus,
}

impl FocaWorld {
    fn new_host(&mut self, member: Member, run: u64) -> Host {
        let identity = Identity {
            address: address_of(member),
            bump: EPOCH_SECONDS + self.now.as_nanos() / 1_000_000_000,
        };
        let rng = Xoshiro256PlusPlus::seed_from_u64(self.rng.next_u64());
        Host {
            foca: Foca::new(identity, self.config.clone(), rng, PostcardCodec),
            run,
            shown: vec![None; self.hosts.len()],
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

    /// Calls a member's foca instance and applies the effects. New timers are postponed by `delay`.
    fn act(
        &mut self,
        member: Member,
        delay: Duration,
        action: impl FnOnce(&mut Core, SimRuntime<'_>),
    ) {
        let Host {
            foca,
            run,
            shown,
            rejoins,
            gate,
        } = &mut self.hosts[member.0];
        let runtime = SimRuntime {
            now: self.now,
            member,
            run: *run,
            delay,
            queue: &mut self.queue,
            network: &mut self.network,
            gate,
            shown,
            rejoins,
            changes: self.setting.keeping.then_some(&mut self.changes),
        };
        action(foca, runtime);
    }

    fn step_until(&mut self, end: Instant) -> bool {
        let Some((at, scheduled_event)) = self.queue.pop_until(end) else {
            self.now = end;
            return false;
        };
        self.now = at;
        match scheduled_event {
            Scheduled::Datagram(packet) => self.arrive(packet),
            Scheduled::Timer(member, run, timer) => self.on_timer(member, run, timer),
            Scheduled::Resume(member, run) => self.on_resume(member, run),
            Scheduled::Announce(member, run, contacts) => self.announce(member, run, contacts),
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
        self.act(member, Duration::ZERO, |foca, runtime| {
            // Invalid packets are dropped, as in foca's example agent.
            let _ = foca.handle_data(&packet.payload, runtime);
        });
    }

    fn on_timer(&mut self, member: Member, run: u64, timer: Timer) {
        let host = &mut self.hosts[member.0];
        if host.run == run
            && let Some(timer) = host.gate.run_out(timer)
        {
            self.fire(member, timer);
        }
    }

    fn fire(&mut self, member: Member, timer: Timer) {
        self.act(member, Duration::ZERO, |foca, runtime| {
            // Errors report late timers, from which foca recovers by itself.
            let _ = foca.handle_timer(timer, runtime);
        });
    }

    fn impair(&mut self, member: Member, condition: Condition, length: Duration) {
        let host = &mut self.hosts[member.0];
        if host.gate.impair(condition) {
            let resume = Scheduled::Resume(member, host.run);
            self.queue.push(self.now + length, Class::Fault, resume);
        }
    }

    fn on_resume(&mut self, member: Member, run: u64) {
        let host = &mut self.hosts[member.0];
        if host.run != run {
            return;
        }
        let waiting = host.gate.resume();
        for packet in waiting.unsent {
            host::send(self.now, packet, &mut self.network, &mut self.queue);
        }
        for packet in waiting.inbox {
            self.take(member, &packet);
        }
        for timer in waiting.late {
            self.fire(member, timer);
        }
    }

    /// Announces a member without peers and schedules a retry. foca leaves this to its driver
    /// (caio/foca#17).
    fn announce(&mut self, member: Member, run: u64, contacts: Vec<Member>) {
        let host = &self.hosts[member.0];
        if host.run != run || !host.gate.is_up() || host.foca.num_members() > 0 {
            return;
        }
        if host.gate.is_open() {
            for &contact in &contacts {
                let to = *self.hosts[contact.0].foca.identity();
                self.act(member, Duration::ZERO, |foca, runtime| {
                    // An identity always fits into a datagram.
                    let _ = foca.announce(to, runtime);
                });
            }
        }
        let again = Scheduled::Announce(member, run, contacts);
        self.queue
            .push(self.now + ANNOUNCE_AGAIN, Class::Deadline, again);
    }

    /// The other running members.
    fn others(&self, member: Member) -> impl Iterator<Item = &Host> {
        let up = move |(place, host): &(usize, &Host)| *place != member.0 && host.gate.is_up();
        let hosts = self.hosts.iter().enumerate();
        hosts.filter(up).map(|(_, host)| host)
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
            cuts: Cuts::default(),
            told: None,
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
            self.act(member, delay, |foca, runtime| {
                // Nothing is broadcast, so nothing has to fit into a datagram.
                let _ = foca.apply_many(others, false, runtime);
            });
        }
        members
    }

    fn start_joining(&mut self, through: Member) -> Member {
        let member = self.start();
        self.announce(member, 0, vec![through]);
        member
    }

    fn crash(&mut self, member: Member) {
        self.hosts[member.0].gate.crash(&mut self.network);
    }

    fn restart(&mut self, member: Member) {
        let others = (0..self.hosts.len()).map(Member);
        let up = |&other: &Member| other != member && self.hosts[other.0].gate.is_up();
        let contacts: Vec<Member> = others.filter(up).take(CONTACTS).collect();
        let run = self.hosts[member.0].run + 1;
        self.hosts[member.0] = self.new_host(member, run);
        self.announce(member, run, contacts);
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

    /// An identity that carries something that changes is changed with `change_identity`: "intended
    /// to be used when identities carry metadata that occasionally changes".
    fn tell_change(&mut self, member: Member) {
        let Some(new) = ::foca::Identity::renew(self.hosts[member.0].foca.identity()) else {
            return;
        };
        self.told = Some((member, new.bump));
        self.act(member, Duration::ZERO, |foca, runtime| {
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
        self.told.is_some_and(|(member, life)| {
            self.others(member)
                .all(|other| other.shows(member) >= Some(life))
        })
    }

    fn is_shown_alive(&self, member: Member) -> bool {
        let life = self.hosts[member.0].life();
        self.others(member)
            .all(|other| other.shows(member) == Some(life))
    }

    fn is_held_dead(&self, member: Member) -> bool {
        self.others(member)
            .all(|other| other.shows(member).is_none())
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
