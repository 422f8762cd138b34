//! Measures the gaps in this node's own link. The result is for operators and changes no status.
//!
//! A gap begins with a missed probe about which no relay replies, and ends with the next reply from any
//! member. A bad link to another site causes none, because the node's neighbours keep answering. The few
//! peers of a small cluster can also be silent together, so gaps count only once this node has been
//! suspected repeatedly.

use std::time::Duration;

use super::suspicion::Suspicion;
use crate::protocol::context::Context;
use crate::time::Instant;

/// The silent relays that show a gap, unless the cluster has fewer.
const SILENT_RELAYS: usize = 12;
/// The number of suspicions from which gaps are reported.
const SUSPICIONS_MIN: u32 = 3;
/// The time for which a gap counts, and the longest interval within a series of suspicions.
const MEMORY: Duration = Duration::from_secs(180);

#[derive(Clone, Debug, Default)]
pub(super) struct Gaps {
    /// The start of the current gap.
    began: Option<Instant>,
    /// The end of the latest gap.
    ended: Option<Instant>,
    /// The suspicions in the current series, and the time of the latest.
    suspicions: u32,
    suspected_at: Instant,
    reported_at: Option<Instant>,
}

impl Gaps {
    /// Records a silent relay in a `suspicion` since whose start no member has replied.
    pub fn on_silent_relay(&mut self, cx: &Context, suspicion: &Suspicion) {
        let relays = cx.table.active().len().saturating_sub(1);
        if suspicion.silent_relays() >= relays.min(SILENT_RELAYS) {
            self.began.get_or_insert(suspicion.began);
        }
    }

    /// Records a reply from any member.
    pub fn on_contact(&mut self, cx: &Context) {
        let Some(began) = self.began.take() else {
            return;
        };

        let length = cx.now.since(began);
        if !cx.is_gap_relevant(length) {
            return;
        }
        self.ended = Some(cx.now);
        self.report(cx);
    }

    /// Records that this node has refuted a verdict.
    pub fn on_refutation(&mut self, cx: &Context) {
        let interval = cx.now.since(self.suspected_at);
        if interval > MEMORY {
            self.suspicions = 0;
        }

        // One cut can cause several verdicts, which arrive together.
        if interval > cx.config.probe_period {
            self.suspicions = self.suspicions.saturating_add(1);
            self.suspected_at = cx.now;
            self.report(cx);
        }
    }

    /// Whether the link keeps dropping out.
    pub fn are_recurring(&self, now: Instant) -> bool {
        self.reported_at.is_some_and(|at| now.since(at) <= MEMORY)
    }

    fn report(&mut self, cx: &Context) {
        let is_recent = |at| cx.now.since(at) <= MEMORY;
        let has_gap = self.ended.is_some_and(is_recent);
        let is_often_suspected = self.suspicions >= SUSPICIONS_MIN && is_recent(self.suspected_at);

        if has_gap && (is_often_suspected || self.are_recurring(cx.now)) {
            self.reported_at = Some(cx.now);
        }
    }
}
