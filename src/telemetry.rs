//! Prometheus metrics, and the log lines for protocol events. Needs the feature `metrics`.

mod convergence;
pub(crate) mod counters;
mod embedded;
pub(crate) mod incidents;
mod journal;
pub(crate) mod locks;
mod metrics;
mod process;

use std::sync::Arc;
use std::time::Duration;

pub(crate) use self::convergence::measure_convergence;
pub use self::metrics::Metrics;

use self::journal::Journal;
use crate::api::HEALTH_KIND;
use crate::node::{HealthEvent, Observer, SendFailures};
use crate::protocol::Event;

/// How often histogram samples are aggregated, which bounds their memory between scrapes.
const UPKEEP_PERIOD: Duration = Duration::from_secs(5);

/// An [`Observer`] that records a node's events as metrics and log lines.
///
/// It runs on the protocol task, so it only counts and queues. A separate thread does the logging.
#[doc(hidden)]
pub struct Telemetry {
    metrics: Arc<Metrics>,
    journal: Journal,
}

impl Telemetry {
    /// Starts the thread that writes the lines.
    ///
    /// # Errors
    /// Fails if the thread cannot be created.
    pub fn start() -> std::io::Result<Self> {
        Ok(Telemetry {
            metrics: Arc::new(Metrics::new()),
            journal: Journal::start()?,
        })
    }

    /// Returns the metrics that this observer updates.
    #[must_use]
    pub fn metrics(&self) -> Arc<Metrics> {
        self.metrics.clone()
    }
}

impl Observer for Telemetry {
    fn event(&self, event: &Event) {
        self.metrics.observe(event);
        self.journal.note(event);
    }

    fn service_health(&self, _event: &HealthEvent) {
        // Count the entry that this change adds to the event log.
        self.metrics.logged(HEALTH_KIND);
    }

    fn send_failures(&self, failures: &SendFailures) {
        self.metrics.observe_send_failures(failures);
    }
}

/// Aggregates histogram samples periodically. Spawn it alongside the agent; it never returns.
#[doc(hidden)]
pub async fn upkeep(metrics: Arc<Metrics>) {
    let mut ticks = tokio::time::interval(UPKEEP_PERIOD);
    loop {
        ticks.tick().await;
        metrics.upkeep();
    }
}
