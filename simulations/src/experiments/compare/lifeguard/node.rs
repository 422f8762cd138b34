//! One member of SWIM or Lifeguard: its member table, probes and gossip.

mod updates;

use std::collections::BTreeMap;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::SliceRandom;
use rumord::time::Instant;

use super::broadcasts::Broadcasts;
use super::message::{Kind, Message, Update};
use super::settings::Settings;
use crate::experiments::compare::implementation::{Change, Member, View};

/// The time for which dead members still receive gossip, as in memberlist.
const GOSSIP_TO_DEAD: Duration = Duration::from_secs(30);
/// The nack timeout as a share of the direct probe timeout.
const NACK_AFTER: f64 = 0.8;
/// A search for random peers gives up after this many draws per known peer.
const DRAWS_PER_PEER: usize = 3;
/// Gossip is not answered, so its sequence number is unused.
const NO_SEQUENCE: u32 = 0;

/// A member's timer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Timer {
    /// The current probe ends, and the next begins.
    Probe,
    /// The direct ping with this sequence number has timed out.
    DirectTimeout(u32),
    /// The ping with this sequence number, sent on another member's behalf, has timed out.
    RelayTimeout(u32),
    /// The suspicion of this member may have expired.
    Suspicion(Member),
    /// A gossip round is due.
    Gossip,
    /// A push-pull sync is due.
    PushPull,
}

/// The effects of one input.
#[derive(Debug, Default)]
pub struct Effects {
    /// The messages to send, with their recipients.
    pub sends: Vec<(Member, Message)>,
    /// The timers to set, with their deadlines.
    pub timers: Vec<(Instant, Timer)>,
    /// Members to exchange tables with.
    pub push_pulls: Vec<Member>,
    /// Status changes, with evidence for the member's own verdicts.
    pub changes: Vec<Change>,
}

/// A peer's entry in the membership table.
#[derive(Clone, Copy, Debug)]
pub struct PeerStatus {
    pub view: View,
    pub incarnation: u32,
}

/// A member table entry.
#[derive(Clone, Debug)]
struct Peer {
    view: View,
    incarnation: u32,
    /// The time of the last accepted update.
    since: Instant,
    /// The original accuser and the members that confirmed the suspicion.
    accusers: Vec<Member>,
    /// The suspicion's deadline.
    deadline: Instant,
}

#[derive(Clone, Copy, Debug)]
struct Probe {
    target: Member,
    sequence: u32,
    answered: bool,
    nacks_expected: u32,
    nacks: u32,
}

/// A ping that this member has sent on another's behalf.
#[derive(Clone, Copy, Debug)]
struct RelayedProbe {
    requester: Member,
    /// The requester's sequence number, which the ack or nack must carry.
    sequence: u32,
}

/// The protocol state of one member.
pub struct Node {
    settings: Settings,
    me: Member,
    incarnation: u32,
    /// The known peers, by member index.
    table: Vec<Option<Peer>>,
    /// All known peers, including dead ones.
    probe_order: Vec<Member>,
    /// The position of the next target in `probe_order`.
    probe_index: usize,
    /// Lifeguard's local health multiplier. 0 is healthy, and higher values slow probing down.
    local_health: u32,
    /// The last sequence number used.
    sequence: u32,
    probe: Option<Probe>,
    /// Relayed probes in progress, by this member's own sequence number.
    relays: BTreeMap<u32, RelayedProbe>,
    broadcasts: Broadcasts,
    rng: Xoshiro256PlusPlus,
}

impl Node {
    /// A member that knows nobody.
    #[must_use]
    pub fn new(settings: Settings, me: Member, incarnation: u32, rng: Xoshiro256PlusPlus) -> Self {
        Node {
            settings,
            me,
            incarnation,
            table: Vec::new(),
            probe_order: Vec::new(),
            probe_index: 0,
            local_health: 0,
            sequence: 0,
            probe: None,
            relays: BTreeMap::new(),
            broadcasts: Broadcasts::default(),
            rng,
        }
    }

    /// The current incarnation.
    #[must_use]
    pub fn incarnation(&self) -> u32 {
        self.incarnation
    }

    /// The status and incarnation listed for `other`.
    #[must_use]
    pub fn status_of(&self, other: Member) -> Option<PeerStatus> {
        let peer = self.peer(other)?;
        Some(PeerStatus {
            view: peer.view,
            incarnation: peer.incarnation,
        })
    }

    fn peer(&self, member: Member) -> Option<&Peer> {
        self.table.get(member.0)?.as_ref()
    }

    fn peer_mut(&mut self, member: Member) -> Option<&mut Peer> {
        self.table.get_mut(member.0)?.as_mut()
    }

