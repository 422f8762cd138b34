//! Handles a probe whose timeout has fired.
//!
//! The probe is *missed* if the timer fired on time. If this node was late itself, the ack may be waiting in its
//! socket, so the probe is *void*: it proves nothing, and is marked as `excused`. A *relay* probes a member for another
//! node, the requester, and sends it a *nack* if the member stays silent. [`deadlines`](super::deadlines) computes the
//! timeouts.

use super::Prober;
use super::deadlines::ack_timeout;
use super::indirect::send_nack;
use super::pending::{Probe, Purpose};
use crate::member::NameHash;
use crate::protocol::context::{Context, Punctuality, Timer};
use crate::protocol::gossip::Piggyback;
use crate::protocol::stats::ProbeOutcome;
use crate::wire::ProbeSeq;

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
            // The requester's TCP stream takes only one reply, so the probe need not be kept for a late ack.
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
        let Some(pending) = self.pending.get_mut(seq) else {
            return false;
        };

        match &mut pending.purpose {
            // A relay waits once more, so that it can still forward the ack.
            Purpose::Relay { prolonged, .. } if !*prolonged => {
                *prolonged = true;
                cx.timers.set(Timer::Probe(seq), cx.now, timeout);
                return false;
            }
            // Failure detection depends on these probes. Their timer starts again, and `repeat_probe` sends a new ping
            // once it fires on time.
            Purpose::Scheduled | Purpose::Suspicion => {
                cx.timers.set(Timer::Probe(seq), cx.now, timeout);
            }
            _ => pending.timed_out = true,
        }
        !std::mem::replace(&mut pending.excused, true)
    }

    /// Repeats a void probe, unless the member has answered or restarted since.
    fn repeat_probe(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        seq: ProbeSeq,
        probe: &Probe,
    ) {
        if let Some(pending) = self.pending.get_mut(seq) {
            pending.timed_out = true;
        }

        let member = probe.target.member;
        let answered = cx.answered_at(member) >= Some(probe.sent_at);
        if !answered && cx.target(member) == Some(probe.target) {
            self.ping(cx, piggyback, member, probe.purpose);
        }
    }

    /// Records a miss. The probe stays pending, so that a late ack still counts.
    fn fail_probe(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        seq: ProbeSeq,
        probe: &Probe,
    ) {
        if let Some(pending) = self.pending.get_mut(seq) {
            pending.timed_out = true;
        }
        self.record_path_miss(cx, piggyback, probe);

        // A nack is evidence against the member, so a relay that was itself late sends none.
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

    /// Makes a late ack go to the advertised address of `asker`, the requesting member, instead of the source of its
    /// request. That source may be forged, and must not get both replies, which together exceed the request.
    fn redirect_late_ack(&mut self, cx: &Context, seq: ProbeSeq, asker: NameHash) {
        let advertised = cx.address_of(asker);
        let pending = self
            .pending
            .get_mut(seq)
            .map(|pending| &mut pending.purpose);
        if let (Some(advertised), Some(Purpose::Relay { requester, .. })) = (advertised, pending) {
            *requester = advertised;
        }
    }
}
