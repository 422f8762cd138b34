//! Notices that the cluster refuses this node, because its generation comes from a clock that is ahead.
//!
//! A generation is normally the start time, and members refuse one that is over a day ahead. A refused joiner simply
//! stays outside. A *seed*, through which the others join, is ready without an admission, and would accept events that
//! its peers drop. After a refusal it therefore keeps sending join requests, and does not answer as a member until the
//! refusals end.

use std::net::SocketAddr;
use std::time::Duration;

use crate::protocol::context::{Context, RunState};
use crate::protocol::interface::effects::RefusalReason;
use crate::time::Instant;

/// The probe periods for which a refusal counts. The node answers as a member again if no further one arrives in that
/// time.
const VALID_PERIODS: u32 = 15;
/// The probe periods after a refusal in which this node asks only the refusing peer again. After that, it asks random
/// members, in case that peer has gone.
const REPEAT_PERIODS: u32 = 5;
/// The probe periods within which a joiner probes its seed, if it has accepted the seed's generation.
const PROBED_PERIODS: u32 = 3;
/// A probe period that is shorter than this counts as this long when the age of a refusal is measured.
const PERIOD_MIN: Duration = Duration::from_secs(1);

/// The evidence about this node's clock.
#[derive(Clone, Debug, Default)]
pub struct RefusedClock {
    /// Whether the latest join was refused for the clock.
    at_latest_join: bool,
    /// Whether a member has probed this process, and so has accepted its generation.
    was_pinged: bool,
    /// The time at which this node first admitted a joiner.
    seed_since: Option<Instant>,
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

    pub(super) fn has_recent_refusal(&self, cx: &Context) -> bool {
        self.refuser_within(cx, VALID_PERIODS).is_some()
    }

    /// The peer to ask again, while it keeps refusing.
    pub fn refuser(&self, cx: &Context) -> Option<SocketAddr> {
        self.refuser_within(cx, REPEAT_PERIODS)
    }

    /// Whether the cluster refuses this node because its clock is ahead. A joiner goes by the answer to its latest
    /// join. A ready node may never be admitted, so its refusals expire instead.
    pub fn is_ahead(&self, cx: &Context) -> bool {
        match cx.run_state {
            RunState::Joining => self.at_latest_join,
            _ => self.has_recent_refusal(cx),
        }
    }

    pub(super) fn was_latest_join_refused(&self) -> bool {
        self.at_latest_join
    }

    pub(super) fn was_pinged(&self) -> bool {
        self.was_pinged
    }

    /// Whether the first joiner that this node admitted should have probed it by now.
    pub(super) fn is_probe_overdue(&self, cx: &Context) -> bool {
        let timeout = PROBED_PERIODS * cx.config.probe_period;
        self.seed_since
            .is_some_and(|at| cx.now.since(at) >= timeout)
    }

    /// Records a ping for this process.
    pub fn note_ping(&mut self) {
        self.was_pinged = true;
    }

    /// Records that a member has admitted this node.
    pub(super) fn on_joined(&mut self) {
        self.at_latest_join = false;
    }

    /// Records that this node has admitted a joiner.
    pub(super) fn on_join_served(&mut self, cx: &Context) {
        self.seed_since.get_or_insert(cx.now);
    }

    /// Records that `address` has refused a join. `is_unproven` says that this node has peers, and that none of them
    /// has accepted its generation.
    pub(super) fn on_refused(
        &mut self,
        cx: &Context,
        address: SocketAddr,
        reason: RefusalReason,
        is_unproven: bool,
    ) {
        self.at_latest_join = reason == RefusalReason::FutureGeneration;

        // A first refusal does not count if this node has no peers or they have accepted it before, because then the
        // sender's clock is at fault. Only a ready node keeps the time, since a joiner goes by `at_latest_join`.
        let counts = is_unproven || self.has_recent_refusal(cx);
        if self.at_latest_join && cx.run_state == RunState::Ready && counts {
            self.latest = Some((address, cx.now));
        }
    }
}
