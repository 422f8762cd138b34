//! The tasks that run periodic checks, and their timing.
//!
//! Checks often share a *backend*, which is the address or program that they test, so they must not all run at once.
//! Each runs at its own phase of its interval. A new check does not wait for that phase: it also queues for an *early
//! run*. So does a failing check that is registered again, which is called a *rerun*. The early runs of one backend
//! take turns, by holding one mutex.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::{Mutex, Notify, Semaphore, mpsc};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep_until, timeout};

use crate::daemon::os::descriptors;
use crate::daemon::services::checks::{
    Certificates, Check, CheckSlots, Demand, History, Kind, Outcome,
};
use crate::daemon::services::local_registry::state::{CheckTable, LocalCheck, State};
use crate::member::Health;
use crate::util::task::SpawnBoxed;

/// The longest time for which one early run delays the next.
const TURN: Duration = Duration::from_millis(250);
/// The minimum time between a rerun and the runs around it. A failing check's own script may register it again, which
/// would otherwise run it in a busy loop.
const RERUN_GAP: Duration = Duration::from_secs(1);
/// Steps of the golden ratio spread any number of consecutive phases evenly.
const PHASE_STEP: f64 = 0.618_033_988_749_895;

/// The result of one run, with the definition that produced it.
pub(super) struct Run {
    pub(crate) id: String,
    pub(crate) definition: Arc<Check>,
    pub(crate) outcome: Outcome,
}

/// A task for each periodic check. Dropping this stops them.
pub(super) struct Runners {
    tasks: JoinSet<()>,
    running: BTreeMap<String, Runner>,
    /// The checks at the last update.
    known: CheckTable,
    shared: Arc<Shared>,
    /// The turn for early runs, by backend.
    turns: BTreeMap<String, Weak<Mutex<()>>>,
    /// The phase of the newest check, as a fraction of its interval.
    phase: f64,
}

struct Runner {
    /// Requests an early run.
    early: Arc<Notify>,
    task: AbortHandle,
}

struct Shared {
    /// Limits the checks that run at once.
    slots: CheckSlots,
    certificates: Certificates,
    /// A permit for each slow HTTP response whose rest is still being read.
    pages: Semaphore,
    results: mpsc::Sender<Run>,
}

impl Runners {
    pub(crate) fn new(
        slots: CheckSlots,
        certificates: Certificates,
        results: mpsc::Sender<Run>,
    ) -> Self {
        let pages = Semaphore::new(descriptors::shares().pages);
        let shared = Shared {
            slots,
            certificates,
            pages,
            results,
        };
        Runners {
            tasks: JoinSet::new(),
            running: BTreeMap::new(),
            known: CheckTable::default(),
            shared: Arc::new(shared),
            turns: BTreeMap::new(),
            phase: 0.0,
        }
    }

    /// Starts and stops tasks to match the checks in `state`.
    pub(super) fn update(&mut self, state: &State) {
        let known = std::mem::replace(&mut self.known, state.checks.clone());
        for (id, old, new) in state.checks.changes_since(&known) {
            if let (Some(old), Some(new)) = (old, new)
                && Arc::ptr_eq(&old.definition, &new.definition)
            {
                // A repeated registration reruns a failing check. A passing one keeps its schedule, because services
                // often register just before they listen.
                if new.registrations != old.registrations
                    && new.status != Health::Passing
                    && let Some(runner) = self.running.get(id)
                {
                    runner.early.notify_one();
                }
                continue;
            }

            if let Some(runner) = self.running.remove(id) {
                runner.task.abort();
            }
            if let Some(check) = new.filter(|check| !check.is_ttl()) {
                self.start(id, check);
            }
        }

        // A `JoinSet` keeps its finished tasks until they are joined.
        while self.tasks.try_join_next().is_some() {}
        // Scanning only when most turns are unused keeps the cost of an update independent of the number of checks.
        if self.turns.len() > 2 * self.running.len() {
            self.turns.retain(|_, turn| turn.strong_count() > 0);
        }
    }

