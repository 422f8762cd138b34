//! The members of a running scenario and the faults applied to them.

use std::collections::BTreeMap;
use std::time::Duration;

use rumord::member::{Delivery, EventRef};
use rumord_scenario::{Fault, Kind, Timeline, Transport};

use crate::engine::process::{Lateness, ProcessId};
use crate::engine::world::{GenerationChoice, NodeIdChoice, Restart, Start, World};
use crate::net::rules::{Effect, Hosts, Rule, RuleId, TransportFilter};
use crate::net::topology::Impairment;

/// Larger clusters start with full tables instead of joining, and skip the invariant checks.
pub const CHECKED_MAX: usize = 100;
/// The time from a leave to the end of the process.
pub const LEAVE_TIME: Duration = Duration::from_secs(2);
/// The time limit for all members to join.
const FORMED_WITHIN: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The time for which a formed cluster runs before the timeline starts.
const WARM_UP: Duration = Duration::from_secs(30);
/// The time limit for user events to spread after the timeline has ended.
const DELIVERED_WITHIN: Duration = Duration::from_secs(60);
const EVENT_BYTES: usize = 100;

/// The fate of the user events that a run has published.
pub struct EventTotals {
    pub published: usize,
    /// The events that some member still lacks, although their publisher is running.
    pub undelivered: usize,
}

/// The simulated processes of a timeline's members, which are identified by index.
pub struct Cluster<'a> {
    pub timeline: &'a Timeline,
    /// The latest process of each member.
    pub processes: Vec<ProcessId>,
    /// Whether each member has neither left nor ended.
    pub running: Vec<bool>,
    /// The network rules of active faults, by fault index.
    rules: BTreeMap<usize, Vec<RuleId>>,
    /// Each user event, after the index of its publisher.
    published: Vec<(usize, EventRef)>,
}

impl<'a> Cluster<'a> {
    /// Forms the cluster and warms it up.
    pub fn start(world: &mut World, timeline: &'a Timeline) -> Result<Self, String> {
        let nodes = timeline.nodes();
        let processes = if nodes > CHECKED_MAX {
            world.start_full(nodes)
        } else {
            join(world, nodes)?
        };
        world.run_for(WARM_UP);
        world.take_member_events();
        Ok(Cluster {
            timeline,
            processes,
            running: vec![true; nodes],
            rules: BTreeMap::new(),
            published: Vec::new(),
        })
    }

    /// Starts the fault with this index.
    pub fn begin(&mut self, world: &mut World, index: usize) {
        let fault = &self.timeline.faults[index];
        let length = fault.until.map_or(Duration::ZERO, |until| until - fault.at);
        for &member in &*fault.nodes {
            let id = self.processes[member];
            if fault.kind.is_fatal() {
                self.running[member] = false;
            }
            match fault.kind {
                Kind::Stop {} => world.pause(id, length),
                Kind::Kill(_) => world.exit(id),
                Kind::Leave {} => world.leave(id, LEAVE_TIME / 2),
                Kind::Crash {} => world.fail_host(id),
                Kind::BlockIo {} => world.block_io(id, length),
                Kind::Starve {} => world.starve(id, length),
                Kind::LateTimers { ms } => {
                    world.delay_timers(id, Lateness::Mean(Duration::from_millis(ms.into())))
                }
                Kind::ClockStep { seconds } => world.step_wall_clock(id, seconds.into()),
                // The other kinds act on the network, below.
                _ => {}
            }
        }

        let rules = self.add_rules(world, fault);
        self.rules.insert(index, rules);
        self.add_impairment(world, index);
    }

    /// Delays, duplicates or corrupts the packets to a fault's members, if its kind says so.
    fn add_impairment(&self, world: &mut World, index: usize) {
        let fault = &self.timeline.faults[index];
        let impairment = match fault.kind {
            Kind::Delay { ms, jitter_ms } => Impairment::Delay {
                fixed: Duration::from_millis(ms.into()),
                jitter: Duration::from_millis(jitter_ms.into()),
            },
            Kind::Twice { percent } => Impairment::Duplicate(percent.share),
            Kind::Flip { percent } => Impairment::Corrupt(percent.share),
            _ => return,
        };
        let receivers = self.hosts(world, &fault.nodes);
        world
            .network
            .topology
            .impairments
            .insert(index, (receivers, impairment));
    }

