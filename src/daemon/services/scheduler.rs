//! Runs the periodic checks and the registry's timers.
//!
//! Each check has its own task, so one that hangs delays no other. Results that arrive together are
//! published as one change.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, MissedTickBehavior, sleep_until};

use super::registry::Registry;
use super::state::State;
use crate::daemon::checks::{Check, Kind, Outcome};
use crate::member::CHECKS_MAX;

/// The result of one run, with the definition that produced it.
struct Run {
    id: String,
    definition: Arc<Check>,
    outcome: Outcome,
}

/// The tasks of the periodic checks. Dropping this stops them.
struct Runners {
    tasks: JoinSet<()>,
    running: BTreeMap<String, (Arc<Check>, AbortHandle)>,
    results: mpsc::Sender<Run>,
}

impl Registry {
    /// Runs the checks until the future is dropped.
    pub(crate) async fn run_checks(self) {
        let (results, mut received) = mpsc::channel(CHECKS_MAX);
        let mut runners = Runners {
            tasks: JoinSet::new(),
            running: BTreeMap::new(),
            results,
        };
        let live = &self.committer.live;
        runners.update(&live.lock().await.state);
        let (mut runs, mut saving) = (Vec::new(), JoinSet::new());
        loop {
            let deadline = self.advance(std::mem::take(&mut runs), &mut saving).await;
            tokio::select! {
                _ = received.recv_many(&mut runs, CHECKS_MAX) => {}
                Some(_) = saving.join_next() => {}
                () = self.changed.notified() => runners.update(&live.lock().await.state),
                () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {}
            }
        }
    }

    /// Records `runs`, handles the deadlines that have passed and returns the next one. A save runs
    /// in `saving`, so that it delays no result.
    async fn advance(&self, runs: Vec<Run>, saving: &mut JoinSet<()>) -> Option<Instant> {
        let mut live = self.committer.live.lock().await;
        let mut changed = false;
        for run in runs {
            if let Some(check) = live.state.checks.get(&run.id)
                && Arc::ptr_eq(&check.definition, &run.definition)
            {
                changed |= live.state.record(&run.id, run.outcome);
            }
        }
        let now = Instant::now();
        let expired = live.state.expire(now);
        if expired {
            live.save_at = Some(now);
            self.changed.notify_one();
        }
        if (changed || expired)
            && let Err(error) = live.publish(None).await
        {
            tracing::warn!(%error, "cannot publish the health of services");
        }
        if saving.is_empty() && live.save_at.is_some_and(|time| time <= now) {
            let committer = Arc::clone(&self.committer);
            saving.spawn(async move { committer.save().await });
        }
        let save_at = live.save_at.filter(|_| saving.is_empty());
        live.state.next_deadline().into_iter().chain(save_at).min()
    }
}

impl Runners {
    /// Starts and stops tasks to match the checks in `state`.
    fn update(&mut self, state: &State) {
        self.running.retain(|id, (definition, task)| {
            let check = state.checks.get(id);
            let is_current = check.is_some_and(|check| Arc::ptr_eq(&check.definition, definition));
            if !is_current {
                task.abort();
            }
            is_current
        });
        while self.tasks.try_join_next().is_some() {}
        for (id, check) in &state.checks {
            if !check.is_ttl() && !self.running.contains_key(id) {
                let definition = Arc::clone(&check.definition);
                let task = repeat(id.clone(), Arc::clone(&definition), self.results.clone());
                self.running
                    .insert(id.clone(), (definition, self.tasks.spawn(task)));
            }
        }
    }
}

/// Runs a check now and then once per interval. Runs never overlap.
async fn repeat(id: String, definition: Arc<Check>, results: mpsc::Sender<Run>) {
    let Kind::Periodic {
        target,
        interval,
        timeout,
    } = &definition.kind
    else {
        return;
    };
    let mut ticks = tokio::time::interval(*interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let outcome = target.run(*timeout).await;
        let run = Run {
            id: id.clone(),
            definition: Arc::clone(&definition),
            outcome,
        };
        if results.send(run).await.is_err() {
            return;
        }
    }
}
