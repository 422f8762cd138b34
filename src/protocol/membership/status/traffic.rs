//! Uses the application's own traffic as a hint.
//!
//! An application notices first that a member does not respond. Other members cannot verify that, so a failure only
//! brings the next probe forward and shortens the [allowance](super::allowance), the time for which a stall may explain
//! the silence. Successes are recorded for readers and change nothing.

use crate::member::{NameHash, Status};
use crate::protocol::context::{Context, RunState};
use crate::protocol::gossip::Piggyback;
use crate::protocol::interface::effects::TrafficReport;
use crate::protocol::interface::input::TrafficTally;
use crate::protocol::membership::Membership;
use crate::protocol::probe::{Prober, Purpose};
use crate::time::Instant;

impl Membership {
    /// Records the application's successes and failures with `member`.
    pub fn on_traffic(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        member: NameHash,
        tally: TrafficTally,
    ) {
        let listed = cx.table.get(member).is_some_and(|entry| entry.is_shown());
        if member == cx.local.hash || !listed {
            return;
        }

        self.ledgers
            .note_traffic(member, (tally.answered, tally.failed), cx.now);
        if tally.failed > 0 {
            self.probe_early(cx, piggyback, prober, member);
        }
    }

    /// Brings the next probe of `member` forward, after a hint that it may have failed. A member that is already under
    /// suspicion is being probed anyway, so the hint only shortens its allowance.
    pub fn probe_early(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        member: NameHash,
    ) {
        if let Some(suspicion) = self.suspicions.get_mut(&member) {
            suspicion.is_reported = true;
            self.announce_when_due(cx, piggyback, prober, member);
        } else if self.may_probe_out_of_turn(cx, prober, member) {
            prober.ping(cx, piggyback, member, Purpose::Early);
        }
    }

    /// Whether an extra probe of `member` is useful and within the rate limit.
    fn may_probe_out_of_turn(&self, cx: &Context, prober: &mut Prober, member: NameHash) -> bool {
        let status = cx.table.get(member).map(|entry| entry.record.claim.status);
        cx.run_state == RunState::Ready
            && status == Some(Status::Alive)
            && prober.allow_early_probe(cx, member)
    }

    /// The traffic that the application has reported for `member`.
    pub(in crate::protocol::membership) fn traffic_of(
        &self,
        member: NameHash,
        now: Instant,
    ) -> Option<TrafficReport> {
        let note = self.ledgers.traffic(member)?;
        Some(TrafficReport {
            answered: note.answered,
            failed: note.failed,
            last_answered: note.answered_at.map(|at| now.since(at)),
            last_failed: note.failed_at.map(|at| now.since(at)),
        })
    }
}
