//! Counts the outages of this node's link.
//!
//! An outage begins with a missed probe about which no relay replies. Relays are the members that this node asks to
//! repeat a missed probe. The outage ends with the next reply from any member. A bad link to another site causes none,
//! because the node's neighbours keep answering.
//!
//! An outage counts only if the peers suspected this node during it. A suspicion needs confirmation by other peers,
//! so it shows that they still reached each other, and that the fault was on this node's side.

use std::collections::VecDeque;
use std::time::Duration;

use crate::protocol::context::Context;
use crate::protocol::membership::status::suspicion::Suspicion;
use crate::time::Instant;

/// The silent relays that show an outage, unless the cluster has fewer. So many are unlikely to be silent through
/// ordinary packet loss.
const SILENT_RELAYS: usize = 12;
/// The number of outages that prove a fault, and the time within which they must end. One or two may be a single
/// incident, such as replugging a cable.
const OUTAGES_MIN: usize = 3;
const WINDOW: Duration = Duration::from_secs(180);

#[derive(Clone, Copy, Debug)]
struct Start {
    at: Instant,
    /// The same time by the awake clock, which stops while this node is stalled.
    awake: Instant,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Outages {
    /// The start of the outage that is under way.
    current: Option<Start>,
    /// The start and the end of the latest outage, until it counts.
    latest: Option<(Instant, Instant)>,
    /// The time at which this node last refuted a verdict, which shows that it was suspected.
    refuted_at: Option<Instant>,
    /// The ends of the latest outages that count, oldest first.
    counted: VecDeque<Instant>,
}

impl Outages {
    pub fn on_silent_relay(&mut self, cx: &Context, suspicion: &Suspicion) {
        // Every active peer but the suspect can be a relay.
        let relays = cx.table.active().len().saturating_sub(1);
        if suspicion.silent_relays() >= relays.min(SILENT_RELAYS) {
            self.current.get_or_insert(Start {
                at: suspicion.began,
                awake: suspicion.silent_since,
            });
        }
    }

    /// Ends the current outage, because a member has replied.
    pub fn on_contact(&mut self, cx: &Context) {
        let Some(start) = self.current.take() else {
            return;
        };

        // A stall of this node is no outage. The awake clock learns of a stall only when the overdue timers fire, which
        // may be after this reply, so the time beyond the next deadline is left out.
        let end = cx.health.awake(cx.now.min(cx.next_deadline()));

        // A silence that any member's short stall could explain is too brief to count.
        if end.since(start.awake) > 2 * cx.assumed_stall() {
            self.latest = Some((start.at, cx.now));
        }
    }

    pub fn on_refutation(&mut self, now: Instant) {
        self.refuted_at = Some(now);
    }

    /// Counts the latest outage if it has led to a suspicion. Returns whether that proves a fault.
    pub fn has_recurred(&mut self, cx: &Context) -> bool {
        let was_suspected = |&mut (start, end): &mut (Instant, Instant)| {
            // The node learns of a suspicion only after the outage, so its refutation may come a few periods later.
            let aftermath = start..=end + 3 * cx.config.probe_period;
            self.refuted_at.is_some_and(|at| aftermath.contains(&at))
        };
        let Some((_, end)) = self.latest.take_if(was_suspected) else {
            return false;
        };

        if self.counted.len() == OUTAGES_MIN {
            self.counted.pop_front();
        }
        self.counted.push_back(end);
        self.counted.retain(|&at| end.since(at) <= WINDOW);
        self.counted.len() == OUTAGES_MIN
    }
}
