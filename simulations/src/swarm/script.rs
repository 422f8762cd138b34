//! A complete description of one run, which does not depend on the generator.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rumord::member::Delivery;
use rumord::protocol::{Config, Schedule};

use super::fault::{Fault, Slot};
use super::fleet::Act;
use super::key_changes;
use super::metadata::What;
use super::operations::Kind;
use crate::net::link::{Latency, Link, Loss};

/// A cluster and everything that happens to it. Its text form has one statement per line.
///
/// ```
/// use rumord_sim::swarm::{RunOptions, Script};
///
/// let script: Script = "
///     at 0s start n1
///     at 0s start n2 joining n1
///     at 5s pause n2 for 2s
///     heal at 10s"
///     .parse()?;
/// assert_eq!(script.run(RunOptions::PLAIN).failure, None);
/// # Ok::<(), String>(())
/// ```
#[derive(Clone, PartialEq, Debug)]
pub struct Script {
    /// Decides only what the statements leave open, such as the delay of each packet.
    pub(super) seed: u64,
    pub(super) nodes: usize,
    pub(super) profile: Profile,
    pub(super) config: Config,
    /// The pause tolerance and the dead retention of the members whose settings differ.
    pub(super) settings: BTreeMap<Slot, (Duration, Duration)>,
    pub(super) link: Link,
    /// The members of each site. Those in none form one more.
    pub(super) sites: Vec<BTreeSet<Slot>>,
    /// Whether members have their site as the tag `zone`.
    pub(super) has_zone_tags: bool,
    pub(super) disk_latency: Duration,
    /// Whether nodes detect exits, on a network that also forges them.
    pub(super) detects_exits: bool,
    /// The steps in time order.
    pub(super) steps: Vec<(Duration, Step)>,
    /// The time at which all faults end.
    pub(super) ends: Duration,
    /// The nodes that are down from then on.
    pub(super) down: BTreeSet<Slot>,
    /// Whether a node then waits for convergence. Otherwise the cluster relies on piggybacking.
    pub(super) awaits_convergence: bool,
    /// The trials of the converged cluster, in order.
    pub(super) trials: Vec<Trial>,
    /// The chances that a member of the converged cluster is reverted, and that one is cloned.
    pub(super) revert_chance: f64,
    pub(super) clone_chance: f64,
    pub(super) expected: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Profile {
    Local,
    Lan,
    Wan,
}

impl Profile {
    pub fn config(self) -> Config {
        match self {
            Profile::Local => Config::local(),
            Profile::Lan => Config::lan(),
            Profile::Wan => Config::wan(),
        }
    }
}

/// One line of a script.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Statement {
    Expect(String),
    Seed(u64),
    /// Resets the settings that the next three change.
    Profile(Profile),
    Schedule(Schedule),
    DeadRetention(Duration),
    EventRetention(Duration),
    Settings(Slot, Duration, Duration),
    Latency(Latency),
    Loss(Loss),
    Duplicate(f64),
    Reorder(f64, Duration),
    Corrupt(f64),
    Site(BTreeSet<Slot>),
    ZoneTags,
    DiskLatency(Duration),
    DetectExits,
    At(Duration, Step),
    Heal(Duration),
    Down(BTreeSet<Slot>),
    AwaitConvergence,
    Trial(Trial),
    Revert(f64),
    Clone(f64),
}

/// Something that happens at one time. It is skipped if its node is in no state to do it.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Step {
    /// The first start of a node, with its join list and its clock drift in parts per million.
    Start(Slot, Option<Vec<Slot>>, i32),
    Fault(Fault),
    AnnounceRestart(Slot),
    /// Hands over the events, and stops without an announcement.
    HandOver(Slot),
    ExpectScaleDowns(Slot),
    Describe(Slot, What),
    /// Sets or removes the tag `zone`, until the node restarts or replaces its tags.
    SetZone(Slot, Option<u8>),
    Publish(Slot, Batch),
    /// An event with this idempotency key and this body.
    PublishOnce(Slot, u8, u8),
    StallDisk(Slot, Duration),
    /// Cuts off a host, even if its node is down. The flag chooses rejecting instead of dropping.
    Firewall(Slot, bool, Duration),
    ImpairLinks(LinkFault),
    Rekey(Slot, key_changes::Step),
    /// The first node's application reports whether the second has answered it.
    Report(Slot, Slot, bool),
    /// A command, and the seed of its contents.
    Operate(Slot, Kind, u64),
}

