//! Runs a script through all of its phases, and reports the outcome.
//!
//! The safety phase injects the faults. In the liveness phase, the *survivors*, the nodes that run
//! after all faults have ended, must reach agreement and keep it.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use rumord::internals::situation;
use rumord::time::Instant;

use super::run::{Action, POLL_INTERVAL, Run, RunOptions};
use crate::engine::digest::Digest;
use crate::swarm::checks::failure::Failure;
use crate::swarm::checks::liveness::Convergence;
use crate::swarm::checks::{delivery, idempotency, liveness, verdicts};
use crate::swarm::coverage::Coverage;
use crate::swarm::plan::script::Script;

/// The interval at which a node that waits for convergence gossips its progress.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// The result of a run.
#[derive(Clone, PartialEq, Debug)]
pub struct Outcome {
    /// The failure, if any.
    pub failure: Option<Failure>,
    /// The time from the end of all faults to agreement; `None` if agreement was not required.
    pub agreed: Option<Duration>,
    /// Coverage counters.
    pub coverage: Coverage,
    /// The trace, empty unless one was wanted.
    pub trace: String,
}

impl Script {
    /// Runs the script. A panic in the protocol counts as a failure.
    #[must_use]
    pub fn run(&self, options: RunOptions) -> Outcome {
        let (mut outcome, situations) = situation::record(|| run_caught(self, options));
        for label in situations {
            outcome.coverage.count("situation", label);
        }
        outcome
    }

    /// Runs the script, and returns the digest of its trace.
    ///
    /// # Errors
    /// The run broke an invariant.
    pub fn digest(&self) -> Result<Digest, Failure> {
        let mut run = Run::new(self, RunOptions::PLAIN);
        run.world.digest = Some(Digest::default());
        run.run_faults()?;
        run.heal_and_agree()?;
        Ok(run.world.final_digest().unwrap_or_default())
    }

    /// The first expected situation that did not arise in a run.
    #[must_use]
    pub fn missed(&self, outcome: &Outcome) -> Option<&str> {
        let mut expected = self.expected.iter().map(String::as_str);
        expected.find(|label| outcome.coverage.amount("situation", label) == 0)
    }
}

/// Runs the script, and turns a panic into a failure.
fn run_caught(script: &Script, options: RunOptions) -> Outcome {
    let outcome = catch_unwind(AssertUnwindSafe(|| run_phases(script, options)));
    outcome.unwrap_or_else(|payload| Outcome {
        failure: Some(Failure {
            invariant: "no-panic".to_owned(),
            at: Instant::ORIGIN,
            detail: panic_text(payload.as_ref()),
        }),
        agreed: None,
        coverage: Coverage::default(),
        trace: String::new(),
    })
}

fn panic_text(payload: &(dyn std::any::Any + Send)) -> String {
    let text = payload
        .downcast_ref::<&str>()
        .map(|text| (*text).to_owned());
    let text = text.or_else(|| payload.downcast_ref::<String>().cloned());
    text.unwrap_or_else(|| "a panic without a message".to_owned())
}

/// Runs the safety phase and then the liveness phase.
fn run_phases(script: &Script, options: RunOptions) -> Outcome {
    let mut run = Run::new(script, options);
    let result = run.run_faults().and_then(|()| run.heal_and_agree());
    let (agreed, failure) = match result {
        Ok(agreed) => (agreed, None),
        Err(failure) => (None, Some(failure)),
    };

    run.coverage.take_in(&run.world);
    Outcome {
        failure,
        agreed,
        coverage: run.coverage,
        trace: run.world.trace().to_owned(),
    }
}

impl Run<'_> {
    /// Ends all faults and checks that the survivors reach and keep agreement. Returns the time
    /// that it took, or `None` if agreement is not required.
    fn heal_and_agree(&mut self) -> Result<Option<Duration>, Failure> {
        // Network faults are ended early. All other pending actions are dropped.
        for (_, action) in std::mem::take(&mut self.agenda) {
            if let Action::RemoveRules(_) | Action::EndDetour(_) = action {
                self.act(action)?;
            }
        }
        self.heal()?;
        let healed = self.world.now();
        // Corrupted packets can have forged records, so such a run is checked only for safety.
        if self.script.corrupts_packets() {
            self.advance(healed + liveness::CONVERGENCE_TIMEOUT)?;
            return Ok(None);
        }

        let mut convergence = Convergence {
            survivors: self
                .script
                .survivors()
                .iter()
                .filter_map(|&slot| self.slots[slot])
                .collect(),
        };
        if self.script.awaits_convergence
            && let Some(&waiter) = convergence.survivors.first()
        {
            self.world
                .await_agreement(waiter, liveness::CONVERGENCE_TIMEOUT, PROGRESS_INTERVAL);
        }

        let agreed = self.await_lasting_agreement(&convergence, healed)?;

        self.check_applications(&convergence.survivors)?;
        let old_events =
            delivery::check_no_old_events(&self.world, self.script, &self.taken_for_reverted);
        self.require("new-members-get-no-old-events", old_events)?;
        let winners = idempotency::check_winners(&self.world, &convergence.survivors);
        self.require("a-key-has-one-winner", winners)?;

        self.run_trials(&convergence)?;
        self.check_snapshot(&mut convergence)?;
        self.check_clone(&convergence)?;
        Ok(Some(agreed.since(healed)))
    }

    /// Waits until the survivors agree, and checks that they go on agreeing. Returns the time at
    /// which the lasting agreement began.
    fn await_lasting_agreement(
        &mut self,
        convergence: &Convergence,
        healed: Instant,
    ) -> Result<Instant, Failure> {
        let mut agreed = self.await_agreement(convergence, healed)?;
        self.advance(agreed + liveness::steady_for(&self.script.config))?;
        let death = convergence.last_death(&self.world, agreed);
        if death.is_some_and(|death| {
            death.at.since(healed) < verdicts::evidence_time(&self.script.config)
        }) {
            // Evidence from the last faults can still cause a death, which is then refuted.
            agreed = self.await_agreement(convergence, healed)?;
            self.advance(agreed + liveness::steady_for(&self.script.config))?;
        }

        let checked_since = self.world.now();
        while let Err(reason) = convergence.check_steady(&self.world, agreed) {
            // Nodes do not all expire a dead member at the same instant.
            if self.world.now().since(checked_since) >= liveness::EXPIRY_SKEW {
                return Err(self.failed("agreement-lasts", reason));
            }
            self.advance(self.world.now() + POLL_INTERVAL)?;
        }
        Ok(agreed)
    }
}
