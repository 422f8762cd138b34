//! Predicts how one change spreads, from the rules of dissemination and without the protocol code.
//!
//! Every member pings a random member once per probe period, at a phase of its own. The ping and
//! its ack both carry the change. With rumord, an informed member also pushes the change after the
//! push delay, to its successors on a ring and to random members, and repeats that at intervals of
//! the push gap. Anti-entropy, batching, skipped repeats and the detector's extra probes are left out.
//!
//! The ring is the order of members that gossip follows, not the consistent hash of keys. The member
//! that makes the change is its origin.
//!
//! Ring neighbours share most of their successors, and chains overtake each other because latency
//! varies. A formula such as `fanout^k` captures neither, so the model is evaluated by sampling.
//!
//! Near 8 % loss, where members change from five peers to eight, the prediction is up to a fifth too
//! low. Concurrent changes have no prediction.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};
use std::time::Duration;

use rand::RngExt;
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::{IndexedRandom, SliceRandom};
use serde::{Deserialize, Serialize};

use super::{Change, NARROW_MAX, ROUNDS_MAX, Spreader, Trial, count_informed};
use crate::environment::Environment;
use crate::net::topology::Topology;
use crate::rng::{Consumer, fork};

/// The changes sampled per run.
const SAMPLES: usize = 40;
/// The share of missed acks from which members push to more peers.
const LOSSY: f64 = 0.15;
/// The share below which members forward a change of a tag to fewer peers.
const LOW_LOSS: f64 = 0.06;
/// The member that makes the change.
const ORIGIN: usize = 0;
/// The members of a zone up to this size have too few predecessors on its ring to rely on the narrow
/// first push of a routine change.
const SMALL_ZONE_MAX: usize = 3;

/// The model's counterpart of a run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Prediction {
    /// Milliseconds until each change reached all members.
    pub milliseconds: Vec<f64>,
    /// The members first informed in each round, summed over the changes.
    pub informed: Vec<u64>,
}

/// Predicts a trial, or returns `None` if the model does not cover it.
///
/// The model leaves out health changes, which travel along a tree, concurrent pushes, which members
/// batch, and total loss.
pub fn predict(environment: &Environment, trial: &Trial, change: Change) -> Option<Prediction> {
    if trial.loss >= 1.0 || change == Change::Health {
        return None;
    }

    let (full_pushes, forwards) = match trial.spreader {
        Spreader::Product if trial.concurrency() > 1 => return None,
        Spreader::Product => {
            let forwarding = match change {
                Change::Tag => Urgency::Routine,
                _ => Urgency::Full,
            };
            (
                push_schedule(environment, trial, Urgency::Full),
                push_schedule(environment, trial, forwarding),
            )
        }
        // Piggybacking has no pushes.
        Spreader::Infection => (Vec::new(), Vec::new()),
    };

    let mut model = Model {
        environment,
        trial,
        full_pushes,
        forwards,
        topology: environment.topology(trial.nodes),
        rng: fork(trial.seed, Consumer::Scenario),
        rings: Vec::new(),
        steps: BinaryHeap::new(),
    };

    let round = trial.spreader.round(environment);
    let mut milliseconds = Vec::new();
    let mut informed = vec![0; ROUNDS_MAX + 1];
    for _ in 0..SAMPLES {
        let times = model.spread();
        milliseconds.extend(times.last().map(|last| last.as_secs_f64() * 1000.0));
        count_informed(&mut informed, times, round);
    }
    Some(Prediction {
        milliseconds,
        informed,
    })
}

/// The receivers of one push.
#[derive(Clone, Copy)]
struct Push {
    /// The number of random members.
    random: usize,
    /// The number of successors on the ring.
    ring: usize,
    /// The successors that earlier pushes have covered, and that this one skips.
    offset: usize,
}

impl Push {
    fn new(random: usize, ring: usize, offset: usize) -> Self {
        Push {
            random,
            ring,
            offset,
        }
    }

    fn peer_count(self) -> usize {
        self.ring + self.random
    }
}

/// How widely a member pushes a change at first.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Urgency {
    Full,
    /// A forwarded tag change, whose first push goes to fewer peers while loss is low.
    Routine,
}