    /// Whether it has no peers.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        self.probe_order.is_empty()
    }

    /// Adds a live peer at a random position in the probe order.
    pub fn add_peer(&mut self, other: Member, incarnation: u32, now: Instant) {
        if other == self.me {
            return;
        }

        if self.table.len() <= other.0 {
            self.table.resize(other.0 + 1, None);
        }
        self.table[other.0] = Some(Peer {
            view: View::Alive,
            incarnation,
            since: now,
            accusers: Vec::new(),
            deadline: now,
        });

        let position = self.rng.random_range(0..=self.probe_order.len());
        self.probe_order.insert(position, other);
    }

    /// Starts the periodic timers at random offsets.
    pub fn start_timers(&mut self, now: Instant, effects: &mut Effects) {
        let mut start_timer = |period: Duration, timer: Timer| {
            let at = now + period.mul_f64(self.rng.random::<f64>());
            effects.timers.push((at, timer));
        };
        start_timer(self.settings.period, Timer::Probe);
        if let Some((period, _)) = self.settings.gossip {
            start_timer(period, Timer::Gossip);
        }
        if let Some(period) = self.settings.exchange_period(self.table.len()) {
            start_timer(period, Timer::PushPull);
        }
    }

    /// The number of known members, including this one and the dead.
    fn member_count(&self) -> usize {
        self.probe_order.len() + 1
    }

    /// Handles an expired timer.
    pub fn on_timer(&mut self, now: Instant, timer: Timer, effects: &mut Effects) {
        match timer {
            Timer::Probe => {
                self.finish_probe(now, effects);
                self.begin_probe(now, effects);
            }
            Timer::DirectTimeout(sequence) => self.probe_indirectly(sequence, effects),
            Timer::RelayTimeout(sequence) => {
                if let Some(relayed) = self.relays.remove(&sequence)
                    && self.settings.nacks
                {
                    self.send(relayed.requester, Kind::Nack, relayed.sequence, effects);
                }
            }
            Timer::Suspicion(subject) => self.on_suspicion_timeout(now, subject, effects),
            Timer::Gossip => self.gossip(now, effects),
            Timer::PushPull => {
                let partner = self.random_peers(1, |_, peer| peer.view == View::Alive);
                effects.push_pulls.extend(partner);
                if let Some(period) = self.settings.exchange_period(self.member_count()) {
                    effects.timers.push((now + period, Timer::PushPull));
                }
            }
        }
    }

    /// Stretches a probe interval or timeout by the local health multiplier.
    fn scaled(&self, length: Duration) -> Duration {
        length * (self.local_health + 1)
    }

    /// Changes the local health multiplier. Failed probes and refutations raise it, and acks lower it.
    fn adjust_health(&mut self, delta: i64) {
        let adjusted = i64::from(self.local_health) + delta;
        self.local_health = adjusted.clamp(0, i64::from(self.settings.health_max)) as u32;
    }

    fn begin_probe(&mut self, now: Instant, effects: &mut Effects) {
        let next = now + self.scaled(self.settings.period);
        effects.timers.push((next, Timer::Probe));
        let Some(target) = self.next_target() else {
            return;
        };

        self.sequence += 1;
        self.probe = Some(Probe {
            target,
            sequence: self.sequence,
            answered: false,
            nacks_expected: 0,
            nacks: 0,
        });

        self.ping(target, self.sequence, effects);
        let timeout = now + self.scaled(self.settings.direct);
        effects
            .timers
            .push((timeout, Timer::DirectTimeout(self.sequence)));
    }

    /// Round-robin over a shuffled list: SWIM, section 4.3.
    fn next_target(&mut self) -> Option<Member> {
        for _ in 0..=self.probe_order.len() {
            if self.probe_index >= self.probe_order.len() {
                self.probe_index = 0;
                self.probe_order.shuffle(&mut self.rng);
            }

            let target = *self.probe_order.get(self.probe_index)?;
            self.probe_index += 1;
            if self
                .status_of(target)
                .is_some_and(|status| status.view != View::Dead)
            {
                return Some(target);
            }
        }
        None
    }

    fn ping(&mut self, target: Member, sequence: u32, effects: &mut Effects) {
        let mut updates = self.take_broadcasts();

        // Lifeguard's buddy system: a ping tells a suspect about the suspicion, so that it can refute.
        if let Some(status) = self.status_of(target)
            && status.view == View::Suspect
            && self.settings.buddy
        {
            updates.retain(|update| update.subject != target);
            updates.truncate(self.settings.piggyback - 1);
            updates.insert(0, self.suspicion_of(target, status.incarnation));
        }

        let message = Message {
            kind: Kind::Ping,
            sequence,
            updates,
        };
        effects.sends.push((target, message));
    }

    /// The update by which this member accuses `subject`.
    fn suspicion_of(&self, subject: Member, incarnation: u32) -> Update {
        Update {
            subject,
            view: View::Suspect,
            incarnation,
            accuser: self.me,
        }
    }

    fn take_broadcasts(&mut self) -> Vec<Update> {
        let limit = self.settings.retransmit.of(self.member_count());
        self.broadcasts
            .take_for_message(self.settings.piggyback, limit)
    }

    fn send(&mut self, to: Member, kind: Kind, sequence: u32, effects: &mut Effects) {
        let updates = self.take_broadcasts();
        let message = Message {
            kind,
            sequence,
            updates,
        };
        effects.sends.push((to, message));
    }

    /// Asks relays to ping the target, unless the probe has been answered or has ended.
    fn probe_indirectly(&mut self, sequence: u32, effects: &mut Effects) {
        let is_unanswered = |probe: &Probe| probe.sequence == sequence && !probe.answered;
        let Some(target) = self.probe.filter(is_unanswered).map(|probe| probe.target) else {
            return;
        };

        let is_eligible = |other, peer: &Peer| other != target && peer.view == View::Alive;
        let relays = self.random_peers(self.settings.helpers, is_eligible);
        if self.settings.nacks
            && let Some(probe) = &mut self.probe
        {
            probe.nacks_expected = relays.len() as u32;
        }
        for relay in relays {
            self.send(relay, Kind::PingReq(target), sequence, effects);
        }
    }

    /// Ends the current probe, and suspects its target if no ack has arrived.
    fn finish_probe(&mut self, now: Instant, effects: &mut Effects) {
        let Some(probe) = self.probe.take().filter(|probe| !probe.answered) else {
            return;
        };

        // A nack shows that this member's own network works, so only missing nacks count against it.
        // If none was expected, the failed probe itself counts.
        let penalty = match probe.nacks_expected {
            0 => 1,
            expected => expected.saturating_sub(probe.nacks),
        };
        self.adjust_health(i64::from(penalty));

        if let Some(status) = self.status_of(probe.target)
            && status.view != View::Dead
        {
            let update = self.suspicion_of(probe.target, status.incarnation);
            self.apply(now, update, effects);
        }
    }

    /// Applies a message's updates, and then answers it.
    pub fn on_message(
        &mut self,
        now: Instant,
        from: Member,
        message: &Message,
        effects: &mut Effects,
    ) {
        for &update in &message.updates {
            self.apply(now, update, effects);
        }

        let sequence = message.sequence;
        match message.kind {
            Kind::Ping => self.send(from, Kind::Ack, sequence, effects),
            Kind::Ack => self.on_ack(sequence, effects),
            Kind::PingReq(target) => self.relay_probe(now, from, target, sequence, effects),
            Kind::Nack => {
                if let Some(probe) = self
                    .probe
                    .as_mut()
                    .filter(|probe| probe.sequence == sequence)
                {
                    probe.nacks += 1;
                }
            }
            Kind::Gossip => {}
        }
    }

    /// Pings `target` on behalf of `requester`, whose probe has this `sequence` number.
    fn relay_probe(
        &mut self,
        now: Instant,
        requester: Member,
        target: Member,
        sequence: u32,
        effects: &mut Effects,
    ) {
        self.sequence += 1;
        let relayed = RelayedProbe {
            requester,
            sequence,
        };
        self.relays.insert(self.sequence, relayed);
        self.ping(target, self.sequence, effects);

        let share = if self.settings.nacks { NACK_AFTER } else { 1.0 };
        let timeout = now + self.settings.direct.mul_f64(share);
        effects
            .timers
            .push((timeout, Timer::RelayTimeout(self.sequence)));
    }

    /// Completes this member's own probe, or forwards the ack of a relayed one.
    fn on_ack(&mut self, sequence: u32, effects: &mut Effects) {
        if let Some(probe) = self
            .probe
            .as_mut()
            .filter(|probe| probe.sequence == sequence)
        {
            if !probe.answered {
                probe.answered = true;
                self.adjust_health(-1);
            }
        } else if let Some(relayed) = self.relays.remove(&sequence) {
            self.send(relayed.requester, Kind::Ack, relayed.sequence, effects);
        }
    }

    fn gossip(&mut self, now: Instant, effects: &mut Effects) {
        let Some((period, fanout)) = self.settings.gossip else {
            return;
        };
        effects.timers.push((now + period, Timer::Gossip));
        if self.broadcasts.is_empty() {
            return;
        }

        let is_eligible =
            |_, peer: &Peer| peer.view != View::Dead || now.since(peer.since) < GOSSIP_TO_DEAD;
        for peer in self.random_peers(fanout, is_eligible) {
            self.send(peer, Kind::Gossip, NO_SEQUENCE, effects);
        }
    }

    /// Picks up to `count` random peers that satisfy `is_eligible`, in a bounded number of draws.
    fn random_peers(
        &mut self,
        count: usize,
        is_eligible: impl Fn(Member, &Peer) -> bool,
    ) -> Vec<Member> {
        let mut chosen = Vec::new();
        for _ in 0..DRAWS_PER_PEER * self.probe_order.len() {
            if chosen.len() == count {
                break;
            }
            let other = self.probe_order[self.rng.random_range(0..self.probe_order.len())];
            let peer = self.peer(other);
            if peer.is_some_and(|peer| is_eligible(other, peer)) && !chosen.contains(&other) {
                chosen.push(other);
            }
        }
        chosen
    }
}
