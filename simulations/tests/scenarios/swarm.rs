//! Runs the swarm, and checks that it catches injected bugs.

use std::ops::ControlFlow;

use rumord_sim::engine::trace::Tracing;
use rumord_sim::engine::world::Tampering;
use rumord_sim::parallel::in_order;
use rumord_sim::swarm::{Failure, Manner, Plan, attempt, attempt_without_commands, shrink};

use crate::support::printed;

#[test]
fn a_swarm_passes_on_any_number_of_threads() {
    let two = printed(&["swarm", "--seeds", "1..60", "--threads", "2"]);
    assert_eq!(two.1, None, "{}", two.0);
    assert!(two.0.contains("60 runs, 0 failed"), "{}", two.0);
    let one = printed(&["swarm", "--seeds", "1..60", "--threads", "1"]);
    assert!(one == two, "the output depends on the number of threads");
}

/// Commands change the course of a run, so a regression schedule also runs without them.
fn assert_passes(plan: &Plan) {
    for run in [attempt_without_commands, attempt] {
        assert_eq!(run(plan, Manner::PLAIN).failure, None, "{plan}");
    }
}

#[test]
fn schedules_that_once_failed_pass() {
    let found: [(u64, &[usize]); 5] = [
        // A node missed its join response and lost its join addresses, so it never became ready.
        (81042, &[11, 15]),
        (81153, &[10, 11, 12]),
        // One of the last two had rejected all peers while its clock was behind. The other,
        // isolated, sent it only ping-reqs, which are ignored from unknown members.
        (21991, &[1, 4, 7, 9]),
        (31601, &[5, 8]),
        // The last two were isolated and shed every indirect probe, so they never met.
        (3_600_159, &[]),
    ];
    for (seed, faults) in found {
        let kept = faults.iter().copied().collect();
        for plan in [
            Plan::draw_base(seed).keeping(&kept),
            Plan::draw_without_turnover(seed),
        ] {
            assert_passes(&plan);
        }
    }
}

#[test]
fn a_silent_node_without_members_joins_through_a_joiner() {
    assert_passes(&Plan::draw(272_104_313).keeping(&[3, 7].into()));
}

#[test]
fn a_forced_verdict_and_a_gap_for_a_renumbered_event_are_no_faults() {
    assert_passes(&Plan::draw(272_104_965).keeping(&[11, 12].into()));
    assert_passes(&Plan::draw(272_108_417).keeping(&[2, 3, 6, 8, 9].into()));
}

/// The origin is down for 90 s, and the other members have lost their data directories.
#[test]
fn a_gap_covers_events_that_no_alive_member_has() {
    let plan = Plan::draw_without_turnover(700_955).keeping(&[0, 10, 14, 16, 17].into());
    assert_passes(&plan);
}

/// Peers refuse an evicted member's fetches for a minute. On its return, it must still search for
/// the few members that have the events.
#[test]
fn refused_fetches_do_not_shorten_the_search_for_an_event() {
    let plan = Plan::draw_without_turnover(810_199).keeping(&[5, 10, 15].into());
    assert_passes(&plan);
}

/// An origin's earlier generation is lost everywhere, and few members hold the next one.
#[test]
fn a_gap_does_not_shorten_the_search_for_the_next_generation() {
    assert_passes(&Plan::draw(271_605_384).keeping(&[9, 13, 21].into()));
}

/// A member is reverted at the age of 4 s, and gets the events from a peer that never met it.
#[test]
fn a_young_reverted_member_gets_the_events_of_a_restarted_origin() {
    assert_passes(&Plan::draw(271_600_905).keeping(&[0, 1, 3, 4, 5, 8, 9, 17].into()));
}

#[test]
fn renumbered_events_keep_their_ages() {
    assert_passes(&Plan::draw(271_800_390).keeping(&[0, 1].into()));
}

/// A member starts a sync with a peer whose only ack took 20 s, and which then stops.
#[test]
fn a_late_ack_does_not_suspend_anti_entropy() {
    assert_passes(&Plan::draw(271_803_095).keeping(&[4, 6, 7, 10, 13, 14, 15, 17].into()));
}

