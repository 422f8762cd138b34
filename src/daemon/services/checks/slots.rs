//! Limits the checks that run at once, without letting those that hang starve those that answer.
//!
//! Half of the slots are *full* slots, in which a run may last until its timeout. While a check
//! waits for one, it makes short attempts in the *trial* slots, once per interval. An attempt that
//! does not finish in time is abandoned without a result, so the trial slots keep turning over.
//!
//! Quotas keep the kinds of check from queueing behind each other. New, slow and silent checks each have a quota of the
//! trial slots. Together those leave some free for the checks that answer quickly, which need no quota. Likewise,
//! checks that are already critical have a quota of the full slots, which leaves some free for detecting new failures.

#[cfg(test)]
mod tests;

use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep_until, timeout};

use crate::daemon::logging::throttle::Throttle;

/// The minimum gives every quota a slot. The maximum bounds memory and child processes.
const SLOTS_MIN: usize = 32;
const SLOTS_MAX: usize = 512;
/// The longest time for an answer that counts as quick.
const QUICK: Duration = Duration::from_millis(250);
/// The length of the attempts of a check whose last run got no answer. If it needs longer, it recovers in a full slot.
const SILENT_ATTEMPT: Duration = Duration::from_secs(1);

/// The slots of all checks. A slot stands for one file descriptor.
pub(crate) struct CheckSlots {
    full: Semaphore,
    trial: Semaphore,
    /// A quota of the full slots.
    critical: Semaphore,
    /// Quotas of the trial slots, by [`History`].
    unknown: Semaphore,
    slow: Semaphore,
    silent: Semaphore,
    /// The size of the smallest quota.
    cost_max: u32,
    warnings: Throttle,
}

/// A check's cost, timing and state, from which [`CheckSlots`] decides when it may run.
pub(crate) struct Demand {
    /// The number of slots that a run takes.
    pub(crate) cost: u32,
    pub(crate) interval: Duration,
    pub(crate) timeout: Duration,
    pub(crate) is_critical: bool,
    pub(crate) history: History,
}

/// The outcome of a check's latest run.
#[derive(Clone, Copy)]
pub(crate) enum History {
    /// The check is new, or it used to answer quickly and has had only one attempt abandoned since.
    Unknown,
    /// It succeeded or failed after this time, before its timeout.
    Answered(Duration),
    /// It timed out or was abandoned.
    Silent,
}

/// The terms of an attempt in a trial slot.
#[derive(Clone, Copy)]
struct Trial<'a> {
    quota: Option<&'a Semaphore>,
    length: Duration,
    /// The check's history if the attempt does not finish in time.
    if_abandoned: History,
}

/// Slots and the quota that they count against. Dropping this frees both.
type Held<'a> = [Option<SemaphorePermit<'a>>; 2];

impl CheckSlots {
    pub(crate) fn new(descriptors: usize) -> Self {
        let sixteenth = descriptors.clamp(SLOTS_MIN, SLOTS_MAX) / 16;
        // The quotas leave 2 of the 8 full sixteenths to checks that are not critical, and 1 of the 8 trial sixteenths
        // to quick checks.
        let share = |sixteenths: usize| Semaphore::new(sixteenths * sixteenth);
        CheckSlots {
            full: share(8),
            trial: share(8),
            critical: share(6),
            unknown: share(3),
            slow: share(2),
            silent: share(2),
            cost_max: 2 * sixteenth as u32,
            warnings: Throttle::default(),
        }
    }

    /// Calls `start` whenever there is a slot, until a run finishes, and updates the history in `demand`. The wait for
    /// a slot does not count against the check's timeout.
    pub(crate) async fn run<F: Future>(
        &self,
        demand: &mut Demand,
        start: impl Fn() -> F,
    ) -> F::Output {
        // A run that costs more than its quota would wait forever.
        let cost = demand.cost.min(self.cost_max);
        let quota = demand.is_critical.then_some(&self.critical);
        // The check keeps its place in this queue across attempts.
        let mut full = pin!(acquire(quota, &self.full, cost));
        let mut next_attempt = Instant::now();

        loop {
            let terms = self.trial_terms(demand.history);
            let trial = async move {
                sleep_until(next_attempt).await;
                acquire(terms.quota, &self.trial, cost).await
            };
            let (mut held, is_trial) = tokio::select! {
                biased;
                held = &mut full => (held, false),
                held = trial => (held, true),
            };

            let started = Instant::now();
            // This future completes only if a trial attempt runs out of time. If the check gets its full slot before
            // that, the run moves there and frees the trial slot.
            let abandoned = async {
                if is_trial {
                    match timeout(terms.length, &mut full).await {
                        Ok(slots) => drop(std::mem::replace(&mut held, slots)),
                        Err(_) => return,
                    }
                }
                pending().await
            };
            tokio::select! {
                biased;
                outcome = start() => {
                    demand.history = match started.elapsed() {
                        time if time < demand.timeout => History::Answered(time),
                        _ => History::Silent,
                    };
                    return outcome;
                }
                () = abandoned => {}
            }

            demand.history = terms.if_abandoned;
            next_attempt = started + demand.interval;
            self.warn();
        }
    }

    /// A check that has answered gets about twice the time that it needed.
    fn trial_terms(&self, history: History) -> Trial<'_> {
        let (quota, length, if_abandoned) = match history {
            History::Answered(time) if time <= QUICK => (None, 2 * QUICK, History::Unknown),
            History::Answered(time) => (Some(&self.slow), 2 * time, History::Silent),
            History::Unknown => (Some(&self.unknown), 2 * QUICK, History::Silent),
            History::Silent => (Some(&self.silent), SILENT_ATTEMPT, History::Silent),
        };
        Trial {
            quota,
            length,
            if_abandoned,
        }
    }

    fn warn(&self) {
        if self.warnings.is_due() {
            tracing::warn!(
                "too many health checks hang, so their results are late; shorten their timeouts"
            );
        }
    }
}

async fn acquire<'a>(quota: Option<&'a Semaphore>, slots: &'a Semaphore, cost: u32) -> Held<'a> {
    // The semaphores are never closed.
    let quota = match quota {
        Some(quota) => quota.acquire_many(cost).await.ok(),
        None => None,
    };
    [quota, slots.acquire_many(cost).await.ok()]
}
