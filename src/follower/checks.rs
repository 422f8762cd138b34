//! The health checks that a program asks its agent to run.

use std::time::Duration;

use serde_json::{Value, json};

use crate::api::CheckState;
use crate::member::Health;

/// A check that the agent runs against a program; see
/// [`register_checked`](super::AgentClient::register_checked).
///
/// By default, the instance leaves discovery when one run fails, and returns when one passes.
#[derive(Clone, Debug)]
#[must_use]
pub struct AgentCheck {
    kind: &'static str,
    target: String,
    interval: Duration,
    timeout: Duration,
    fall: u32,
}

impl AgentCheck {
    /// Requests `url` with GET. A status of 2xx passes, and 429 warns.
    pub fn http(url: impl Into<String>) -> Self {
        Self::new("http", url.into())
    }

    /// Connects to `HOST:PORT`. This detects a crash but no hang, because the kernel accepts the connection.
    pub fn tcp(address: impl Into<String>) -> Self {
        Self::new("tcp", address.into())
    }

    /// Calls the standard gRPC health service at `HOST:PORT[/SERVICE]`, without TLS.
    pub fn grpc(target: impl Into<String>) -> Self {
        Self::new("grpc", target.into())
    }

    /// Sets the time between runs. The default is 1 s.
    pub fn interval(self, interval: Duration) -> Self {
        AgentCheck { interval, ..self }
    }

    /// Sets the time after which a run has failed. The default is 2 s.
    pub fn timeout(self, timeout: Duration) -> Self {
        AgentCheck { timeout, ..self }
    }

    /// Sets the number of consecutive failures that make the check critical. The default is 1. Raise it if an
    /// overload can delay the responses of all instances at once.
    pub fn fall(self, fall: u32) -> Self {
        AgentCheck { fall, ..self }
    }

    fn new(kind: &'static str, target: String) -> Self {
        AgentCheck {
            kind,
            target,
            interval: Duration::from_secs(1),
            timeout: Duration::from_secs(2),
            fall: 1,
        }
    }

    /// The check as the agent's API takes it. It has no ID, so the agent gives it the default `service:INSTANCE[:N]`.
    /// The check therefore keeps its state when the program's next process registers the same instance.
    pub(super) fn definition(&self) -> Value {
        json!({
            self.kind: self.target,
            "interval": millis(self.interval),
            "timeout": millis(self.timeout),
            "fall": self.fall,
        })
    }

    /// Whether `state` is that of a critical `AgentCheck`. The default ID tells such a check apart from the
    /// registration's TTL check.
    pub(super) fn is_failing(state: &CheckState<'_>) -> bool {
        state.id.starts_with("service:") && state.status == Health::Critical.as_str()
    }
}

/// Writes a duration as the agent reads it.
pub(super) fn millis(duration: Duration) -> String {
    format!("{}ms", duration.as_millis())
}
