//! `GET /v1/agreement`: convergence of the members on this node's table.
//!
//! A cluster that keeps changing may never converge. A client can therefore wait for a *checkpoint* instead, which is
//! an earlier index of this node's table. It is reached once all members have what this node had at that index.

use std::time::Duration;

use axum::Json;
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};

use crate::api;
use crate::daemon::http::caller::Caller;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::openapi::{Operation, integer, string};
use crate::member::NodeName;

/// The upper limit for `wait`.
const WAIT_MAX: Duration = Duration::from_mins(10);
/// The default interval between convergence messages while a client is waiting.
const PAUSE_DEFAULT: Duration = Duration::from_millis(200);
/// The allowed range of that interval.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Reports convergence, optionally waiting for it.
pub(crate) async fn show(caller: Caller, query: Parameters) -> Result<Response, ApiError> {
    let pause = query.duration("pause")?.unwrap_or(PAUSE_DEFAULT);
    if !(PAUSE_MIN..=PAUSE_MAX).contains(&pause) {
        return Err(ApiError::parameter(
            "pause",
            "expected a duration from 50ms to 1s",
        ));
    }
    let checkpoint = query.integer("checkpoint")?;
    let wait = query.duration("wait")?.unwrap_or_default().min(WAIT_MAX);

    let progress = converge(&caller, checkpoint, wait, pause).await?;
    let mut agreement = api::Agreement::new(&*caller.app.sampled().await);
    if checkpoint.is_some() {
        // A member that has the present table also has the earlier checkpoint. The checkpoint's laggards are therefore
        // among those of the agreement.
        let mut laggards = agreement.laggards.clone();
        laggards.retain(|name| progress.may_lag(name));
        agreement.checkpoint = Some(api::Checkpoint {
            reached: matches!(progress, Progress::Reached) || agreement.converged,
            laggards,
        });
    }

    let head = [(header::CACHE_CONTROL, HeaderValue::from_static("no-store"))];
    Ok((head, Json(agreement)).into_response())
}

pub(crate) fn show_doc() -> Operation {
    Operation::new("getAgreement", "Check or wait for convergence")
        .query(
            "wait",
            string(),
            "Block until all members have the same table, for at most this long (capped at 10m).",
        )
        .query(
            "pause",
            string(),
            "The interval between members' convergence messages while blocking: 50ms to 1s, \
             default 200ms.",
        )
        .query(
            "checkpoint",
            integer(0),
            "An earlier `index`. The wait then also ends once all members have what this node had \
             at that index, which happens even if the cluster keeps changing.",
        )
        .json::<api::Agreement>(200, "The state of convergence.")
        .error(503, "There are too many blocking queries.")
}

/// The members' progress towards the state that a request waits for.
enum Progress {
    Reached,
    /// These members, sorted by name, have not confirmed the checkpoint.
    Behind(Vec<NodeName>),
    /// The wait has ended without naming the members that lag.
    Unknown,
}

impl Progress {
    fn may_lag(&self, member: &str) -> bool {
        match self {
            Progress::Reached => false,
            Progress::Behind(names) => names
                .binary_search_by_key(&member, NodeName::as_str)
                .is_ok(),
            Progress::Unknown => true,
        }
    }
}

/// Waits until the cluster converges or reaches the `checkpoint`, `wait` elapses, or the node or server
/// stops.
async fn converge(
    caller: &Caller,
    checkpoint: Option<u64>,
    wait: Duration,
    pause: Duration,
) -> Result<Progress, ApiError> {
    let app = &caller.app;
    if app.node.snapshot().agreement.converged {
        return Ok(Progress::Reached);
    }
    if wait.is_zero() && checkpoint.is_none() {
        return Ok(Progress::Unknown);
    }

    // Two waits race: one for convergence, and one for the checkpoint or the timeout. An error in either means that the
    // node has stopped.
    let agreed = async {
        if let Ok(mut converged) = app.node.await_agreement(wait, pause).await
            && converged.wait_for(|converged| *converged).await.is_ok()
        {
            return Progress::Reached;
        }
        Progress::Unknown
    };
    // The wait for a checkpoint needs no timeout here: the node ends it after `wait`, and names the laggards.
    let checkpoint_or_timeout = async {
        let Some(checkpoint) = checkpoint else {
            tokio::time::sleep(wait).await;
            return Progress::Unknown;
        };
        match app.node.await_checkpoint(checkpoint, wait).await {
            Ok(Ok(())) => Progress::Reached,
            Ok(Err(laggards)) if !laggards.is_empty() => Progress::Behind(laggards),
            Ok(Err(_)) | Err(_) => Progress::Unknown,
        }
    };

    let first = async {
        tokio::select! {
            progress = agreed => progress,
            progress = checkpoint_or_timeout => progress,
        }
    };
    Ok(caller.block(first).await?.unwrap_or(Progress::Unknown))
}