#[test]
fn a_reverted_member_is_not_charged_for_the_probes_of_its_discarded_run() {
    assert_passes(&Plan::draw(271_900_096).keeping(&[7, 10].into()));
}

#[test]
fn a_replay_is_deterministic() {
    let once = printed(&["replay", "--seed", "3"]);
    assert_eq!(once.1, None);
    assert!(once.0.lines().count() > 1000, "a trace");
    assert!(once == printed(&["replay", "--seed", "3"]));
}

/// The failures of the first `seeds` seeds with this injected bug.
fn failures(tampering: Tampering, seeds: u64) -> Vec<(u64, Failure)> {
    let manner = Manner {
        tracing: Tracing::Off,
        tampering,
    };
    let seeds: Vec<u64> = (1..=seeds).collect();
    let mut failures = Vec::new();
    let work = |&seed: &u64| attempt(&Plan::draw_base(seed), manner).failure;
    in_order(&seeds, 2, work, |&seed, failure| {
        failures.extend(failure.map(|failure| (seed, failure)));
        ControlFlow::Continue(())
    });
    failures
}

#[test]
fn injected_bugs_violate_the_expected_invariants() {
    let mistakes = [
        (Tampering::HeartbeatsReviveTheDead, "only-the-owner-refutes"),
        (Tampering::RefutationsRaiseNothing, "the-core-agrees"),
        (Tampering::SuspicionIsAVerdict, "nobody-alive-is-buried"),
    ];
    for (tampering, invariant) in mistakes {
        let failures = failures(tampering, 16);
        let caught = failures
            .iter()
            .filter(|(_, failure)| failure.invariant == invariant);
        assert!(caught.count() >= 3, "{tampering:?}: {failures:?}");
    }
}

#[test]
fn a_failing_schedule_is_shrunk() {
    let manner = Manner {
        tracing: Tracing::Off,
        tampering: Tampering::HeartbeatsReviveTheDead,
    };
    let mut sizes = Vec::new();
    for (seed, failure) in failures(manner.tampering, 6).iter().take(3) {
        let plan = Plan::draw_base(*seed);
        let enough = shrink(&plan, manner, &failure.invariant);
        assert!(enough.len() <= plan.faults.len().div_ceil(2), "{plan}");
        let again = attempt(&plan.keeping(&enough), manner).failure;
        assert_eq!(
            again.map(|again| again.invariant),
            Some(failure.invariant.clone())
        );
        sizes.push(enough.len());
    }
    assert!(sizes.iter().any(|&size| size <= 2), "{sizes:?}");
}

/// The file that a swarm writes for a failing seed reproduces the failure.
#[test]
fn a_failing_seed_leaves_a_file_that_fails_again() {
    let path = crate::support::directory("swarm");
    let out = path.to_str().unwrap().to_owned();
    let broken = "heartbeats-revive-the-dead";
    let arguments = [
        "swarm", "--seeds", "1..10", "--broken", broken, "--out", &out,
    ];
    let (told, trouble) = printed(&arguments);
    assert!(trouble.is_some_and(|trouble| trouble.contains("failed with the seeds")));
    assert!(told.contains("rumord-sim replay --seed"), "{told}");
    let files = std::fs::read_dir(&*path).unwrap();
    let mut files = files.map(|file| file.unwrap().path());
    let file = files
        .find(|file| {
            file.extension()
                .is_some_and(|extension| extension == "json")
        })
        .unwrap();
    let (trace, trouble) = printed(&["replay", file.to_str().unwrap()]);
    assert!(trouble.is_some_and(|trouble| trouble.contains("only-the-owner-refutes")));
    assert!(trace.contains(" violation only-the-owner-refutes"));
}

#[test]
fn a_renumbered_event_in_transit_is_not_handed_back_to_its_origin() {
    assert_passes(&Plan::draw(272_202_593).keeping(&[11].into()));
}

#[test]
fn a_member_that_fails_before_its_metadata_is_fetched_gets_a_verdict() {
    assert_passes(&Plan::draw(272_304_211).keeping(&[0, 6, 10, 11].into()));
}

