//! Runs the periodic checks and the registry's timers.
//!
//! Each check has its own task. Results that arrive together are published as one change.

mod runners;

use std::sync::Arc;

use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use self::runners::{Run, Runners};
use super::registry::Registry;
use crate::daemon::checks::Slots;
use crate::daemon::descriptors;
use crate::member::CHECKS_MAX;

impl Registry {
    /// Runs the checks until the future is dropped.
    pub(crate) async fn run_checks(self) {
        let (results, mut received) = mpsc::channel(CHECKS_MAX);
        let mut runners = Runners::new(Slots::new(descriptors::shares().checks), results);
        let live = &self.committer.live;
        runners.update(&live.lock().await.state);
        let (mut runs, mut saving) = (Vec::new(), JoinSet::new());
        loop {
            let deadline = self.advance(std::mem::take(&mut runs), &mut saving).await;
            tokio::select! {
                _ = received.recv_many(&mut runs, CHECKS_MAX) => {}
                Some(_) = saving.join_next() => {}
                () = self.committer.changed.notified() => runners.update(&live.lock().await.state),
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
            self.committer.changed.notify_one();
        }
        if (changed || expired)
            && let Err(error) = live.publish(None).await
        {
            tracing::warn!(%error, "cannot publish the health of services");
        }
        if saving.is_empty() && live.save_at.is_some_and(|time| time <= now) {
            saving.spawn(Arc::clone(&self.committer).save());
        }
        let save_at = live.save_at.filter(|_| saving.is_empty());
        live.state.next_deadline().into_iter().chain(save_at).min()
    }
}
