//! Delays a leave or restart until another member has stored the local events.
//!
//! Members ignore the events of a node that has left, so the announcement must come last. A leave also
//! gives the last change of the metadata a probe period to spread, because nobody can fetch it from a
//! node that has stopped.

use std::time::Duration;

use super::Lifecycle;
use super::leave::{Departure, ROUND};
use crate::protocol::command::Notification;
use crate::protocol::context::{Context, Life, Timer};
use crate::protocol::events::UserEvents;
use crate::time::Instant;

/// The time left for the announcement after a handover that used up the timeout.
const ANNOUNCEMENT_MIN: Duration = Duration::from_millis(300);

/// A departure that has not been announced.
#[derive(Clone, Copy, Debug)]
pub(super) struct Handover {
    departure: Departure,
    timeout: Duration,
    not_before: Instant,
    until: Instant,
}

impl Lifecycle {
    /// Starts to depart. A leave replaces a restart.
    pub fn begin_handover(&mut self, cx: &Context, departure: Departure, timeout: Duration) {
        let sent_at = cx.local.metadata_sent_at;
        let sent_at = sent_at.filter(|_| departure == Departure::Leave);
        let head_start = cx.config.probe_period.min(timeout / 2);
        let handover = self.handover.get_or_insert(Handover {
            departure,
            timeout,
            not_before: sent_at.map_or(cx.now, |at| at + head_start),
            until: cx.now + timeout,
        });
        if departure == Departure::Leave {
            handover.departure = departure;
        }
    }

    /// Whether a departure waits for the local events.
    pub fn is_handing_over(&self) -> bool {
        self.handover.is_some()
    }

    /// Ends the handover if it is complete or cannot continue. Returns the departure to announce,
    /// and the time for that.
    pub fn end_handover(
        &mut self,
        cx: &mut Context,
        events: &mut UserEvents,
    ) -> Option<(Departure, Duration)> {
        let handover = self.handover?;
        let left = handover.until.since(cx.now);
        let count = events.count_not_handed_over(cx, &self.awaited(cx));
        let is_pending = count > 0 || events.is_broadcasting() || cx.now < handover.not_before;
        if !self.is_outsider(cx) && !left.is_zero() && is_pending {
            if cx.timers.deadline(Timer::Leave).is_none() {
                cx.timers.set(Timer::Leave, cx.now, left.min(ROUND));
                events.hurry_retries(cx);
            }
            return None;
        }
        self.handover = None;
        if count > 0 && cx.life != Life::Leaving {
            cx.notify(Notification::EventsNotHandedOver(count));
        }
        let at_least = handover.timeout.min(ANNOUNCEMENT_MIN);
        Some((handover.departure, left.max(at_least)))
    }
}
