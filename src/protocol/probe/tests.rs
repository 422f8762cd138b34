//! Probe timeouts and the reset.

use super::*;
use crate::protocol::ProbeOutcome;
use crate::protocol::context::Punctuality;
use crate::protocol::context::testing::{context, member};
use crate::protocol::gossip::Piggyback;
use crate::protocol::stats::Transport;
use crate::wire::Message;

/// Sends a ping and advances the time to its timeout.
fn unanswered_ping(cx: &mut Context) -> (Prober, Piggyback, ProbeSeq) {
    let (mut prober, mut piggyback) = (Prober::new(cx), Piggyback::new(cx));
    prober.ping(cx, &mut piggyback, member(1), Purpose::Scheduled);
    let [Message::Ping(ping)] = &cx.take_messages()[..] else {
        panic!("expected one ping")
    };
    assert_eq!(cx.next_timer(), Some(Timer::Probe(ping.seq)));
    (prober, piggyback, ping.seq)
}

#[test]
fn a_late_ack_counts_and_is_not_packet_loss() {
    let cx = &mut context(0, 3);
    let (mut prober, mut piggyback, seq) = unanswered_ping(cx);
    let loss = cx.loss.share();
    let result = prober.on_timeout(cx, &mut piggyback, seq, Punctuality::OnTime);
    std::assert_matches!(result, Some((_, ProbeOutcome::Missed)));
    let probe = prober.pending_probe(seq).unwrap();
    assert_eq!(
        prober.record_ack(cx, seq, &probe, Transport::Datagram),
        ProbeOutcome::Late
    );
    prober.count_losses(cx, member(1), cx.now);
    assert_eq!((cx.loss.share(), prober.pending_count()), (loss, 0));
}

#[test]
fn a_timeout_on_a_stalled_node_is_void_and_the_probe_is_repeated() {
    let cx = &mut context(0, 3);
    let (mut prober, mut piggyback, seq) = unanswered_ping(cx);
    let result = prober.on_timeout(cx, &mut piggyback, seq, Punctuality::Late);
    std::assert_matches!(result, Some((_, ProbeOutcome::Void)));
    assert_eq!(cx.next_timer(), Some(Timer::Probe(seq)));
    let result = prober.on_timeout(cx, &mut piggyback, seq, Punctuality::OnTime);
    assert!(result.is_none());
    std::assert_matches!(cx.take_messages()[..], [Message::Ping(_)]);
}

#[test]
fn a_reset_drops_probes_and_answers_the_diagnosis() {
    let cx = &mut context(0, 3);
    let (mut prober, _, seq) = unanswered_ping(cx);
    prober.start_diagnosis(cx);
    prober.reset(cx);
    assert!(prober.pending_probe(seq).is_none());
    std::assert_matches!(cx.take_events()[..], [Event::Examined(_)]);
}
