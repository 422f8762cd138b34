//! Performs one delivery and records its result.
//!
//! A delivery is a `Call` in the outbox, the stored queue of events for handlers and webhooks. One that has used up its
//! attempts is *parked* there until an operator retries it.

use std::time::{Duration, SystemTime};

use tokio::sync::watch;

use super::failure::{Failure, Retry};
use super::program::Capture;
use super::{SigningKeys, native, program, serf, webhook};
use crate::node::Node;
use crate::store::outbox::{Action, Call, Calls, NextCall, Settled, Target};

/// Delay before retrying after a store error.
const STORE_PAUSE: Duration = Duration::from_secs(1);
const INTERRUPTED: &str = "the agent stopped during the delivery";

/// Returns the `next` delivery if it is due, and otherwise waits until it is worth asking again.
/// `next` is `None` after a store error.
pub(super) async fn await_due(
    next: Option<NextCall>,
    changed: &mut watch::Receiver<u64>,
) -> Option<Call> {
    match next {
        Some(NextCall::Now(call)) => return Some(call),
        Some(NextCall::At(time)) => {
            let left = time.duration_since(SystemTime::now());
            wait(changed, Some(left.unwrap_or_default())).await;
        }
        Some(NextCall::Later) => wait(changed, None).await,
        None => tokio::time::sleep(STORE_PAUSE).await,
    }
    None
}

/// Performs `call`, and returns whether that has succeeded. `is_first` says that it is the first delivery of the task
/// that serves `target`.
pub(super) async fn deliver(
    target: &Target,
    keys: Option<&SigningKeys>,
    node: Option<&Node>,
    call: &Call,
    is_first: bool,
    calls: &dyn Calls,
) -> bool {
    // A handler that restarts the agent never gets its result recorded. Its delivery stays due, comes first after the
    // start, and would restart the agent forever. So if the first delivery was queued before the start, its attempt is
    // recorded as failed in advance, and `settle` overwrites that. Once the attempts are used up, it is parked instead.
    if is_first && calls.predates_start(call.id) {
        let interrupted = Failure::retryable(INTERRUPTED);
        if call.attempts >= target.attempts {
            settle(target, call, Err(interrupted), calls).await;
            return false;
        }

        let counted = Settled::Retry {
            attempt: call.attempts + 1,
            at: SystemTime::now(),
            error: interrupted.error,
        };
        record(call, counted, calls).await;
    }

    let result = attempt(target, keys, node, call).await;
    let has_succeeded = result.is_ok();
    settle(target, call, result, calls).await;
    has_succeeded
}

/// Waits for a change in the outbox, for at most `limit`.
async fn wait(changed: &mut watch::Receiver<u64>, limit: Option<Duration>) {
    let woken = changed.changed();
    match limit {
        Some(limit) => drop(tokio::time::timeout(limit, woken).await),
        None => {
            // The channel of a closed store fails at once, so the pause prevents a busy loop.
            if woken.await.is_err() {
                tokio::time::sleep(STORE_PAUSE).await;
            }
        }
    }
}

async fn settle(target: &Target, call: &Call, result: Result<(), Failure>, calls: &dyn Calls) {
    let (settled, pause) = match result {
        Ok(()) => {
            tracing::debug!(
                name = target.label(),
                event = call.event,
                "delivered an event"
            );
            (Settled::Done, None)
        }
        Err(failure) => (after_failure(target, call, &failure), failure.retry_after()),
    };
    record(call, settled, calls).await;
    // `Retry-After` applies to the receiver, so later deliveries wait as well.
    if let Some(pause) = pause {
        tokio::time::sleep(pause).await;
    }
}

/// Stores the result of a delivery. It retries until that succeeds, because the delivery would otherwise be due again.
pub(super) async fn record(call: &Call, settled: Settled, calls: &dyn Calls) {
    while calls.settle_call(call.id, settled.clone()).await.is_err() {
        tokio::time::sleep(STORE_PAUSE).await;
    }
}

/// Runs the handler or posts to the webhook once. Only handlers in Serf's format need the `node`, for its name and
/// tags. Only webhooks need the signing `keys`.
pub(super) async fn attempt(
    target: &Target,
    keys: Option<&SigningKeys>,
    node: Option<&Node>,
    call: &Call,
) -> Result<(), Failure> {
    let timeout = target.timeout;
    match &target.action {
        Action::Program { command } if !target.is_serf() => {
            let input = native::input(&call.body);
            let result = program::run(command, input, Capture::Nothing, timeout).await;
            result.map(drop).map_err(Failure::retryable)
        }
        Action::Program { command } => {
            let input = serf::input(&call.body, node).ok_or_else(|| Failure {
                error: "the event was queued for a handler in another format".into(),
                retry: Retry::Never,
            })?;

            let name = target.label();
            match program::run(command, input, Capture::Tail, timeout).await {
                Ok(output) if output.is_empty() => {}
                Ok(output) => {
                    let output = String::from_utf8_lossy(&output);
                    tracing::debug!(name, ?output, "a script printed output");
                }
                Err(error) => return Err(Failure::retryable(format!("{name}: {error}"))),
            }
            Ok(())
        }
        Action::Webhook { url, headers } => {
            let request = webhook::Request {
                url: url.clone(),
                headers: headers.clone(),
                keys: keys.cloned(),
                call: call.clone(),
                timeout,
            };
            request.send().await
        }
    }
}

/// Decides whether to retry or park a failed delivery, and logs the decision.
fn after_failure(target: &Target, call: &Call, failure: &Failure) -> Settled {
    // The log field is `name` because tracing already uses `target`.
    let name = target.label();
    let event = call.event;
    let attempts = call.attempts + 1;
    let error = failure.error.clone();

    match failure.next_pause(target, attempts) {
        Some(retry_in) => {
            tracing::info!(name, event, attempts, ?retry_in, error, "delivery failed");
            Settled::Retry {
                attempt: attempts,
                at: SystemTime::now() + retry_in,
                error,
            }
        }
        None => {
            tracing::warn!(
                name,
                event,
                attempts,
                error,
                call = call.id,
                "delivery failed and was parked; retry it with `rumord outbox redrive {}`",
                call.id
            );
            Settled::Parked {
                attempt: attempts,
                error,
            }
        }
    }
}