    /// Adds the network rules that drop packets for `fault`, if its kind has any.
    fn add_rules(&self, world: &mut World, fault: &Fault) -> Vec<RuleId> {
        let (loss, transport) = match fault.kind {
            Kind::Loss { percent, .. } => (percent.share, None),
            Kind::Block { only, .. } => (1.0, only),
            Kind::Partition {} => {
                let side: Vec<_> = fault
                    .nodes
                    .iter()
                    .map(|&member| self.processes[member])
                    .collect();
                return world.partition(&side).to_vec();
            }
            _ => return Vec::new(),
        };

        let rule = Rule {
            from: self.hosts(world, &fault.senders),
            to: self.hosts(world, &fault.nodes),
            carried: match transport {
                Some(Transport::Udp) => TransportFilter::Datagrams,
                Some(Transport::Tcp) => TransportFilter::Streams,
                None => TransportFilter::Everything,
            },
            effect: Effect::Lose(loss),
        };
        vec![world.add_rule(rule)]
    }

    fn hosts(&self, world: &World, members: &[usize]) -> Hosts {
        if members.len() == self.processes.len() {
            return Hosts::All;
        }
        members
            .iter()
            .map(|&member| world.address(self.processes[member]))
            .collect()
    }

    /// Ends the processes of a `leave` fault.
    pub fn finish_leave(&self, world: &mut World, index: usize) {
        for &member in &*self.timeline.faults[index].nodes {
            world.exit(self.processes[member]);
        }
    }

    /// Reverts the fault with this index. Stalls end by themselves.
    pub fn end(&mut self, world: &mut World, index: usize) {
        world.network.topology.impairments.remove(&index);
        for rule in self.rules.remove(&index).unwrap_or_default() {
            world.remove_rule(rule);
        }

        let fault = &self.timeline.faults[index];
        for &member in &*fault.nodes {
            let id = self.processes[member];
            match fault.kind {
                Kind::LateTimers { .. } => world.delay_timers(id, Lateness::None),
                Kind::ClockStep { seconds } => world.step_wall_clock(id, -i64::from(seconds)),
                // A fault that ended the process is reverted by a restart.
                _ if fault.kind.is_fatal() => self.restart(world, member),
                _ => {}
            }
        }
    }

    fn restart(&mut self, world: &mut World, member: usize) {
        let mut restart = Restart::default();
        if self.timeline.stateless.contains(&member) {
            restart.generation = GenerationChoice::Clock;
            restart.node_id = NodeIdChoice::Fresh;
        }

        // Late timers carry over to the new process.
        let lateness = world.process(self.processes[member]).lateness;
        self.processes[member] = world.restart(self.processes[member], restart);
        world.delay_timers(self.processes[member], lateness);
        self.running[member] = true;
    }

    /// The running members that have a data directory.
    fn durable(&self) -> impl Iterator<Item = usize> {
        (0..self.running.len())
            .filter(|member| self.running[*member] && !self.timeline.stateless.contains(member))
    }

    /// Publishes a user event. The members take turns.
    pub fn publish(&mut self, world: &mut World) {
        let publishers: Vec<usize> = self
            .durable()
            .filter(|&member| world.process(self.processes[member]).runs())
            .collect();
        if publishers.is_empty() {
            return;
        }

        let publisher = publishers[self.published.len() % publishers.len()];
        let events = world.publish(
            self.processes[publisher],
            Delivery::AtLeastOnce,
            vec![vec![0; EVENT_BYTES]],
        );
        self.published
            .extend(events.into_iter().map(|event| (publisher, event)));
    }

    /// Waits until the events of running publishers have reached all running members that have a data
    /// directory. The others do not get earlier events after a restart.
    pub fn await_delivery(&mut self, world: &mut World) -> EventTotals {
        let mut pending = std::mem::take(&mut self.published);
        let published = pending.len();
        let deadline = world.now() + DELIVERED_WITHIN;

        loop {
            pending.retain(|(publisher, event)| {
                self.running[*publisher]
                    && self
                        .durable()
                        .any(|member| !world.process(self.processes[member]).store.has(event))
            });
            if pending.is_empty() || world.now() >= deadline {
                return EventTotals {
                    published,
                    undelivered: pending.len(),
                };
            }
            world.run_for(POLL_INTERVAL);
        }
    }
}

/// Starts members that join through the first one, and waits until all list each other.
fn join(world: &mut World, nodes: usize) -> Result<Vec<ProcessId>, String> {
    let mut processes = Vec::new();
    for number in 1..=nodes {
        let seed = processes.first().map(|&first| world.address(first));
        processes.push(world.start(Start::named(&format!("n{number}")).joining(seed)));
    }

    let deadline = world.now() + FORMED_WITHIN;
    while !world.all_alive() {
        if world.now() >= deadline {
            return Err(format!("the cluster did not form within {FORMED_WITHIN:?}"));
        }
        world.run_for(POLL_INTERVAL);
    }
    Ok(processes)
}
