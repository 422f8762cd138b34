//! Metrics for a node that is embedded in another program as a library.

use std::sync::Arc;

use super::{Metrics, measure_convergence, upkeep};
use crate::api::HEALTH_KIND;
use crate::node::{Builder, HealthEvent, Node, NodeConfig, Observer, SendFailures, StartError};
use crate::protocol::Event;
use crate::util::task::spawn_boxed;

/// Updates the metrics, then calls the host program's observer.
struct Metered {
    metrics: Arc<Metrics>,
    next: Arc<dyn Observer>,
}

impl Observer for Metered {
    fn event(&self, event: &Event) {
        self.metrics.observe(event);
        self.next.event(event);
    }

    fn service_health(&self, event: &HealthEvent) {
        // Count the entry that this change adds to the event log.
        self.metrics.logged(HEALTH_KIND);
        self.next.service_health(event);
    }

    fn send_failures(&self, failures: &SendFailures) {
        self.metrics.observe_send_failures(failures);
        self.next.send_failures(failures);
    }
}

impl Builder {
    /// Like [`spawn`](Self::spawn), but also collects the agent's metrics. Serve them with
    /// [`Metrics::render`]. Needs the feature `metrics`.
    ///
    /// # Errors
    /// As for [`spawn`](Self::spawn).
    pub async fn spawn_with_metrics(self) -> Result<(Node, Arc<Metrics>), StartError> {
        let metrics = Arc::new(Metrics::new());
        Ok((metrics.start_node(self.prepare()?).await?, metrics))
    }
}

impl Metrics {
    /// Starts a node that updates these metrics until it stops.
    pub(crate) async fn start_node(
        self: &Arc<Self>,
        mut prepared: NodeConfig,
    ) -> Result<Node, StartError> {
        prepared.observer = Arc::new(Metered {
            metrics: Arc::clone(self),
            next: prepared.observer,
        });
        let node = prepared.start().await?;
        let converged = node.converged();
        let metrics = Arc::clone(self);
        // `upkeep` never returns, so the task ends with `measure_convergence`, when the node stops.
        spawn_boxed(async move {
            tokio::select! {
                () = measure_convergence(converged, Arc::clone(&metrics)) => {}
                () = upkeep(metrics) => {}
            }
        });
        Ok(node)
    }
}
