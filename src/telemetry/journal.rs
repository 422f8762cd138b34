//! Logs protocol events, such as membership changes and clock problems, on a thread of its own.
//!
//! Name conflicts and isolation are left out, because the node logs those conditions itself.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;
use std::{io, thread};

use tracing::level_filters::LevelFilter;

use crate::member::{NodeName, Status};
use crate::node::{is_about_own_condition, is_metadata_update, log_member};
use crate::protocol::Event;

/// Events that may wait to be logged; more are dropped and counted.
const EVENTS_MAX: usize = 8192;

/// Hands events to the thread that logs them.
pub(super) struct Journal {
    /// Boxed, because the channel allocates all of its slots at once.
    events: SyncSender<Box<Event>>,
    dropped: Arc<AtomicU64>,
}

impl Journal {
    /// Starts the thread.
    ///
    /// # Errors
    /// Fails if the thread cannot be created.
    pub(crate) fn start() -> io::Result<Self> {
        let (events, queue) = sync_channel(EVENTS_MAX);
        let dropped = Arc::new(AtomicU64::new(0));
        let count = dropped.clone();
        thread::Builder::new()
            .name("journal".into())
            .spawn(move || write(&queue, &count))?;
        Ok(Journal { events, dropped })
    }

    /// Queues `event` for logging without blocking.
    pub(super) fn note(&self, event: &Event) {
        if is_logged(event) && self.events.try_send(Box::new(event.clone())).is_err() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Filters out the frequent events that would wake the thread for nothing.
fn is_logged(event: &Event) -> bool {
    match event {
        // A change of tags or services is logged only at the debug level.
        Event::Member(change) if is_metadata_update(change) => {
            LevelFilter::current() >= LevelFilter::DEBUG
        }
        Event::Member(change) => !is_about_own_condition(change),
        Event::User(_) | Event::QueryReplied { .. } | Event::QueryFinished { .. } => false,
        _ => !event.is_measurement(),
    }
}

fn write(queue: &Receiver<Box<Event>>, dropped: &AtomicU64) {
    for event in queue {
        match &*event {
            Event::Member(change) => log_member(change),
            Event::GenerationRaised(generation) => {
                tracing::info!(%generation, "raised the generation above one that the cluster remembers");
            }
            Event::StartedOver { slept } => {
                tracing::warn!(
                    ?slept,
                    "resumed after a long suspension; cleared the member table and rejoining"
                );
            }
            // This node has left, and had nobody to notify.
            Event::LeaveCompleted { expected: 0, .. } => {}
            Event::LeaveCompleted {
                acknowledged,
                expected,
            } => {
                tracing::info!(acknowledged, expected, "notified the members");
            }
            Event::Mistake {
                member,
                status,
                lasted,
            } => log_mistake(member, *status, *lasted),
            Event::ClockSkew { seconds, wrong } => log_skew(*seconds, *wrong),
            _ => {}
        }

        let lost = dropped.swap(0, Ordering::Relaxed);
        if lost > 0 {
            tracing::warn!(
                lost,
                "dropped events from the log output because its queue was full"
            );
        }
    }
}

fn log_skew(seconds: i32, exceeds_limit: bool) {
    if exceeds_limit {
        tracing::warn!(
            ahead_seconds = seconds,
            "the system clock differs from the cluster's; failure detection is unaffected, but \
             correct it before the next restart"
        );
    } else {
        tracing::info!(
            ahead_seconds = seconds,
            "the system clock matches the cluster's again"
        );
    }
}

fn log_mistake(member: &NodeName, status: Status, lasted: Duration) {
    let member = member.as_str();
    if status == Status::Dead {
        tracing::warn!(
            member,
            ?lasted,
            "{member} was wrongly declared dead; see `rumord explain {member}`"
        );
    } else {
        tracing::debug!(member, ?lasted, "{member} was wrongly suspected");
    }
}