/// A fault of the links between sites, which are named by one of their members.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct LinkFault {
    pub damage: Damage,
    pub site: Slot,
    /// The site at the other end, or `None` for all.
    pub other: Option<Slot>,
    pub length: Duration,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Damage {
    /// The share of packets that are lost. 1 is a cut.
    Lose(f64),
    /// The added one-way delay.
    Delay(Duration),
}

/// Something that happens to the converged cluster while nothing else does.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Trial {
    ImpairLinks(LinkFault),
    /// The first node is asked to forget the second, which is running.
    Forget(Slot, Slot),
    /// The node waits for a checkpoint during a burst of registrations.
    Deploy(Slot),
}

/// Events that are published together.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Batch {
    pub delivery: Delivery,
    pub events: usize,
    /// The size of each payload.
    pub bytes: usize,
}

impl Script {
    /// A script in which nothing happens.
    pub(super) fn new(nodes: usize) -> Self {
        Script {
            seed: 0,
            nodes,
            profile: Profile::Lan,
            config: Config::lan(),
            settings: BTreeMap::new(),
            link: Link::LAN,
            sites: Vec::new(),
            has_zone_tags: false,
            disk_latency: Duration::ZERO,
            detects_exits: false,
            steps: Vec::new(),
            ends: Duration::ZERO,
            down: BTreeSet::new(),
            awaits_convergence: false,
            trials: Vec::new(),
            revert_chance: 0.0,
            clone_chance: 0.0,
            expected: Vec::new(),
        }
    }

    /// The script itself, followed by copies whose packets meet other delays and losses.
    pub fn variations(&self) -> impl Iterator<Item = Script> {
        (0..u64::MAX).map(|offset| Script {
            seed: self.seed.wrapping_add(offset),
            ..self.clone()
        })
    }

    /// The situations that the script is meant to bring about.
    #[must_use]
    pub fn expected(&self) -> &[String] {
        &self.expected
    }

    /// The nodes that must agree in the end.
    pub(super) fn core(&self) -> BTreeSet<Slot> {
        self.started()
            .filter(|it| !self.down.contains(it))
            .collect()
    }

    pub(super) fn started(&self) -> impl Iterator<Item = Slot> {
        self.steps.iter().filter_map(|(_, step)| match step {
            Step::Start(slot, ..) => Some(*slot),
            _ => None,
        })
    }

    /// Whether the link corrupts packets, in which case convergence is not required.
    pub(super) fn is_damaging(&self) -> bool {
        self.link.corrupted > 0.0
    }

    /// Adds a step after all others of its time.
    pub(super) fn add(&mut self, at: Duration, step: Step) {
        let index = self.steps.partition_point(|it| it.0 <= at);
        self.steps.insert(index, (at, step));
    }

    pub(super) fn apply(&mut self, statement: Statement) {
        let link = &mut self.link;
        match statement {
            Statement::Expect(label) => self.expected.push(label),
            Statement::Seed(seed) => self.seed = seed,
            Statement::Profile(it) => (self.profile, self.config) = (it, it.config()),
            Statement::Schedule(schedule) => self.config.schedule = schedule,
            Statement::DeadRetention(length) => self.config.dead_retention = length,
            Statement::EventRetention(length) => self.config.event_retention = length,
            Statement::Settings(slot, tolerance, retention) => {
                self.settings.insert(slot, (tolerance, retention));
            }
            Statement::Latency(latency) => link.latency = latency,
            Statement::Loss(loss) => link.loss = loss,
            Statement::Duplicate(share) => link.duplicated = share,
            Statement::Reorder(share, by) => (link.reordered, link.reordered_by) = (share, by),
            Statement::Corrupt(share) => link.corrupted = share,
            Statement::Site(members) => self.sites.push(members),
            Statement::ZoneTags => self.has_zone_tags = true,
            Statement::DiskLatency(latency) => self.disk_latency = latency,
            Statement::DetectExits => self.detects_exits = true,
            Statement::At(at, step) => self.add(at, step),
            Statement::Heal(at) => self.ends = at,
            Statement::Down(slots) => self.down.extend(slots),
            Statement::AwaitConvergence => self.awaits_convergence = true,
            Statement::Trial(trial) => self.trials.push(trial),
            Statement::Revert(chance) => self.revert_chance = chance,
            Statement::Clone(chance) => self.clone_chance = chance,
        }
    }

