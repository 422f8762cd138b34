//! Reports transfers of events that make no progress although the peer is alive.

use std::collections::BTreeMap;
use std::time::Duration;

use super::UserEvents;
use crate::member::NameHash;
use crate::protocol::command::{EventStall, Notification};
use crate::protocol::context::Context;
use crate::time::Instant;

/// The time without progress after which a transfer is stalled, in pause tolerances. A member that
/// has failed or is restarting has been noticed by then.
const STALLED_TOLERANCES: u32 = 3;
/// The time after its last failure at which a fetch counts as abandoned.
const ABANDONED: Duration = Duration::from_secs(30);

/// The failing fetches, and the latest report.
#[derive(Clone, Debug, Default)]
pub struct Stalls {
    /// The first and the latest failure since the origin's last progress.
    failures: BTreeMap<NameHash, (Instant, Instant)>,
    reported: Vec<EventStall>,
}

impl Stalls {
    pub fn note_failure(&mut self, origin: NameHash, now: Instant) {
        self.failures.entry(origin).or_insert((now, now)).1 = now;
    }

    pub fn note_progress(&mut self, origin: NameHash) {
        self.failures.remove(&origin);
    }
}

impl UserEvents {
    /// Notifies the caller if the set of stalled transfers has changed.
    pub(super) fn report_stalls(&mut self, cx: &mut Context) {
        let patience = STALLED_TOLERANCES * cx.config.pause_tolerance;
        let failures = &mut self.stalls.failures;
        failures.retain(|_, (_, latest)| cx.now.since(*latest) < ABANDONED);
        let deliveries = self
            .pending_acks
            .waiting_since()
            .filter(|&(member, since)| {
                cx.now.since(since) >= patience
                    && cx.table.is_active(member)
                    && !cx.is_suspect(member)
            })
            .filter_map(|(member, _)| cx.name_of(member).map(EventStall::Delivery));
        let failing = self.stalls.failures.iter();
        let fetches = failing
            .filter(|&(_, &(first, latest))| latest.since(first) >= patience)
            .filter_map(|(&origin, _)| {
                // A departed origin's name arrives with its first event.
                let name = self.origin_name(cx, origin);
                name.or_else(|| format!("{origin:?}").parse().ok())
            })
            .map(EventStall::Fetch);
        let mut stalled: Vec<_> = deliveries.chain(fetches).collect();
        stalled.sort_unstable();
        if stalled != self.stalls.reported {
            self.stalls.reported.clone_from(&stalled);
            cx.notify(Notification::EventStalls(stalled));
        }
    }

    /// The stalled transfers, as of the last probe period.
    pub fn stalls(&self) -> &[EventStall] {
        &self.stalls.reported
    }
}
