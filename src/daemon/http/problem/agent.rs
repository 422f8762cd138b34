//! Problems of the agent's own server, which embedded nodes never report.

use axum::http::StatusCode;

use super::{KIND, Problem};
use crate::api;
use crate::daemon::store::Answer;
use crate::node::Stopped;

impl Problem {
    /// Adds the machine-readable `state` field.
    pub(crate) fn with_state(self, state: &'static str) -> Self {
        Problem {
            state: Some(state),
            ..self
        }
    }

    /// Adds a `WWW-Authenticate` header.
    pub(crate) fn with_challenge(self, challenge: &'static str) -> Self {
        Problem {
            challenge: Some(challenge),
            ..self
        }
    }

    /// Converts to a response that can be stored under an idempotency key.
    pub(crate) fn into_answer(self) -> Answer {
        let kind = ("content-type".to_owned(), KIND.to_owned());
        let retry = self
            .retry_after
            .map(|seconds| ("retry-after".to_owned(), seconds.to_string()));
        Answer {
            status: self.status.as_u16(),
            headers: [kind].into_iter().chain(retry).collect(),
            body: self.document(),
        }
    }

    /// Adds the result of each join address.
    pub(crate) fn with_results(self, results: Vec<api::JoinResult>) -> Self {
        Problem { results, ..self }
    }
}

pub(crate) fn stopped(Stopped: Stopped) -> Problem {
    let detail = "the node is leaving or has stopped; start the agent again";
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, detail)
}