/// rumord's push schedule, as in `protocol::common::fanout`.
fn push_schedule(environment: &Environment, trial: &Trial, urgency: Urgency) -> Vec<Push> {
    // A probe is acknowledged only if both the ping and the ack arrive.
    let miss_rate = 1.0 - (1.0 - trial.loss) * (1.0 - trial.loss);

    // Each push is given as random peers, ring successors and successors to skip.
    let mut schedule = if miss_rate >= LOSSY {
        vec![Push::new(4, 4, 0), Push::new(2, 4, 4)]
    } else if urgency == Urgency::Routine && miss_rate < LOW_LOSS {
        vec![Push::new(1, 3, 0), Push::new(2, 4, 3), Push::new(0, 4, 7)]
    } else if trial.nodes > NARROW_MAX {
        vec![Push::new(3, 4, 0), Push::new(0, 2, 4), Push::new(0, 2, 6)]
    } else {
        vec![Push::new(2, 3, 0), Push::new(1, 2, 3), Push::new(0, 2, 5)]
    };

    // A configured fanout replaces only the first push.
    if let Some(fanout) = environment.spec.fanout {
        let fanout = usize::from(fanout.get());
        let random = (fanout / 2).max(1);
        schedule[0] = Push::new(random, fanout - random, 0);
    }
    schedule
}

/// A pending step. The derived order is by time, then member, then step.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct PlannedStep {
    at: Duration,
    member: usize,
    step: Step,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    Receive,
    /// The push with this index in the schedule.
    Push(usize),
    Probe,
}

/// A cluster whose members are numbered by their position on the ring.
struct Model<'a> {
    environment: &'a Environment,
    trial: &'a Trial,
    /// The schedule of the origin and of small zones.
    full_pushes: Vec<Push>,
    /// The schedule of all other members.
    forwards: Vec<Push>,
    topology: Topology,
    /// The ring of each tagged zone.
    rings: Vec<Vec<usize>>,
    rng: Xoshiro256PlusPlus,
    steps: BinaryHeap<Reverse<PlannedStep>>,
}

