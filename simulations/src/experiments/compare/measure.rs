//! The framework that takes the same measurement on every protocol.
//!
//! A [`Measure`] is one experiment, such as a crash. It acts on a warmed-up cluster, the [`Stage`],
//! and returns one value for each of its [`Figure`]s, which are the rows of the comparison table.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::Xoshiro256PlusPlus;
use rumord::protocol::Schedule;
use rumord::time::Instant;

use super::implementation::{Change, Implementation, Member, Setting, View};
use super::lifeguard::Settings;
use super::{FocaWorld, LifeguardWorld, RumordWorld};
use crate::environment::Environment;
use crate::experiments::compare::mistakes::{Ledger, Mistakes};
use crate::rng::{Consumer, fork};

/// Warm-up time, long enough for every member to be probed.
const WARM_UP: Duration = Duration::from_secs(15);
/// The initial polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// Later polls wait this fraction of the elapsed time, for a precision of 0.1 %.
const POLL_DIVISOR: u32 = 1000;

/// A protocol that is simulated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Protocol {
    /// rumord's protocol core.
    Rumord,
    /// rumord with SWIM's shuffled round-robin probe schedule.
    RoundRobin,
    /// foca 2.0.
    Foca,
    /// Lifeguard with the settings of memberlist.
    Lifeguard,
    /// SWIM.
    Swim,
}

impl Protocol {
    /// The protocols in the `compare` command, in column order.
    pub const ALL: [Protocol; 4] = [
        Protocol::Rumord,
        Protocol::Foca,
        Protocol::Lifeguard,
        Protocol::Swim,
    ];

    /// The protocols in the `detect` command, by name.
    pub const DETECTORS: [(&'static str, Protocol); 5] = [
        ("slots", Protocol::Rumord),
        ("round-robin", Protocol::RoundRobin),
        ("lifeguard", Protocol::Lifeguard),
        ("swim", Protocol::Swim),
        ("foca", Protocol::Foca),
    ];

    /// The display name.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Protocol::Rumord => "rumord",
            Protocol::RoundRobin => "rumord, round-robin",
            Protocol::Foca => "foca",
            Protocol::Lifeguard => "Lifeguard",
            Protocol::Swim => "SWIM",
        }
    }

    /// The name used on the command line.
    #[must_use]
    pub fn word(self) -> &'static str {
        let found = Self::DETECTORS
            .iter()
            .find(|(_, protocol)| *protocol == self);
        found.map_or("", |(word, _)| word)
    }

    /// Whether suspicions can be observed. If not, the figures about them only repeat the deaths.
    pub(crate) fn reports_suspicions(self) -> bool {
        self != Protocol::Foca
    }

    /// Creates an empty world for this protocol.
    #[must_use]
    pub fn empty(self, setting: &Setting) -> Box<dyn Implementation> {
        self.empty_in(&setting.profile.environment(), setting)
    }

    /// Like [`empty`](Self::empty), in `environment`. Protocols other than rumord use only its network.
    pub(crate) fn empty_in(
        self,
        environment: &Environment,
        setting: &Setting,
    ) -> Box<dyn Implementation> {
        let rumord = |schedule| Box::new(RumordWorld::new(environment, setting, schedule));
        let model = |settings| {
            let mut world = LifeguardWorld::with(setting, settings);
            world.network.topology = environment.topology(setting.nodes);
            Box::new(world)
        };

        match self {
            Protocol::Rumord => rumord(environment.config.schedule),
            Protocol::RoundRobin => rumord(Schedule::RoundRobin),
            Protocol::Foca => {
                let mut world = FocaWorld::empty(setting);
                world.network.topology = environment.topology(setting.nodes);
                Box::new(world)
            }
            Protocol::Lifeguard => model(Settings::lifeguard(setting.profile)),
            Protocol::Swim => model(Settings::swim(setting.profile)),
        }
    }
}

/// The parameters of one run.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Trial {
    /// The cluster size, at least 4.
    pub nodes: usize,
    /// The share of datagrams that are lost, from 0 to 1.
    pub loss: f64,
    /// The seed.
    pub seed: u64,
}

/// How a value is formatted and aggregated over runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unit {
    /// Seconds: the median and the longest of the runs.
    Seconds,
    /// A count: the sum of the runs.
    Count,
    /// A rate: the median and the highest of the runs.
    Rate,
    /// A small share: the median and the highest of the runs.
    Share,
}

/// A quantity that a [`Measure`] reports, which is one row of the comparison table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Figure {
    /// The key in exported data.
    pub what: &'static str,
    /// How a value is formatted and aggregated over runs.
    pub unit: Unit,
}

impl Figure {
    /// A figure in seconds.
    #[must_use]
    pub const fn seconds(what: &'static str) -> Self {
        let unit = Unit::Seconds;
        Figure { what, unit }
    }

    /// A count.
    #[must_use]
    pub const fn count(what: &'static str) -> Self {
        let unit = Unit::Count;
        Figure { what, unit }
    }

    /// A share.
    #[must_use]
    pub const fn share(what: &'static str) -> Self {
        let unit = Unit::Share;
        Figure { what, unit }
    }

