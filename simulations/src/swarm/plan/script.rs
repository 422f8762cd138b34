//! A complete description of one run. Unlike a seed, it describes the same run after the random
//! generators have changed, so a failure can be kept as a test.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rumord::protocol::{Config, Schedule};

use super::events::Batch;
use super::fault::{Fault, Slot};
use super::key_changes::KeyChange;
use super::metadata::MetadataEdit;
use super::operations::{FleetOperation, OperationKind};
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
    pub(crate) seed: u64,
    pub(crate) nodes: usize,
    pub(crate) profile: Profile,
    pub(crate) config: Config,
    /// The members whose settings differ from `config`.
    pub(crate) settings: BTreeMap<Slot, MemberSettings>,
    pub(crate) link: Link,
    /// The members of each site. The members that are in none form one more site.
    pub(crate) sites: Vec<BTreeSet<Slot>>,
    /// Whether members have their site as the tag `zone`.
    pub(crate) has_zone_tags: bool,
    pub(crate) disk_latency: Duration,
    /// Whether nodes detect exits, on a network that also forges them.
    pub(crate) detects_exits: bool,
    /// The steps in time order.
    pub(crate) steps: Vec<(Duration, Step)>,
    /// The time at which all faults end.
    pub(crate) ends: Duration,
    /// The nodes that are down from then on.
    pub(crate) down: BTreeSet<Slot>,
    /// Whether a node then waits for convergence. Otherwise the cluster relies on piggybacking.
    pub(crate) awaits_convergence: bool,
    /// The trials of the converged cluster, in order.
    pub(crate) trials: Vec<Trial>,
    /// The chances that a member of the converged cluster is reverted, and that one is cloned.
    pub(crate) revert_chance: f64,
    pub(crate) clone_chance: f64,
    /// The situations that the run must bring about. A situation is a rare branch that the code
    /// labels with `situation::note`.
    pub(crate) expected: Vec<String>,
}

/// The settings in which a member may differ from its cluster.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct MemberSettings {
    pub pause_tolerance: Duration,
    pub dead_retention: Duration,
}

/// The preset from which a script's settings start.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Profile {
    Local,
    Lan,
    Wan,
}

impl Profile {
    pub fn as_str(self) -> &'static str {
        match self {
            Profile::Local => "local",
            Profile::Lan => "lan",
            Profile::Wan => "wan",
        }
    }

    pub fn config(self) -> Config {
        match self {
            Profile::Local => Config::local(),
            Profile::Lan => Config::lan(),
            Profile::Wan => Config::wan(),
        }
    }
}

/// One line of a script. Most set a field of [`Script`].
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Statement {
    Expect(String),
    Seed(u64),
    /// Resets all protocol settings, so it must be applied before the statements that change one.
    Profile(Profile),
    Schedule(Schedule),
    DeadRetention(Duration),
    EventRetention(Duration),
    Settings(Slot, MemberSettings),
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
    /// The chance that a member of the converged cluster is reverted.
    Revert(f64),
    /// The chance that one is cloned.
    Clone(f64),
}

/// Something that happens at one time. It is skipped if its node is in no state to do it.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Step {
    /// The first start of a node, with its join list and its clock drift in parts per million.
    Start(Slot, Option<Vec<Slot>>, i32),
    Fault(Fault),
    AnnounceRestart(Slot),
    /// Hands over the events, and stops without an announcement.
    HandOver(Slot),
    /// Takes effect at the next start of the node.
    ExpectScaleDowns(Slot),
    ChangeMetadata(Slot, MetadataEdit),
    /// Sets or removes the tag `zone`, until the node restarts or replaces its tags.
    SetZone(Slot, Option<u8>),
    Publish(Slot, Batch),
    /// An event with this idempotency key and this body.
    PublishOnce(Slot, u8, u8),
    StallDisk(Slot, Duration),
    /// Cuts off a host, even if its node is down.
    Firewall(Slot, FirewallPolicy, Duration),
    ImpairLinks(LinkFault),
    ChangeKeys(Slot, KeyChange),
    /// The application on `slot` reports whether the member `about` has answered it.
    Report {
        slot: Slot,
        about: Slot,
        answered: bool,
    },
    /// A command, and the seed of its contents.
    Operate(Slot, OperationKind, u64),
}

/// What a firewall does with a packet.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum FirewallPolicy {
    Drop,
    Reject,
}

/// A fault of the links between sites, which are named by one of their members.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct LinkFault {
    pub impairment: Impairment,
    pub site: Slot,
    /// The site at the other end, or `None` for all.
    pub other: Option<Slot>,
    pub length: Duration,
}

