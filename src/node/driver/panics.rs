//! Turns a panic of the event loop into a cause that handles can read.

use std::any::Any;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::task::Poll;

use crate::node::error::StopCause;

/// Runs `event_loop`. After a panic, the state that it has borrowed is only fit to be closed.
pub(super) async fn catch(event_loop: impl Future<Output = StopCause>) -> StopCause {
    let mut event_loop = pin!(event_loop);
    poll_fn(|context| {
        catch_unwind(AssertUnwindSafe(|| event_loop.as_mut().poll(context)))
            .unwrap_or_else(|payload| Poll::Ready(StopCause::Panicked(message(&*payload).into())))
    })
    .await
}

fn message(payload: &(dyn Any + Send)) -> &str {
    let formatted = payload.downcast_ref().map(String::as_str);
    formatted
        .or(payload.downcast_ref().copied())
        .unwrap_or("no message")
}