    /// The turn that `check` shares with the other checks of its backend.
    fn turn_of(&mut self, check: &Check) -> Arc<Mutex<()>> {
        let Kind::Periodic { target, .. } = &check.kind else {
            return Arc::default();
        };
        let known = self.turns.entry(target.backend()).or_default();
        let turn = known.upgrade().unwrap_or_default();
        *known = Arc::downgrade(&turn);
        turn
    }

    fn start(&mut self, id: &str, check: &LocalCheck) {
        self.phase = (self.phase + PHASE_STEP).fract();
        let early = Arc::new(Notify::new());
        early.notify_one();
        let task = Task {
            id: id.to_owned(),
            definition: Arc::clone(&check.definition),
            early: Arc::clone(&early),
            turn: self.turn_of(&check.definition),
            shared: Arc::clone(&self.shared),
        };
        let runner = Runner {
            early,
            task: self
                .tasks
                .spawn_boxed(task.repeat(self.phase, check.status)),
        };
        self.running.insert(id.to_owned(), runner);
    }
}

struct Task {
    id: String,
    definition: Arc<Check>,
    early: Arc<Notify>,
    /// Held by the backend's early run whose turn it is.
    turn: Arc<Mutex<()>>,
    shared: Arc<Shared>,
}

impl Task {
    /// Runs the check once per interval and on request. Runs never overlap. `initial` is its status before the first.
    async fn repeat(self, phase: f64, initial: Health) {
        let Kind::Periodic {
            ref target,
            interval,
            timeout: limit,
        } = self.definition.kind
        else {
            return;
        };
        let mut demand = Demand {
            cost: target.cost(),
            interval,
            timeout: limit,
            is_critical: initial == Health::Critical,
            history: History::Unknown,
        };
        let mut failures: u32 = 0;
        let mut ticks = interval_at(Instant::now() + interval.mul_f64(phase), interval);
        // The phase is kept after a delay.
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let mut last_start = None;

        loop {
            let early = async {
                if let Some(start) = last_start {
                    sleep_until(start + RERUN_GAP).await;
                }
                self.early.notified().await;
                self.turn.lock().await
            };
            let turn = tokio::select! {
                biased;
                _ = ticks.tick() => None,
                turn = early => Some(turn),
            };
            let is_rerun = turn.is_some() && last_start.is_some();
            let started = *last_start.insert(Instant::now());

            // A run is a large future, which a waiting check should not have to store.
            let start = || Box::pin(target.run(limit, &self.shared.certificates));
            let (outcome, page) = {
                let mut run = std::pin::pin!(self.shared.slots.run(&mut demand, start));
                // A run that hangs gives up its turn, and continues.
                let within_turn = timeout(TURN, &mut run).await;
                drop(turn);
                match within_turn {
                    Ok(outcome) => outcome,
                    Err(_) => run.await,
                }
            };

            let failed = outcome.status == Health::Critical;
            failures = if failed {
                failures.saturating_add(1)
            } else {
                0
            };
            // As in the registry, a check becomes critical only after `fall` failures in a row.
            demand.is_critical = failed && (demand.is_critical || failures >= self.definition.fall);
            let run = Run {
                id: self.id.clone(),
                definition: Arc::clone(&self.definition),
                outcome,
            };
            if self.shared.results.send(run).await.is_err() {
                return;
            }

            // The service may handle only one request at a time, so the next run waits for the rest of a slow response
            // (a page), and then for a whole interval. Without a permit, dropping the page closes its connection.
            if let Some(page) = page
                && let Ok(_permit) = self.shared.pages.try_acquire()
            {
                Box::pin(page.drain()).await;
                ticks.reset();
            }
            // This keeps the next periodic run from following a rerun at once.
            if is_rerun {
                sleep_until(started + RERUN_GAP.min(interval)).await;
            }
        }
    }
}
