//! Delays a suspicion until a stall no longer explains the silence.
//!
//! A *stall* is a short pause of a running member, as on a busy virtual machine. The
//! [`membership`](crate::protocol::membership) module defines phi, nacks and witnesses.
//!
//! A running member can be silent for two reasons:
//!
//! ```text
//! P(silence of t | running) = P(every probe was lost) + P(a stall lasts longer than t)
//! ```
//!
//! A [`Suspicion`] accrues the phi of the first term. Its nacks say nothing about the second, because a
//! stall silences all witnesses together. Stalls are taken to have an exponential tail, so their phi grows
//! in proportion to the silence. The *allowance* is the silence at which it reaches `phi_suspect`.
//!
//! Only the *announcement*, which gives the member the status suspect, waits for that. The pause tolerance, loss tests
//! and the probes of other members start as soon as loss is ruled out.
//!
//! A member has the minimum allowance if it reports no stall, if an embedding program reports it as failed, or if a
//! watcher's connection to it has closed or broken. It has none if it has exited, has begun to refuse TCP pings, or
//! has been replaced at its address. Witnesses pass on the member's report, so a node that rarely probes the member
//! allows it as much as its regular observers do. A node does not wait if others have already made the member suspect.
//!
//! The allowance does not delay the first dead verdict. If that comes from another site, however, the member's own site
//! may accept it up to one allowance later, because `partition` counts the pause tolerance from the announcement.

use std::time::Duration;

use super::suspicion::{Phase, Suspicion};
use crate::member::{NameHash, Status};
use crate::protocol::context::{Context, Timer};
use crate::protocol::gossip::Piggyback;
use crate::protocol::interface::effects::{Allowance, AllowanceBasis};
use crate::protocol::membership::Membership;
use crate::protocol::probe::{self, Prober, Purpose};
use crate::protocol::stats::SuspicionOutcome;
use crate::time::Instant;
use crate::util::situation;

/// The phi of a silence that is as long as the member's longest recent stall. One stall in a hundred is assumed to be
/// longer. With the default `phi_suspect` of 4, the allowance is thus twice that stall.
const PHI_OF_LONGEST_STALL: f64 = 2.0;

impl Membership {
    /// The silence that `member` is allowed before this node announces a suspicion.
    pub fn allowance(&self, cx: &Context, member: NameHash) -> Allowance {
        // Members report their stalls in their acks. The report that this node has may be old or missing, but the first
        // witnesses probe the member regularly, and pass on theirs.
        let suspicion = self.suspicions.get(&member);
        let witnessed = suspicion.and_then(|suspicion| suspicion.witnessed_stall);
        let stall = cx.stall_of(member).max(witnessed);

        let minimum = silence_explained_by(cx, cx.assumed_stall());
        let (basis, silence) = match (suspicion, stall) {
            (Some(suspicion), _) if suspicion.is_gone => (AllowanceBasis::Gone, Duration::ZERO),
            (Some(suspicion), _) if suspicion.is_reported => (AllowanceBasis::Reported, minimum),
            // Neither this node nor a witness has a report, so the member has probably just started. If it has frozen,
            // a longer allowance would only keep sending clients to it.
            (_, None) => (AllowanceBasis::Unknown, minimum),
            (_, Some(stall)) if stall <= cx.assumed_stall() => (AllowanceBasis::Steady, minimum),
            (_, Some(stall)) => (AllowanceBasis::Stalls, silence_explained_by(cx, stall)),
        };
        Allowance {
            silence,
            basis,
            longest_stall: stall.filter(|&stall| stall > cx.assumed_stall()),
        }
    }

    /// The phi of the silence of `member` if a stall were its only possible cause.
    pub(in crate::protocol::membership) fn stall_phi(
        &self,
        cx: &Context,
        member: NameHash,
        suspicion: &Suspicion,
        now: Instant,
    ) -> f64 {
        let allowed = self.allowance(cx, member).silence;
        if allowed.is_zero() {
            return f64::INFINITY;
        }

        let silence = cx.health.awake(now).since(suspicion.silent_since);
        cx.config.phi_suspect * silence.div_duration_f64(allowed)
    }

    /// Ends the allowance of a silent member whose process is no longer at its address.
    pub fn waive_allowance(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        member: NameHash,
    ) {
        if let Some(suspicion) = self.suspicions.get_mut(&member) {
            suspicion.is_gone = true;
        }
        self.announce_when_due(cx, piggyback, prober, member);
    }

    /// Announces the suspicion of `member`, or pings it a last time. The member may never have received
    /// the earlier pings.
    pub fn on_allowance_timer(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        member: NameHash,
    ) {
        match self.allowance_left(cx, member) {
            None => {}
            Some(Duration::ZERO) => self.announce(cx, piggyback, prober, member),
            Some(_) => {
                prober.ping(cx, piggyback, member, Purpose::Suspicion);
                self.announce_when_due(cx, piggyback, prober, member);
            }
        }
    }

    /// Once loss is ruled out, makes `member` suspect now or at the end of its allowance.
    pub(super) fn announce_when_due(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        member: NameHash,
    ) {
        let Some(left) = self.allowance_left(cx, member) else {
            return;
        };
        // Waiting protects nothing if the process is gone, or if another node has already made the member suspect.
        if self.allowance(cx, member).silence.is_zero() || cx.is_suspect(member) {
            return self.announce(cx, piggyback, prober, member);
        }

        // An overdue timer is left to fire, even if no time is left. This node may have stalled, and the member's ack
        // may then still be queued.
        let deadline = cx.timers.deadline(Timer::Allowance(member));
        if deadline.is_some_and(|deadline| deadline <= cx.now) {
            return;
        }

        situation::note("suspicion-waits-for-the-allowance");

        // The timer first fires one ack timeout before the end, for a last ping, and then at the end itself.
        let last_ping = probe::ack_timeout(cx, member);
        let wait = if left > last_ping {
            left - last_ping
        } else {
            left
        };
        cx.timers.set(Timer::Allowance(member), cx.now, wait);
    }

    /// The rest of the allowance, not counting this node's own stalls. Returns `None` if loss has not been ruled out
    /// yet, or if the suspicion is already announced.
    fn allowance_left(&self, cx: &Context, member: NameHash) -> Option<Duration> {
        let suspicion = self.suspicions.get(&member)?;
        if suspicion.phase == Phase::Open || suspicion.is_announced {
            return None;
        }

        let end = suspicion.silent_since + self.allowance(cx, member).silence;
        Some(end.since(cx.health.awake(cx.now)))
    }

    fn announce(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        member: NameHash,
    ) {
        let evidence = self.evidence(cx, "own", member);
        if let Some(suspicion) = self.suspicions.get_mut(&member) {
            suspicion.is_announced = true;
            suspicion.already_suspect = cx.is_suspect(member);
        }
        cx.timers.cancel(Timer::Allowance(member));
        cx.stats.suspicions.add(SuspicionOutcome::Raised, 1);

        let gossip = &mut piggyback.gossip;
        self.declare_status(cx, gossip, prober, member, Status::Suspect, evidence);
        piggyback.send_status(cx, member);
    }
}

/// The silence at which a member with this longest `stall` reaches `phi_suspect`. It is capped, at half the pause
/// tolerance or less, so that a host which stalls and then really fails still leaves discovery soon.
fn silence_explained_by(cx: &Context, stall: Duration) -> Duration {
    let seconds = stall.as_secs_f64() * cx.config.phi_suspect / PHI_OF_LONGEST_STALL;
    Duration::from_secs_f64(seconds.min(cx.allowance_max(stall).as_secs_f64()))
}
