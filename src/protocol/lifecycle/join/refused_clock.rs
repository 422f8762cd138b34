//! Notices that the cluster refuses this node, because its generation comes from a clock that is ahead.
//!
//! A joiner simply stays outside. A seed is ready without an admission, and would accept events that its
//! peers drop. After a refusal it therefore keeps sending join requests, and does not answer as a member until the
//! refusals end.

use std::net::SocketAddr;
use std::time::Duration;

use crate::protocol::context::{Context, RunState};
use crate::protocol::lifecycle::Lifecycle;
use crate::time::Instant;

/// The probe periods for which a refusal counts.
const VALID_PERIODS: u32 = 15;
/// The probe periods after a refusal in which this node asks only the refusing peer again.
const REPEAT_PERIODS: u32 = 5;
/// The probe periods within which a joiner that has accepted its seed probes it.
const PROBED_PERIODS: u32 = 3;
/// The shortest probe period by which the age of a refusal is measured.
const PERIOD_MIN: Duration = Duration::from_secs(1);

/// The evidence about this node's clock.
#[derive(Clone, Debug, Default)]
pub(crate) struct RefusedClock {
    /// Whether the latest join was refused for the clock.
    pub(crate) at_latest_join: bool,
    /// Whether a member has probed this process, and so has accepted its generation.
    was_pinged: bool,
    /// The time at which this node first admitted a joiner.
    pub(super) seed_since: Option<Instant>,
    /// The sender and the time of the latest refusal that counted.
    latest: Option<(SocketAddr, Instant)>,
}

impl RefusedClock {
    /// The sender of the latest refusal, if that is less than `periods` probe periods old.
    fn refuser_within(&self, cx: &Context, periods: u32) -> Option<SocketAddr> {
        let (address, at) = self.latest?;
        let period = cx.config.probe_period.max(PERIOD_MIN);
        (cx.now.since(at) < periods * period).then_some(address)
    }

    fn is_current(&self, cx: &Context) -> bool {
        self.refuser_within(cx, VALID_PERIODS).is_some()
    }

    /// The peer to ask again, while it keeps refusing.
    pub(super) fn refuser(&self, cx: &Context) -> Option<SocketAddr> {
        self.refuser_within(cx, REPEAT_PERIODS)
    }
}

impl Lifecycle {
    /// Whether the cluster refuses this node because its clock is ahead.
    pub fn is_clock_ahead(&self, cx: &Context) -> bool {
        match cx.run_state {
            RunState::Joining => self.refused_clock.at_latest_join,
            _ => self.refused_clock.is_current(cx),
        }
    }

    /// Whether the cluster may be refusing this node's clock. Only a join request can find that out.
    pub(super) fn doubts_clock(&self, cx: &Context) -> bool {
        // A seed may never send a join of its own, so it receives no refusal. If its joiners reject its generation,
        // its only sign of that is that none of them probes it.
        let is_overdue = |at| cx.now.since(at) >= PROBED_PERIODS * cx.config.probe_period;
        let is_ignored =
            !self.was_accepted() && self.refused_clock.seed_since.is_some_and(is_overdue);

        self.refused_clock.is_current(cx) || is_ignored
    }

    /// Whether any member has accepted this node's generation.
    pub fn was_accepted(&self) -> bool {
        self.admitted || self.refused_clock.was_pinged
    }

    /// Records a ping for this process.
    pub fn note_ping(&mut self, cx: &Context) {
        self.refused_clock.was_pinged = true;
        // A ping counts as contact, because a node that a copy has displaced may get no ack for a
        // while.
        self.note_contact(cx);
    }

    /// Records that `address` has refused the clock. A first refusal does not count if this node has
    /// no peers or they have accepted it before, because then the sender's clock is at fault.
    pub(super) fn note_refused_clock(&mut self, cx: &Context, address: SocketAddr) {
        let has_peers = self.search.is_some() || !cx.table.active().is_empty();
        let is_unproven = has_peers && !self.was_accepted();
        if cx.run_state == RunState::Ready && (is_unproven || self.refused_clock.is_current(cx)) {
            self.refused_clock.latest = Some((address, cx.now));
        }
    }
}