#[test]
fn an_earlier_generation_learns_of_an_unlisted_tombstone() {
    assert_passes(&Plan::draw(272_404_578).keeping(&[3, 6, 8].into()));
}

#[test]
fn an_original_keeps_its_name_while_its_raises_back_off() {
    assert_passes(&Plan::draw(272_405_487).keeping(&[].into()));
}

#[test]
fn every_series_before_an_overtaken_one_gets_a_gap() {
    assert_passes(&Plan::draw(272_500_528).keeping(&[2, 6, 9, 12, 13, 14].into()));
}

#[test]
fn a_short_outage_during_a_loss_test_evicts_nobody() {
    assert_passes(&Plan::draw(272_600_301).keeping(&[0, 1, 2, 3, 4, 5].into()));
}

#[test]
fn a_lost_series_does_not_hold_up_one_that_peers_have() {
    assert_passes(&Plan::draw(272_707_569).keeping(&[4, 11].into()));
}

#[test]
fn a_stale_record_of_the_origin_does_not_hide_the_ages_of_fetched_events() {
    assert_passes(&Plan::draw(272_701_708).keeping(&(1..=8).collect()));
}

#[test]
fn members_that_were_all_reverted_admit_each_other() {
    assert_passes(&Plan::draw(272_906_009).keeping(&[1, 2].into()));
}

#[test]
fn a_node_that_leaves_before_meeting_anybody_owes_no_events() {
    assert_passes(&Plan::draw(272_905_969).keeping(&[18, 20, 21, 23, 24].into()));
}

#[test]
fn a_member_of_unknown_age_may_get_old_events_before_it_is_replaced() {
    assert_passes(&Plan::draw(273_006_215));
    assert_passes(&Plan::draw(273_007_496));
}

#[test]
fn a_reverted_member_rejoins_through_its_only_peer_which_has_moved() {
    let plan = Plan::draw(273_102_671);
    assert_passes(&plan.keeping(&[].into()));
    assert_passes(&plan);
}

#[test]
fn a_restarted_member_takes_the_events_of_a_reverted_origin() {
    assert_passes(&Plan::draw(273_301_721).keeping(&[4, 5, 7, 9].into()));
}

#[test]
fn evicted_survivors_return_despite_a_short_retention() {
    assert_passes(&Plan::draw(273_405_276).keeping(&[5, 6].into()));
}

#[test]
fn an_original_that_takes_a_new_generation_while_it_is_probed_keeps_its_name() {
    assert_passes(&Plan::draw(273_501_628));
}

#[test]
fn a_leaver_owes_nothing_to_a_clone_that_a_new_member_has_replaced() {
    assert_passes(&Plan::draw(273_600_339).keeping(&[0, 2, 3, 7].into()));
}

#[test]
fn metadata_that_died_with_its_owner_does_not_hide_the_previous_version() {
    let faults = (0..=21).filter(|&fault| fault != 9).collect();
    assert_passes(&Plan::draw(273_700_356).keeping(&faults));
}

#[test]
fn a_reverted_member_may_use_a_metadata_version_again() {
    assert_passes(&Plan::draw(273_702_363).keeping(&[2].into()));
}

#[test]
fn events_of_a_node_that_has_lost_its_name_become_a_gap() {
    assert_passes(&Plan::draw(273_704_512).keeping(&[8, 11, 12].into()));
}

#[test]
fn events_are_not_given_up_while_fetches_from_their_holders_time_out() {
    assert_passes(&Plan::draw(273_705_944).keeping(&[7, 12].into()));
}

#[test]
fn a_short_retention_forces_no_verdict_on_a_member_whose_heartbeats_arrive() {
    let faults = (0..=11).filter(|&fault| fault != 7).collect();
    assert_passes(&Plan::draw(273_707_774).keeping(&faults));
}

#[test]
fn a_slow_broadcast_may_reach_a_member_that_starts_meanwhile() {
    assert_passes(&Plan::draw(273_907_244).keeping(&[1, 2, 3, 4].into()));
}

#[test]
fn renumbered_events_that_have_left_the_cache_are_not_lost_silently() {
    assert_passes(&Plan::draw(273_908_105).keeping(&[4].into()));
}