    /// A rate.
    #[must_use]
    pub const fn rate(what: &'static str) -> Self {
        let unit = Unit::Rate;
        Figure { what, unit }
    }
}

/// One value per figure. `None` means a timeout, or that no formula exists.
pub type Values = Vec<Option<f64>>;

/// A measurement taken in the same way for every protocol.
#[derive(Clone, Copy)]
pub struct Measure {
    /// The name used on the command line.
    pub word: &'static str,
    /// The figures it produces.
    pub figures: &'static [Figure],
    /// Takes one measurement.
    pub take: fn(&mut Stage) -> Values,
    /// SWIM's predicted values for a cluster size and loss rate.
    pub formula: fn(usize, f64) -> Values,
}

impl Measure {
    /// Measures `protocol` once.
    #[must_use]
    pub fn of(&self, protocol: Protocol, trial: &Trial) -> Values {
        (self.take)(&mut Stage::settled(
            &Environment::default(),
            protocol,
            trial,
        ))
    }
}

/// A warmed-up cluster and its change log.
pub struct Stage {
    /// The simulated cluster of the protocol under test.
    pub contender: Box<dyn Implementation>,
    /// The initial members.
    pub members: Vec<Member>,
    log: Vec<Change>,
    rng: Xoshiro256PlusPlus,
}

impl Stage {
    pub(crate) fn settled(environment: &Environment, protocol: Protocol, trial: &Trial) -> Self {
        let setting = Setting::of(environment, trial.nodes, trial.loss, trial.seed);
        let mut implementation = protocol.empty_in(environment, &setting);
        let members = implementation.start_full(trial.nodes);

        let mut rng = fork(trial.seed, Consumer::Scenario);
        // Up to a second more varies the phase at which the measurement starts.
        let offset = Duration::from_micros(rng.random_range(0..1_000_000));
        implementation.run_for(WARM_UP + offset);
        Stage {
            contender: implementation,
            members,
            log: Vec::new(),
            rng,
        }
    }

    /// Adds the cluster's new status changes to the log, and returns all of it, oldest first.
    fn update_log(&mut self) -> &[Change] {
        self.log.append(&mut self.contender.take_changes());
        &self.log
    }

    /// The dead verdicts at or after `since`.
    fn verdicts(&mut self, since: Instant) -> impl Iterator<Item = &Change> {
        let log = self.update_log().iter();
        log.filter(move |change| change.to == View::Dead && change.at >= since)
    }

    /// A random member.
    pub fn any(&mut self) -> Member {
        self.members[self.rng.random_range(0..self.members.len())]
    }

    /// `count` distinct random members.
    pub fn some(&mut self, count: usize) -> Vec<Member> {
        let mut chosen = BTreeSet::new();
        while chosen.len() < count.min(self.members.len()) {
            chosen.insert(self.any());
        }
        chosen.into_iter().collect()
    }

    /// Runs until `condition` holds. Returns the seconds elapsed, or `None` after `limit`.
    pub fn until(
        &mut self,
        limit: Duration,
        mut condition: impl FnMut(&dyn Implementation) -> bool,
    ) -> Option<f64> {
        let start = self.contender.now();
        loop {
            let elapsed = self.contender.now().since(start);
            if condition(self.contender.as_ref()) {
                return Some(elapsed.as_secs_f64());
            }
            if elapsed >= limit {
                return None;
            }
            self.contender
                .run_for(POLL_INTERVAL.max(elapsed / POLL_DIVISOR));
        }
    }

    /// Seconds from `since` until any of `subjects` was first declared dead.
    #[must_use]
    pub fn first_verdict(&mut self, since: Instant, subjects: &[Member]) -> Option<f64> {
        let is_about_subject = |change: &&Change| subjects.contains(&change.subject);
        let first = self.verdicts(since).find(is_about_subject)?;
        Some(first.at.since(since).as_secs_f64())
    }

    /// The number of members declared dead since `since`, other than `except`.
    #[must_use]
    pub fn held_dead(&mut self, since: Instant, except: &[Member]) -> f64 {
        let subjects = self.verdicts(since).map(|verdict| verdict.subject);
        let subjects: BTreeSet<Member> = subjects.collect();
        let falsely_dead = subjects.iter().filter(|subject| !except.contains(subject));
        falsely_dead.count() as f64
    }

    /// The number of members declared dead since `since`.
    pub(super) fn count_declared_dead(&mut self, since: Instant) -> f64 {
        self.held_dead(since, &[])
    }

    /// False suspicions and false deaths since `since`, assuming no crashes.
    #[must_use]
    pub fn mistakes(&mut self, since: Instant) -> [Mistakes; 2] {
        let mut ledger = Ledger::default();
        for change in self.update_log().iter().filter(|change| change.at >= since) {
            ledger.note(change);
        }
        let (suspicions, deaths, _) = ledger.close(self.contender.now());
        [suspicions, deaths]
    }

    /// The number of times that a running member was forced to take a new identity.
    #[must_use]
    pub fn forced_rejoins(&self) -> f64 {
        let rejoins = self.contender.rejoins();
        rejoins.iter().map(|(_, times)| *times as f64).sum()
    }
}
