//! Expands a plan into a script, by drawing the choices that are not among its fields.

use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use super::definition::Plan;
use super::fault::{Fault, Planned};
use super::script::{MemberSettings, Profile, Script, Step, Trial};
use super::{outages, sites};
use crate::rng::{Consumer, fork};

/// The share of runs in which settings differ. It is also the share of members in such a run that
/// get other settings.
const DIFFERING_SHARE: f64 = 0.3;
/// The shares of runs that end with a reverted publisher, and with a clone beside its original.
const REVERTED_SHARE: f64 = 0.2;
const CLONED_SHARE: f64 = 0.3;
/// The share of runs with each of the trials `Forget` and `Deploy`.
const TRIAL_SHARE: f64 = 0.15;
/// The longest notice of a restart is two to this power in milliseconds, or 4 s.
const ANNOUNCED_LOG2_MS_MAX: u32 = 12;
/// The share of crashes and restarts that are announced.
const ANNOUNCED_SHARE: f64 = 0.5;
/// Rotating the run's seed by these numbers of bits gives the settings and the trials their own
/// random streams.
const SETTINGS_SEED_ROTATION: u32 = 8;
const TRIALS_SEED_ROTATION: u32 = 40;

impl Plan {
    /// Everything that happens when the plan is run.
    #[must_use]
    pub fn script(&self) -> Script {
        let mut script = self.script_without_commands();
        for operation in self.operations() {
            script.add(
                operation.at,
                Step::Operate(operation.slot, operation.kind, operation.seed),
            );
        }
        self.storage()
            .into_iter()
            .for_each(|statement| script.apply(statement));

        outages::append(&mut script);
        sites::append(&mut script);
        append_command_trials(&mut script);
        script
    }

    /// The script of only what the plan's fields describe.
    fn script_without_commands(&self) -> Script {
        let nodes = self.starts.len();
        let mut script = Script {
            seed: self.seed,
            profile: match self.profile {
                "local" => Profile::Local,
                "wan" => Profile::Wan,
                _ => Profile::Lan,
            },
            config: self.config.clone(),
            link: self.link,
            detects_exits: self.seed.is_multiple_of(2),
            ends: self.ends,
            down: (0..nodes)
                .filter(|slot| !self.core.contains(slot))
                .collect(),
            awaits_convergence: self.seed.is_multiple_of(2),
            revert_chance: REVERTED_SHARE,
            clone_chance: CLONED_SHARE,
            ..Script::new(nodes)
        };
        vary_settings(&mut script);

        for (slot, start) in self.starts.iter().enumerate() {
            let join = Some(start.join.clone()).filter(|join| !join.is_empty());
            script.add(start.at, Step::Start(slot, join, start.drift_ppm));
        }
        for planned in &self.faults {
            script.add(planned.at, Step::Fault(planned.fault.clone()));
            announce(&mut script, planned);
        }

        for change in &self.sayings {
            script.add(change.at, Step::ChangeMetadata(change.slot, change.what));
        }
        for sending in &self.sendings {
            script.add(sending.at, Step::Publish(sending.slot, sending.batch()));
        }
        for change in &self.rekeyings {
            script.add(change.at, Step::ChangeKeys(change.slot, change.what));
        }
        for report in &self.reportings {
            script.add(
                report.at,
                Step::Report {
                    slot: report.slot,
                    about: report.about,
                    answered: report.answered,
                },
            );
        }
        script
    }
}

/// Gives some members other settings. Tolerances only grow, because a shorter one would justify
/// more deaths.
fn vary_settings(script: &mut Script) {
    let rng = &mut fork(
        script.seed.rotate_left(SETTINGS_SEED_ROTATION),
        Consumer::Scenario,
    );
    if !rng.random_bool(DIFFERING_SHARE) {
        return;
    }
    let usual = script.config.pause_tolerance;
    for slot in 0..script.nodes {
        if rng.random_bool(DIFFERING_SHARE) {
            let settings = MemberSettings {
                pause_tolerance: usual.mul_f64(rng.random_range(1.0..2.0)),
                dead_retention: Duration::from_secs(60 << rng.random_range(0..3)),
            };
            script.settings.insert(slot, settings);
        }
    }
}

/// Announces half of the crashes and restarts, some too late for the acks to arrive. The choice
/// depends only on the fault, so shrinking a plan does not change it.
fn announce(script: &mut Script, planned: &Planned) {
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(planned.at.as_nanos() as u64);
    if let Fault::Crash(slot) | Fault::Restart(slot, _) = planned.fault
        && rng.random_bool(ANNOUNCED_SHARE)
    {
        let lead = Duration::from_millis(1 << rng.random_range(0..=ANNOUNCED_LOG2_MS_MAX));
        script.add(planned.at.saturating_sub(lead), Step::AnnounceRestart(slot));
    }
}

/// Adds a trial of forgetting a running member, or of a deployment, to some scripts.
fn append_command_trials(script: &mut Script) {
    let rng = &mut fork(
        script.seed.rotate_left(TRIALS_SEED_ROTATION),
        Consumer::Scenario,
    );
    let mut survivors = Vec::from_iter(script.core());
    survivors.shuffle(rng);
    let [one, other, ..] = survivors[..] else {
        return;
    };

    for trial in [Trial::Forget(one, other), Trial::Deploy(one)] {
        if rng.random_bool(TRIAL_SHARE) {
            script.trials.push(trial);
        }
    }
}
