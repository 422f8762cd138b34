//! Expands a plan into a script, by drawing the choices that are not among its fields.

use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};

use super::fault::{Fault, Planned};
use super::plan::Plan;
use super::script::{Profile, Script, Step};
use crate::rng::{Consumer, fork};

/// The share of runs in which settings differ, and of their members that have other settings.
const DIFFERING_SHARE: f64 = 0.3;
/// The shares of runs that end with a reverted publisher, and with a clone beside its original.
const REVERTED_SHARE: f64 = 0.2;
const CLONED_SHARE: f64 = 0.3;
/// A restart is announced up to two to the power of this in milliseconds ahead, 4 s.
const ANNOUNCED_LOG2_MS_MAX: u32 = 12;

impl Plan {
    /// Everything that happens when the plan is run.
    #[must_use]
    pub fn script(&self) -> Script {
        let mut script = self.script_without_commands();
        for it in self.operations() {
            script.add(it.at, Step::Operate(it.slot, it.kind, it.seed));
        }
        self.storage().into_iter().for_each(|it| script.apply(it));
        super::outages::append(&mut script);
        super::sites::append(&mut script);
        super::trials::append(&mut script);
        script
    }

    pub(super) fn script_without_commands(&self) -> Script {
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
            down: (0..nodes).filter(|it| !self.core.contains(it)).collect(),
            awaits_convergence: self.seed.is_multiple_of(2),
            revert_chance: REVERTED_SHARE,
            clone_chance: CLONED_SHARE,
            ..Script::new(nodes)
        };
        vary_settings(&mut script);
        for (slot, it) in self.starts.iter().enumerate() {
            let join = Some(it.join.clone()).filter(|it| !it.is_empty());
            script.add(it.at, Step::Start(slot, join, it.drift_ppm));
        }
        for it in &self.faults {
            script.add(it.at, Step::Fault(it.fault.clone()));
            announce(&mut script, it);
        }
        for it in &self.sayings {
            script.add(it.at, Step::Describe(it.slot, it.what));
        }
        for it in &self.sendings {
            script.add(it.at, Step::Publish(it.slot, it.batch()));
        }
        for it in &self.rekeyings {
            script.add(it.at, Step::Rekey(it.slot, it.what));
        }
        for it in &self.reportings {
            script.add(it.at, Step::Report(it.slot, it.about, it.answered));
        }
        script
    }
}

/// Gives some members other settings. Tolerances only grow, because a shorter one is a promise of
/// more deaths.
fn vary_settings(script: &mut Script) {
    let rng = &mut fork(script.seed.rotate_left(8), Consumer::Scenario);
    if !rng.random_bool(DIFFERING_SHARE) {
        return;
    }
    let usual = script.config.pause_tolerance;
    for slot in 0..script.nodes {
        if rng.random_bool(DIFFERING_SHARE) {
            let tolerance = usual.mul_f64(rng.random_range(1.0..2.0));
            let retention = Duration::from_secs(60 << rng.random_range(0..3));
            script.settings.insert(slot, (tolerance, retention));
        }
    }
}

/// Announces half of the crashes and restarts, some too late for the acks to arrive. The choice
/// depends only on the fault, so shrinking a plan does not change it.
fn announce(script: &mut Script, planned: &Planned) {
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(planned.at.as_nanos() as u64);
    if let Fault::Crash(slot) | Fault::Restart(slot, _) = planned.fault
        && rng.random_bool(0.5)
    {
        let lead = Duration::from_millis(1 << rng.random_range(0..=ANNOUNCED_LOG2_MS_MAX));
        script.add(planned.at.saturating_sub(lead), Step::AnnounceRestart(slot));
    }
}
