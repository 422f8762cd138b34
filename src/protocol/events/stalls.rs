//! Reports *stalled* transfers: deliveries or fetches of events that make no progress although the
//! peer is alive. They are unrelated to the stalls of a process that the failure detector allows
//! for.

use std::collections::BTreeMap;
use std::time::Duration;

use super::UserEvents;
use crate::member::NameHash;
use crate::protocol::context::Context;
use crate::protocol::interface::effects::{Event, EventStall};
use crate::time::Instant;

/// The time without progress after which a transfer is stalled, in multiples of `pause_tolerance`, the longest pause
/// that the failure detector forgives. A member that has failed or is restarting has been noticed by then.
const STALLED_TOLERANCES: u32 = 3;
/// An origin's failures are forgotten this long after the last one, as this node has evidently stopped trying.
const ABANDONED: Duration = Duration::from_secs(30);

/// The failing fetches, and the latest report.
#[derive(Clone, Debug, Default)]
pub struct Stalls {
    /// The origins whose fetches have failed since their last progress.
    failures: BTreeMap<NameHash, Failures>,
    reported: Vec<EventStall>,
}

/// The times of an origin's consecutive failed fetches.
#[derive(Clone, Copy, Debug)]
struct Failures {
    first: Instant,
    latest: Instant,
}

impl Stalls {
    pub fn note_failure(&mut self, origin: NameHash, now: Instant) {
        let failures = self.failures.entry(origin).or_insert(Failures {
            first: now,
            latest: now,
        });
        failures.latest = now;
    }

    pub fn note_progress(&mut self, origin: NameHash) {
        self.failures.remove(&origin);
    }
}

impl UserEvents {
    /// Notifies the caller if the set of stalled transfers has changed.
    pub(super) fn report_stalls(&mut self, cx: &mut Context) {
        let timeout = STALLED_TOLERANCES * cx.config.pause_tolerance;
        self.stalls
            .failures
            .retain(|_, failures| cx.now.since(failures.latest) < ABANDONED);

        // Members that are alive, but leave unanswered the retries in which this node asks them to acknowledge events.
        let deliveries = self
            .pending_acks
            .waiting_since()
            .filter(|&(member, since)| {
                cx.now.since(since) >= timeout
                    && cx.table.is_active(member)
                    && !cx.is_suspect(member)
            })
            .filter_map(|(member, _)| cx.name_of(member).map(EventStall::Delivery));

        // Origins, the members that published events, whose events this node keeps failing to fetch from any peer.
        let fetches = self
            .stalls
            .failures
            .iter()
            .filter(|(_, failures)| failures.latest.since(failures.first) >= timeout)
            .filter_map(|(&origin, _)| {
                // An origin that has gone from the table is known by name only from its events. Until the first one
                // arrives, its hash stands in.
                let name = self.origin_name(cx, origin);
                name.or_else(|| format!("{origin:?}").parse().ok())
            })
            .map(EventStall::Fetch);

        let mut stalled: Vec<_> = deliveries.chain(fetches).collect();
        stalled.sort_unstable();
        if stalled != self.stalls.reported {
            self.stalls.reported.clone_from(&stalled);
            cx.emit(Event::EventStalls(stalled));
        }
    }

    /// The stalled transfers, as of the last probe period.
    pub fn stalls(&self) -> &[EventStall] {
        &self.stalls.reported
    }
}