impl Model<'_> {
    /// Spreads one change, and returns the ascending times at which members learn it.
    fn spread(&mut self) -> Vec<Duration> {
        let config = &self.environment.config;
        let nodes = self.trial.nodes;
        self.topology.zones.shuffle(&mut self.rng);
        self.draw_rings();

        self.steps.clear();
        self.plan(Duration::ZERO, ORIGIN, Step::Receive);
        for member in 0..nodes {
            let phase = config.probe_period.mul_f64(self.rng.random());
            self.plan(phase, member, Step::Probe);
        }

        let mut informed = vec![false; nodes];
        let mut times = Vec::new();
        while times.len() < nodes
            && let Some(Reverse(planned)) = self.steps.pop()
        {
            let PlannedStep {
                at: now,
                member,
                step,
            } = planned;
            match step {
                Step::Receive if informed[member] => {}
                Step::Receive => {
                    informed[member] = true;
                    times.push(now);
                    self.plan(now + config.push_delay, member, Step::Push(0));
                }
                Step::Push(index) if index == self.schedule(member).len() => {}
                Step::Push(index) => {
                    let peers = self.peers(member, self.schedule(member)[index]);
                    for peer in peers.into_iter().filter(|&peer| !informed[peer]) {
                        self.send(now, member, peer);
                    }
                    self.plan(now + config.push_gap, member, Step::Push(index + 1));
                }
                Step::Probe => {
                    self.probe(now, member, &informed);
                    self.plan(now + config.probe_period, member, Step::Probe);
                }
            }
        }
        times
    }

    fn schedule(&self, member: usize) -> &[Push] {
        let is_small_zone =
            |ring: &Vec<usize>| ring.len() <= SMALL_ZONE_MAX && ring.contains(&member);
        if member == ORIGIN || self.rings.iter().any(is_small_zone) {
            &self.full_pushes
        } else {
            &self.forwards
        }
    }

    /// Pings a random member. The change travels on the ping, or back on the ack.
    fn probe(&mut self, now: Duration, member: usize, informed: &[bool]) {
        let target = (member + self.rng.random_range(1..informed.len())) % informed.len();
        if informed[member] {
            self.send(now, member, target);
        } else if informed[target]
            && let Some(delay) = self.transit(member, target)
        {
            self.send(now + delay, target, member);
        }
    }

    /// Shuffles the members of each tagged zone into a ring, and shuffles the order of the zones.
    fn draw_rings(&mut self) {
        if !self.environment.has_tagged_zones() {
            return;
        }

        self.rings = vec![Vec::new(); self.topology.latencies.len()];
        for (member, &zone) in self.topology.zones.iter().enumerate() {
            self.rings[zone].push(member);
        }
        self.rings.retain(|ring| !ring.is_empty());

        for ring in &mut self.rings {
            ring.shuffle(&mut self.rng);
        }
        self.rings.shuffle(&mut self.rng);
    }

    /// The receivers of a push, as in `protocol::context::push_peers`.
    fn peers(&mut self, member: usize, push: Push) -> Vec<usize> {
        let mut peers = self.peers_by_zone(member, push).unwrap_or_default();

        // The ring of the whole cluster supplies the receivers that are still missing.
        for peer in self.on_ring(member, self.trial.nodes, push) {
            if peers.len() < push.peer_count() && !peers.contains(&peer) {
                peers.push(peer);
            }
        }
        peers
    }

    /// The receivers in the member's own zone and in others, or `None` with fewer than two zones.
    fn peers_by_zone(&mut self, member: usize, mut push: Push) -> Option<Vec<usize>> {
        let zone_count = self.rings.len();
        if zone_count <= 1 {
            return None;
        }

        let locate = |(zone, ring): (usize, &Vec<usize>)| {
            let rank = ring.iter().position(|&other| other == member)?;
            Some((zone, rank))
        };
        let (zone, rank) = self.rings.iter().enumerate().find_map(locate)?;
        let zone_size = self.rings[zone].len();

        // The members of a zone take turns to send its copies to other zones.
        let copies = self
            .on_ring(zone, zone_count, push)
            .into_iter()
            .cycle()
            .take(push.peer_count());
        let own_copies = copies
            .zip(2 * push.offset..)
            .filter(|(_, turn)| turn % zone_size == rank);
        let mut zones = BTreeSet::from_iter(own_copies.map(|(zone, _)| zone));

        if member == ORIGIN && push.offset == 0 {
            // The origin's first push also goes to the two nearest zones in each direction.
            let distances = [1, 2, zone_count - 1, zone_count - 2];
            zones.extend(distances.map(|distance| (zone + distance) % zone_count));
            zones.remove(&zone);
        } else {
            // Copies for other zones replace local ones, but at least one copy stays in the zone.
            let local_copies = (push.peer_count() - zones.len()).max(1);
            push.ring = push.ring.min(local_copies);
            push.random = local_copies - push.ring;
        }

        let local_peers = self
            .on_ring(rank, zone_size, push)
            .into_iter()
            .map(|rank| self.rings[zone][rank]);
        let remote_peers = zones
            .iter()
            .filter_map(|&zone| self.rings[zone].choose(&mut self.rng).copied());
        Some(local_peers.chain(remote_peers).collect())
    }

    /// The successors and random peers of `position` on a ring of `size`.
    fn on_ring(&mut self, position: usize, size: usize, push: Push) -> Vec<usize> {
        let others = size - 1;
        let peer = |distance: usize| (position + 1 + distance % others) % size;
        let ring = push.offset..push.offset + push.ring.min(others);
        let mut peers: Vec<usize> = ring.map(peer).collect();
        while peers.len() < others.min(push.peer_count()) {
            let random = peer(self.rng.random_range(0..others));
            if !peers.contains(&random) {
                peers.push(random);
            }
        }
        peers
    }

    fn send(&mut self, now: Duration, from: usize, to: usize) {
        if let Some(delay) = self.transit(from, to) {
            self.plan(now + delay, to, Step::Receive);
        }
    }

    /// The delay of one datagram, or `None` if it is lost.
    fn transit(&mut self, from: usize, to: usize) -> Option<Duration> {
        let zone = |member: usize| self.topology.zones.get(member).copied().unwrap_or(0);
        let latency = self.topology.latencies[zone(from)][zone(to)];
        let is_lost = self.rng.random_bool(self.trial.loss);
        (!is_lost).then(|| latency.draw(&mut self.rng))
    }

    fn plan(&mut self, at: Duration, member: usize, step: Step) {
        self.steps.push(Reverse(PlannedStep { at, member, step }));
    }
}