/// What a faulty link does to its packets.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Impairment {
    /// The share of packets that are lost. 1 is a cut.
    Lose(f64),
    /// The added one-way delay.
    Delay(Duration),
}

/// Something that happens to the converged cluster while nothing else does.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Trial {
    ImpairLinks(LinkFault),
    /// The first node is asked to forget the second, which is running.
    Forget(Slot, Slot),
    /// The node waits for a checkpoint during a burst of registrations.
    Deploy(Slot),
}

impl Script {
    /// A script in which nothing happens.
    pub(crate) fn new(nodes: usize) -> Self {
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

    /// The script itself, followed by copies with other seeds, and so other delays and losses.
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

    /// The survivors: the nodes that run after all faults have ended, and must then agree.
    pub(crate) fn survivors(&self) -> BTreeSet<Slot> {
        self.started()
            .filter(|slot| !self.down.contains(slot))
            .collect()
    }

    /// The nodes that a step starts.
    pub(crate) fn started(&self) -> impl Iterator<Item = Slot> {
        self.steps.iter().filter_map(|(_, step)| match step {
            Step::Start(slot, ..) => Some(*slot),
            _ => None,
        })
    }

    /// Whether the link corrupts packets, in which case convergence is not required.
    pub(crate) fn corrupts_packets(&self) -> bool {
        self.link.corrupted > 0.0
    }

    /// Adds a step after all others of its time.
    pub(crate) fn add(&mut self, at: Duration, step: Step) {
        let index = self.steps.partition_point(|&(time, _)| time <= at);
        self.steps.insert(index, (at, step));
    }

    /// Adds a fault after all other steps of its time.
    pub(crate) fn add_fault(&mut self, at: Duration, fault: Fault) {
        self.add(at, Step::Fault(fault));
    }

    /// Adds a statement to the script.
    pub(crate) fn apply(&mut self, statement: Statement) {
        let link = &mut self.link;
        match statement {
            Statement::Expect(label) => self.expected.push(label),
            Statement::Seed(seed) => self.seed = seed,
            Statement::Profile(profile) => {
                self.profile = profile;
                self.config = profile.config();
            }
            Statement::Schedule(schedule) => self.config.schedule = schedule,
            Statement::DeadRetention(length) => self.config.dead_retention = length,
            Statement::EventRetention(length) => self.config.event_retention = length,
            Statement::Settings(slot, settings) => {
                self.settings.insert(slot, settings);
            }
            Statement::Latency(latency) => link.latency = latency,
            Statement::Loss(loss) => link.loss = loss,
            Statement::Duplicate(share) => link.duplicated = share,
            Statement::Reorder(share, by) => {
                link.reordered = share;
                link.reordered_by = by;
            }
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
    pub(crate) fn statements(&self) -> Vec<Statement> {
        let blank = Script {
            config: self.profile.config(),
            ..Script::new(0)
        };
        let defaults = blank.all_statements();
        let mut all = self.all_statements();
        all.retain(|statement| !defaults.contains(statement));
        all
    }

    fn all_statements(&self) -> Vec<Statement> {
        let config = &self.config;
        let link = &self.link;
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
        all.extend(settings.map(|(&slot, &own)| Statement::Settings(slot, own)));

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

    /// The index of a member's site.
    pub(crate) fn site_of(&self, slot: Slot) -> usize {
        let site = self
            .sites
            .iter()
            .position(|members| members.contains(&slot));
        site.unwrap_or(self.sites.len())
    }

    /// Whether any step can make the cluster drop the address of `slot` while it runs there, by
    /// removing the member or by giving its name to another process.
    pub(crate) fn may_displace(&self, slot: Slot) -> bool {
        self.steps.iter().any(|(_, step)| match *step {
            Step::ExpectScaleDowns(_)
            | Step::Operate(_, OperationKind::Fleet(FleetOperation::Cleanup), _) => true,
            Step::Fault(Fault::Forget(_, member) | Fault::Duplicate(member, _))
            | Step::Operate(_, OperationKind::ForceForget(member), _)
            | Step::Operate(
                member,
                OperationKind::Fleet(
                    FleetOperation::Clone(_)
                    | FleetOperation::Revert(_)
                    | FleetOperation::BecomeEphemeral,
                ),
                _,
            ) => member == slot,
            _ => false,
        })
    }

    /// The settings of one member.
    pub(crate) fn config_of(&self, slot: Slot) -> Config {
        let mut config = self.config.clone();
        if let Some(&own) = self.settings.get(&slot) {
            config.pause_tolerance = own.pause_tolerance;
            config.dead_retention = own.dead_retention;
        }
        config
    }
}
