//! Measures the time from a membership change to convergence.

use std::sync::Arc;
use std::time::Instant;

use tokio::sync::watch;

use super::Metrics;

/// Runs until the node stops. Overlapping changes count as one, and the initial convergence after
/// startup is not measured.
pub(crate) async fn measure_convergence(
    mut converged: watch::Receiver<bool>,
    metrics: Arc<Metrics>,
) {
    if converged.wait_for(|&all| all).await.is_err() {
        return;
    }
    loop {
        if converged.wait_for(|&all| !all).await.is_err() {
            return;
        }
        let began = Instant::now();
        if converged.wait_for(|&all| all).await.is_err() {
            return;
        }
        metrics.converged(began.elapsed());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::http::tests::snapshot;

    fn count(metrics: &Metrics) -> String {
        let text = metrics.render(&snapshot());
        let line = text
            .lines()
            .find(|line| line.starts_with("rumord_convergence_seconds_count"));
        line.expect("it is shown from the start").to_owned()
    }

    #[tokio::test]
    async fn each_reconvergence_is_recorded_once() {
        let metrics = Arc::new(Metrics::new());
        let (agree, converged) = watch::channel(false);
        let task = tokio::spawn(measure_convergence(converged, Arc::clone(&metrics)));
        for all in [true, false, true, true, false] {
            agree.send_replace(all);
            tokio::task::yield_now().await;
        }
        drop(agree);
        task.await.expect("it ends with the node");
        assert!(count(&metrics).ends_with(" 1"), "{}", count(&metrics));
    }
}
