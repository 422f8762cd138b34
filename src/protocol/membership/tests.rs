//! Suspicions, refutation and the reset.

use std::time::Duration;

use super::*;
use crate::member::Status;
use crate::protocol::context::testing::{context, identity, member};
use crate::protocol::context::{Punctuality, Timer};
use crate::protocol::gossip::Piggyback;
use crate::protocol::probe::{Probe, Prober, Purpose};
use crate::wire::{Centiseconds, List, MissRate, Nack, ProbeSeq};

/// Probes member 1, and runs the timers without any reply until `done`.
fn probe_until(
    cx: &mut Context,
    done: impl Fn(&Context, &Membership) -> bool,
) -> (Membership, Prober) {
    let (mut membership, mut prober) = (Membership::new(cx), Prober::new(cx));
    let (piggyback, on_time) = (&mut Piggyback::new(cx), Punctuality::OnTime);
    prober.ping(cx, piggyback, member(1), Purpose::Scheduled);
    while !done(cx, &membership) {
        assert!(cx.now.since(Instant::ORIGIN).as_secs() < 60, "timed out");
        match cx.next_timer().unwrap() {
            Timer::Probe(seq) => {
                if let Some((probe, outcome)) = prober.on_timeout(cx, piggyback, seq, on_time) {
                    membership.on_probe_timeout(cx, piggyback, &mut prober, &probe, outcome);
                }
            }
            Timer::Suspicion(member) => {
                membership.on_suspicion_timer(cx, piggyback, &mut prober, member, on_time)
            }
            Timer::Allowance(member) => {
                membership.on_allowance_timer(cx, piggyback, &mut prober, member)
            }
            _ => {}
        }
    }
    (membership, prober)
}

#[test]
fn a_silent_member_is_declared_dead_only_after_the_pause_tolerance() {
    let cx = &mut context(0, 2);
    probe_until(cx, |cx, _| !cx.table.is_active(member(1)));
    assert!(cx.now > Instant::ORIGIN + cx.config.pause_tolerance);
}

#[test]
fn an_ack_closes_the_suspicion_but_leaves_the_status_to_the_member() {
    let cx = &mut context(0, 2);
    let (mut membership, prober) = probe_until(cx, |cx, _| cx.is_suspect(member(1)));
    assert!(membership.case_phi(&identity(1).name) >= Some(cx.config.phi_suspect));
    membership.on_alive(cx, &prober, member(1), cx.now);
    assert_eq!(membership.case_phi(&identity(1).name), None);
    assert!(cx.is_suspect(member(1)));
}

#[test]
fn isolated_verdicts_stay_local_and_a_reset_lifts_them() {
    let cx = &mut context(0, 10);
    let (mut membership, prober) = probe_until(cx, |_, membership| membership.is_isolated());
    let shown = |cx: &Context| cx.table.get(member(1)).unwrap().shown_status();
    assert_eq!(shown(cx), Status::Dead);
    assert!(cx.table.is_active(member(1)));
    membership.start_loss_test(cx, &prober, member(2));
    assert!(!membership.loss_tests.is_empty());
    membership.reset(cx);
    assert_eq!(shown(cx), Status::Alive);
    assert!(membership.loss_tests.is_empty() && membership.suspicions.is_empty());
}

#[test]
fn a_probe_that_outlasts_a_forgotten_member_leaves_no_evidence() {
    let cx = &mut context(0, 2);
    let (mut membership, mut prober) = probe_until(cx, |cx, _| cx.is_suspect(member(1)));
    let (piggyback, on_time) = (&mut Piggyback::new(cx), Punctuality::OnTime);
    assert!(!membership.ledgers.probes(member(1)).is_empty());
    prober.ping(cx, piggyback, member(1), Purpose::Scheduled);
    membership.declare_forgotten(cx, &mut piggyback.gossip, &mut prober, member(1), None);
    while let Some(timer) = cx.next_timer() {
        if let Timer::Probe(seq) = timer
            && let Some((probe, outcome)) = prober.on_timeout(cx, piggyback, seq, on_time)
        {
            membership.on_probe_timeout(cx, piggyback, &mut prober, &probe, outcome);
        }
    }
    assert!(membership.ledgers.probes(member(1)).is_empty());
}

#[test]
fn a_nack_closes_the_suspicion_if_the_member_has_answered_the_relay_since() {
    for (seconds_ago, stays_open) in [(1, false), (3, true)] {
        let cx = &mut context(0, 3);
        let (mut membership, mut prober) = (Membership::new(cx), Prober::new(cx));
        let piggyback = &mut Piggyback::new(cx);
        cx.now = cx.now + Duration::from_secs(10);
        membership.open_suspicion(cx, member(1), cx.now.before(Duration::from_secs(2)));
        let probe = Probe {
            target: cx.target(member(1)).unwrap(),
            sent_at: cx.now,
            purpose: Purpose::Suspicion,
            timed_out: false,
            excused: false,
            is_lost: false,
        };
        let nack = Nack {
            sender: context(2, 3).sender(),
            seq: ProbeSeq(1),
            miss_rate: MissRate::from_share(0.1),
            answered: Centiseconds::from_duration(Duration::from_secs(seconds_ago)),
            extensions: List::default(),
        };
        membership.on_nack(cx, piggyback, &mut prober, &probe, &nack);
        assert_eq!(membership.suspicions.contains_key(&member(1)), stays_open);
    }
}

#[test]
fn a_closed_watch_is_an_exit_only_with_a_refused_connection() {
    let cx = &mut context(0, 2);
    let (mut membership, mut prober) = probe_until(cx, |cx, _| cx.is_suspect(member(1)));
    let piggyback = &mut Piggyback::new(cx);
    membership.verify_exit(cx, piggyback, &mut prober, member(1));
    assert!(!membership.is_exit_verified(cx, member(1)));
    membership.on_connection_refused(cx, piggyback, &mut prober, member(1));
    assert!(membership.is_exit_verified(cx, member(1)));
}

#[test]
fn a_restarting_member_is_suspected_only_after_its_grace_period() {
    let cx = &mut context(0, 2);
    let mut membership = Membership::new(cx);
    cx.begin_restart_grace(member(1));
    assert!(!membership.open_suspicion(cx, member(1), cx.now));
    cx.now = cx.now + cx.restart_grace();
    assert!(membership.open_suspicion(cx, member(1), cx.now));
}
