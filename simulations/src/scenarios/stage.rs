//! The simulated world in which a scenario runs, with helpers that start clusters, wait for
//! conditions and record results.

use std::collections::BTreeMap;
use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rumord::member::NodeName;
use rumord::protocol::{Config, EventKind};
use rumord::time::Instant;

use crate::engine::process::ProcessId;
use crate::engine::world::{Checking, OnViolation, Options, World};
use crate::environment::Environment;
use crate::net::link::Link;
use crate::report::fit::Sample;
use crate::rng::{Consumer, fork};

/// The time for which a new cluster runs, so that every member has been probed many times.
const WARM_UP: Duration = Duration::from_secs(30);

/// A scenario's world and results.
pub struct Stage {
    /// The current world. A scenario replaces it to run with other options.
    pub world: World,
    /// The results as key and value.
    pub figures: Vec<(String, String)>,
    /// The label of each result.
    pub(crate) labels: Vec<String>,
    seed: u64,
}

impl Stage {
    /// Creates a stage with an empty world and no results.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        let options = Options {
            on_violation: OnViolation::Keep,
            ..Options::seeded(seed)
        };
        Stage {
            world: Environment::default_world(options),
            figures: Vec::new(),
            labels: Vec::new(),
            seed,
        }
    }

    /// Continues in `world`. The trace digest and the rate of forged exit notices carry over, if
    /// the old world has them.
    pub(super) fn replace_world(&mut self, mut world: World) {
        world.digest = self.world.final_digest();
        world.inherit_forged_exits(&self.world);
        self.world = world;
    }

    /// The seed of the run.
    #[must_use]
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// Starts a cluster in the current world and warms it up.
    pub(super) fn start_cluster(&mut self, count: usize) -> Vec<ProcessId> {
        let nodes = self.world.start_cluster(count);
        self.world.run_for(WARM_UP);
        nodes
    }

    /// Starts a cluster with preloaded tables in a new world and warms it up. Invariant checks are
    /// off for speed.
    pub(super) fn start_preloaded(&mut self, count: usize) -> Vec<ProcessId> {
        self.start_preloaded_on(count, Link::LAN)
    }

    /// Like [`start_preloaded`](Self::start_preloaded), with another default link.
    pub(super) fn start_preloaded_on(&mut self, count: usize, link: Link) -> Vec<ProcessId> {
        self.replace_world(Environment::default_world(Options {
            checking: Checking::Nothing,
            link,
            ..Options::seeded(self.seed)
        }));
        let nodes = self.world.start_full(count);
        self.world.run_for(WARM_UP);
        nodes
    }

    /// The generator for the scenario's own choices.
    pub(super) fn rng(&self) -> Xoshiro256PlusPlus {
        fork(self.seed, Consumer::Scenario)
    }

    /// Records a result.
    pub(super) fn record(&mut self, label: &str, figure: impl ToString) {
        self.record_as(label, label, figure);
    }

    /// Records a result whose key in exported data differs from its label.
    pub(super) fn record_as(&mut self, key: &str, label: &str, figure: impl ToString) {
        self.figures.push((key.to_owned(), figure.to_string()));
        self.labels.push(label.to_owned());
    }

    /// Records the number of anti-entropy syncs.
    pub(super) fn record_syncs(&mut self) {
        let all = self.world.total(|stats| stats.exchanges);
        let needless = self.world.total(|stats| stats.exchanges_needless);
        let failed = self.world.total(|stats| stats.exchanges_failed);
        let text = format!("{all}, {needless} needless, {failed} failed");
        self.record("anti-entropy syncs", text);
    }

    /// Runs until `holds` is true and records the time taken. Fails if that takes over `bound`.
    pub(super) fn wait_until(
        &mut self,
        label: &str,
        bound: Duration,
        holds: impl FnMut(&World) -> bool,
    ) -> Result<Duration, String> {
        match self.world.run_until(bound, holds) {
            Some(elapsed) => {
                self.record(label, format!("{:.3} s", elapsed.as_secs_f64()));
                Ok(elapsed)
            }
            None => Err(format!("{label}: not within {bound:?}")),
        }
    }

    /// Checks that no member was declared dead after `since`.
    pub(super) fn no_deaths(&mut self, since: Instant) -> Result<(), String> {
        self.no_deaths_except(since, &[])
    }

    /// Checks that only members in `except` were declared dead after `since`.
    pub(super) fn no_deaths_except(
        &mut self,
        since: Instant,
        except: &[ProcessId],
    ) -> Result<(), String> {
        let exempt: Vec<_> = except
            .iter()
            .map(|&id| &self.world.process(id).name)
            .collect();
        let other_death = self.world.member_events().find(|observed| {
            observed.at >= since
                && observed.event.kind == EventKind::MemberDead
                && !exempt.contains(&&observed.event.member)
        });
        if let Some(death) = other_death {
            return Err(format!("{} reported {:?}", death.observer, death.event));
        }

        self.record("others declared dead", 0);
        Ok(())
    }

    /// Checks that `kind` was reported for each of `subjects` within `bound` of `since`, and
    /// records the time taken.
    pub(super) fn check_reported_within(
        &mut self,
        label: &str,
        bound: Duration,
        subjects: &[ProcessId],
        kind: EventKind,
        since: Instant,
    ) -> Result<(), String> {
        let first = first_events(&self.world, kind, since);
        let mut delays = Vec::new();
        for &subject in subjects {
            let name = &self.world.process(subject).name;
            let Some(&at) = first.get(name).filter(|at| at.since(since) <= bound) else {
                return Err(format!("{label}: {name} not within {bound:?}"));
            };
            delays.push(at.since(since).as_secs_f64());
        }

        let delays = Sample::new(delays);
        let mean = delays.mean();
        let longest = delays.quantile(1.0);
        self.record(label, format!("{mean:.3} s mean, {longest:.3} s longest"));
        Ok(())
    }
}

/// The time of the first `kind` event about each member, at or after `since`.
fn first_events(world: &World, kind: EventKind, since: Instant) -> BTreeMap<&NodeName, Instant> {
    let mut first = BTreeMap::new();
    let events = world
        .member_events()
        .filter(|observed| observed.event.kind == kind && observed.at >= since);
    for observed in events {
        let at = first.entry(&observed.event.member).or_insert(observed.at);
        *at = observed.at.min(*at);
    }
    first
}

/// The pause tolerance used by scenarios.
pub(super) fn pause_tolerance() -> Duration {
    Config::lan().pause_tolerance
}

/// A duration in milliseconds.
pub(super) const fn milliseconds(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// A duration in seconds.
pub(super) const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}