    /// The statements that make up the script. Those that only state a default are left out.
    pub(super) fn statements(&self) -> Vec<Statement> {
        let blank = Script {
            config: self.profile.config(),
            ..Script::new(0)
        };
        let (defaults, mut all) = (blank.all_statements(), self.all_statements());
        all.retain(|it| !defaults.contains(it));
        all
    }

    fn all_statements(&self) -> Vec<Statement> {
        let (config, link) = (&self.config, &self.link);
        let mut all = Vec::from_iter(self.expected.iter().cloned().map(Statement::Expect));
        all.extend([
            Statement::Seed(self.seed),
            Statement::Profile(self.profile),
            Statement::Schedule(config.schedule),
            Statement::DeadRetention(config.dead_retention),
            Statement::EventRetention(config.event_retention),
            Statement::Latency(link.latency),
            Statement::Loss(link.loss),
            Statement::Duplicate(link.duplicated),
            Statement::Reorder(link.reordered, link.reordered_by),
            Statement::Corrupt(link.corrupted),
            Statement::DiskLatency(self.disk_latency),
        ]);
        all.extend(self.detects_exits.then_some(Statement::DetectExits));
        all.extend(self.sites.iter().cloned().map(Statement::Site));
        all.extend(self.has_zone_tags.then_some(Statement::ZoneTags));
        let settings = self.settings.iter();
        all.extend(settings.map(|(&slot, it)| Statement::Settings(slot, it.0, it.1)));
        let steps = self.steps.iter().cloned();
        all.extend(steps.map(|(at, step)| Statement::At(at, step)));
        all.extend([
            Statement::Heal(self.ends),
            Statement::Down(self.down.clone()),
        ]);
        all.extend(
            self.awaits_convergence
                .then_some(Statement::AwaitConvergence),
        );
        all.extend(self.trials.iter().copied().map(Statement::Trial));
        all.push(Statement::Revert(self.revert_chance));
        all.push(Statement::Clone(self.clone_chance));
        all
    }

    /// The number of the site of one member.
    pub(super) fn site_of(&self, slot: Slot) -> usize {
        let site = self.sites.iter().position(|it| it.contains(&slot));
        site.unwrap_or(self.sites.len())
    }

    /// Whether any step can make the cluster drop the address of `slot` while it runs there, by
    /// removing the member or by giving its name to another process.
    pub(super) fn may_displace(&self, slot: Slot) -> bool {
        self.steps.iter().any(|(_, step)| match *step {
            Step::ExpectScaleDowns(_) | Step::Operate(_, Kind::Act(Act::Cleanup), _) => true,
            Step::Fault(Fault::Forget(_, member) | Fault::Twin(member, _))
            | Step::Operate(_, Kind::ForceForget(member), _)
            | Step::Operate(
                member,
                Kind::Act(Act::Clone(_) | Act::Revert(_) | Act::BecomeEphemeral),
                _,
            ) => member == slot,
            _ => false,
        })
    }

    /// The settings of one member.
    pub(super) fn config_of(&self, slot: Slot) -> Config {
        let mut config = self.config.clone();
        if let Some(&own) = self.settings.get(&slot) {
            (config.pause_tolerance, config.dead_retention) = own;
        }
        config
    }
}
