//! Probe timeouts.

use std::time::Duration;

use super::Prober;
use super::indirect::send_nack;
use super::pending::{Probe, Purpose};
use crate::member::NameHash;
use crate::protocol::config::Schedule;
use crate::protocol::context::{Contact, Context, Punctuality, Timer};
use crate::protocol::gossip::Piggyback;
use crate::protocol::stats::ProbeOutcome;
use crate::wire::ProbeSeq;

/// The lifetime of a round-trip estimate in periods. Observers refresh it every eight; others may
/// have only one sample from a cold start.
const MEASURED_PERIODS: u32 = 32;
/// The longest wait for a distant member's ack, and the wait for a relay, in path delays.
pub(super) const ACK_DELAYS: u32 = 3;
const RELAY_DELAYS: u32 = 4;
/// The longest wait that a path can justify, in configured ack timeouts. On a LAN, a member that
/// answers more slowly is faulty rather than distant.
const DISTANT_TIMEOUTS: u32 = 25;
/// The wait for a random ping on an unmeasured path, in configured ack timeouts.
const UNMEASURED_TIMEOUTS: u32 = 10;

impl Prober {
    /// Handles a probe's timer. Returns the probe if it has just become missed or void.
    #[must_use]
    pub fn on_timeout(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        seq: ProbeSeq,
        punctuality: Punctuality,
    ) -> Option<(Probe, ProbeOutcome)> {
        let probe = *self.pending.get(seq)?;
        if let Purpose::TcpRelay { .. } = probe.purpose {
            // The stream takes only one reply, so a late ack is of no use.
            self.close_probe(cx, seq);
            self.answer_tcp_ping_req(cx, &probe, punctuality);
            return None;
        }

        match punctuality {
            Punctuality::Late => self
                .void_probe(cx, seq, &probe)
                .then_some((probe, ProbeOutcome::Void)),
            Punctuality::OnTime if probe.excused => {
                self.repeat_probe(cx, piggyback, seq, &probe);
                None
            }
            Punctuality::OnTime => {
                self.fail_probe(cx, piggyback, seq, &probe);
                Some((probe, ProbeOutcome::Missed))
            }
        }
    }

    /// Handles a timeout that fired while this node was late. The probe stays pending, because on
    /// slow hosts every ack is late and an immediate retry adds load. Returns whether the probe has
    /// just become void.
    fn void_probe(&mut self, cx: &mut Context, seq: ProbeSeq, probe: &Probe) -> bool {
        let timeout = ack_timeout(cx, probe.target.member);
        let Some(kept) = self.pending.get_mut(seq) else {
            return false;
        };

        match &mut kept.purpose {
            Purpose::Relay { prolonged, .. } if !*prolonged => {
                *prolonged = true;
                cx.timers.set(Timer::Probe(seq), cx.now, timeout);
                return false;
            }
            Purpose::Scheduled | Purpose::Suspicion => {
                cx.timers.set(Timer::Probe(seq), cx.now, timeout);
            }
            _ => kept.timed_out = true,
        }
        !std::mem::replace(&mut kept.excused, true)
    }

    /// Repeats a void probe, unless the member has answered since.
    fn repeat_probe(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        seq: ProbeSeq,
        probe: &Probe,
    ) {
        if let Some(kept) = self.pending.get_mut(seq) {
            kept.timed_out = true;
        }

        let member = probe.target.member;
        let answered = cx.answered_at(member) >= Some(probe.sent_at);
        if !answered && cx.target(member) == Some(probe.target) {
            self.ping(cx, piggyback, member, probe.purpose);
        }
    }

    fn fail_probe(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        seq: ProbeSeq,
        probe: &Probe,
    ) {
        if let Some(kept) = self.pending.get_mut(seq) {
            kept.timed_out = true;
        }
        self.record_path_miss(cx, piggyback, probe);

        // A relay that was itself late sends no nack.
        if let Purpose::Relay {
            requester,
            asker,
            seq: requested,
            prolonged: false,
        } = probe.purpose
        {
            send_nack(cx, requester, requested, probe.target.member);
            self.redirect_late_ack(cx, seq, asker);
        }
    }

    /// Redirects a late ack to the requester's advertised address. Nack and ack together are larger
    /// than the request, whose source may be forged.
    fn redirect_late_ack(&mut self, cx: &Context, seq: ProbeSeq, asker: NameHash) {
        let advertised = cx.address_of(asker);
        let kept = self.pending.get_mut(seq).map(|kept| &mut kept.purpose);
        if let (Some(advertised), Some(Purpose::Relay { requester, .. })) = (advertised, kept) {
            *requester = advertised;
        }
    }
}

/// The time to wait for an ack from `member`. It exceeds half a period only if the member is
/// always slow, so that one stall does not delay the detection of a later failure.
pub fn ack_timeout(cx: &Context, member: NameHash) -> Duration {
    let floor = scale(cx, cx.config.ack_timeout);
    let ceiling = path_delays(cx, member, ACK_DELAYS).max(cx.config.probe_period / 2);
    measured(cx, member).map_or(floor, |contact| contact.round_trip.timeout(floor, ceiling))
}

/// The timeout of the ping that starts a period. In the slotted schedule that only backs up the
/// member's observers, so it can allow for a long path that this node has not measured.
pub(super) fn period_ping_timeout(cx: &Context, member: NameHash) -> Duration {
    let timeout = ack_timeout(cx, member);
    let is_measured =
        measured(cx, member).is_some_and(|contact| !contact.path_delay.get().is_zero());
    if is_measured || cx.config.schedule != Schedule::Slots {
        return timeout;
    }

    let patient = UNMEASURED_TIMEOUTS * cx.config.ack_timeout;
    timeout.max(patient.min(cx.config.pause_tolerance / 2))
}

/// The time to wait for a relay's report on `member` before asking more relays.
pub fn relay_timeout(cx: &Context, member: NameHash) -> Duration {
    scale(cx, cx.config.relay_timeout).max(path_delays(cx, member, RELAY_DELAYS))
}

/// A multiple of the path delay to `member`, limited so that the pause tolerance spans several
/// probes.
fn path_delays(cx: &Context, member: NameHash, count: u32) -> Duration {
    let delay = measured(cx, member).map_or(Duration::ZERO, |contact| contact.path_delay.get());
    let longest = DISTANT_TIMEOUTS * cx.config.ack_timeout;
    (delay * count).min(longest.min(cx.config.pause_tolerance / 2))
}

/// The contact state of `member`, unless its measurements are outdated.
fn measured(cx: &Context, member: NameHash) -> Option<&Contact> {
    let lifetime = MEASURED_PERIODS * cx.config.probe_period;
    cx.contact(member)
        .filter(|contact| contact.answered_at.map(|at| cx.now.since(at)) <= Some(lifetime))
}

/// Extends a timeout by the local health score (Dadgar, Phillips and Currey, "Lifeguard", DSN
/// 2018, section IV-A) or the back-off factor. Otherwise retries would sustain an overload.
fn scale(cx: &Context, timeout: Duration) -> Duration {
    let slowed = timeout * (1 + cx.health.score());
    slowed
        .min(cx.config.probe_period / 2)
        .max(timeout * cx.backoff.factor())
}
