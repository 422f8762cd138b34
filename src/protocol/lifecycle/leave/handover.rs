//! Delays a leave or restart until the other members have stored the user events that this node has published. This
//! wait is the *handover*.
//!
//! Members ignore the events of a node that has left, so the announcement must come last. A leave also
//! gives the last change of the metadata a probe period to spread, because nobody can fetch it from a
//! node that has stopped.
//!
//! The wait for the metadata is at most half of `leave_timeout`. The handover before a restart can take all of
//! `leave_timeout` if a peer is restarting too.

use std::time::Duration;

use super::{Departure, ROUND};
use crate::protocol::context::{Context, RunState, Timer};
use crate::protocol::events::UserEvents;
use crate::protocol::interface::effects::Event;
use crate::protocol::lifecycle::rejoin::Rejoin;
use crate::time::Instant;
use crate::util::situation;

/// The time left for the announcement after a handover that used up the timeout. It allows three rounds of pings.
const ANNOUNCEMENT_MIN: Duration = Duration::from_millis(300);

/// A departure that has not been announced.
#[derive(Clone, Copy, Debug)]
struct Pending {
    departure: Departure,
    timeout: Duration,
    since: Instant,
    /// The time until which the last change of the metadata may spread.
    not_before: Instant,
}

/// The handover of the local events before a departure.
#[derive(Clone, Debug, Default)]
pub struct Handover {
    pending: Option<Pending>,
    /// The number of events that some member lacked when the handover ended.
    events_given_up: usize,
}

impl Handover {
    /// Starts to depart. A leave replaces any other departure.
    pub fn begin(&mut self, cx: &Context, departure: Departure, timeout: Duration) {
        // Only a leave waits for the last change of the metadata to spread.
        let spread_time = cx.config.probe_period.min(timeout / 2);
        let not_before = match cx.local.metadata_sent_at {
            Some(sent_at) if departure == Departure::Leave => sent_at + spread_time,
            _ => cx.now,
        };

        let handover = self.pending.get_or_insert(Pending {
            departure,
            timeout,
            not_before,
            since: cx.now,
        });
        if departure == Departure::Leave {
            handover.departure = departure;
        }
    }

    /// Whether a departure waits for the local events.
    pub fn is_pending(&self) -> bool {
        self.pending.is_some()
    }

    /// Ends the handover if it is complete or cannot continue. Returns the departure to announce, and the timeout of
    /// the announcement. `is_outsider` says that this node is not a member at present, so that it does not wait for
    /// anything to spread by gossip.
    pub fn end(
        &mut self,
        cx: &mut Context,
        rejoin: &Rejoin,
        events: &mut UserEvents,
        is_outsider: bool,
    ) -> Option<(Departure, Duration)> {
        let handover = self.pending?;
        let remaining = (handover.since + handover.timeout).since(cx.now);

        // Every active member must have the events. So must one that has died during the handover, because it
        // may only be cut off.
        let was_active = |member| {
            let entry = cx.table.get(member);
            cx.table.is_active(member) || entry.is_some_and(|entry| entry.since > handover.since)
        };
        // `awaited` adds the former peers that the table does not list, but that may be running and need the events.
        let count = events.count_not_handed_over(cx, &rejoin.awaited(cx), &was_active);
        let is_spreading = events.is_broadcasting() || cx.now < handover.not_before;
        let is_incomplete = count > 0 || (is_spreading && !is_outsider);

        // A node that is `Leaving` has already announced a departure, so it is too late to delay that.
        if cx.run_state != RunState::Leaving && !remaining.is_zero() && is_incomplete {
            situation::note_if("outsider-hands-over", || is_outsider);
            // This runs after every call into the core, but the events are retried only once per `ROUND`.
            if cx.timers.deadline(Timer::Leave).is_none() {
                cx.timers.set(Timer::Leave, cx.now, remaining.min(ROUND));
                events.hurry_retries(cx);
            }
            return None;
        }

        self.pending = None;
        self.events_given_up = self.events_given_up.max(count);
        let at_least = handover.timeout.min(ANNOUNCEMENT_MIN);
        Some((handover.departure, remaining.max(at_least)))
    }

    /// Reports, after the announcement, the events that no member has and those that only some have. The former are
    /// counted only now, because the only members that had an event may have left together with this node.
    pub(super) fn report(&self, cx: &mut Context, rejoin: &Rejoin, events: &UserEvents) {
        // No particular member is required, so this counts the events that no member has.
        let is_required = |_| false;
        let count = events.count_not_handed_over(cx, &rejoin.awaited(cx), &is_required);
        if count > 0 {
            cx.emit(Event::EventsNotHandedOver(count));
        }

        let partly_handed_over = self.events_given_up.saturating_sub(count);
        if partly_handed_over > 0 {
            cx.emit(Event::EventsPartlyHandedOver(partly_handed_over));
        }
    }
}
