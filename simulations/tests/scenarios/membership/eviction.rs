//! Eviction and recovery of members that lose too many packets or pause too long.

use std::time::Duration;

use rumord::member::Status;
use rumord::protocol::{Config, EventKind, MetadataChange};
use rumord_sim::engine::world::{ObservedEvent, Restart};
use rumord_sim::net::rules::{Effect, Hosts, Rule, TransportFilter};
use rumord_sim::report::fit::Sample;
use rumord_sim::{Options, ProcessId, World};

use crate::support::{deaths, evict, other_deaths, quiet_cluster, seconds, settled};

/// The rules by which any member declared `subject` dead.
fn rules(world: &World, subject: ProcessId) -> Vec<String> {
    let news = world.member_events_of(
        subject,
        EventKind::MemberDead,
        rumord::time::Instant::ORIGIN,
    );
    let rule = |news: ObservedEvent<'_>| {
        let evidence = news.event.evidence.as_ref().expect("a verdict");
        (evidence.rule != "told").then(|| evidence.rule.to_string())
    };
    news.filter_map(rule).collect()
}

/// hashicorp/consul#1212: a lossy node flapped and made others flap. Here it is evicted once,
/// accepts that, and returns only after the loss ends.
#[test]
fn a_lossy_member_is_evicted_once_and_returns_after_recovery() {
    for seed in 1..=3 {
        let (mut world, nodes) = settled(seed, 40);
        let (victim, since) = (nodes[7], world.now());
        let rules_laid = world.lose(victim, 0.8);
        let evicted = world.run_until(seconds(20.0), |world| world.everyone_marks_dead(victim));
        assert!(
            evicted.is_some(),
            "seed {seed}: {:?}",
            rules(&world, victim)
        );
        world.run_for(seconds(200.0));
        assert!(world.everyone_marks_dead(victim), "seed {seed}");
        let ups = world
            .member_events_of(victim, EventKind::MemberUp, since)
            .count();
        let back = world.process(victim).node.state().quarantine_ends;
        if rules(&world, victim).contains(&"degraded".to_owned()) {
            assert_eq!(
                ups, 0,
                "seed {seed}: the member returned while it was lossy"
            );
            assert!(
                back.is_some(),
                "seed {seed}: the member is unaware of its eviction"
            );
            assert_eq!(world.status(victim, victim), Some(Status::Dead));
        }
        for rule in rules_laid {
            world.remove_rule(rule);
        }
        let well = world.run_until(seconds(90.0), World::all_alive);
        assert!(well.is_some(), "seed {seed}: the member did not return");
        assert_eq!(world.process(victim).node.state().quarantine_ends, None);
        assert_eq!(other_deaths(&world, since, &[victim]), Vec::<String>::new());
    }
}

/// It answers one probe in five, which clears the suspicion. Nacks that arrive afterwards must
/// still count.
#[test]
fn heavy_outgoing_loss_is_detected_quickly() {
    let evicted_after = |seed| {
        let (mut world, nodes) = quiet_cluster(seed, 40);
        let victim = nodes[7];
        world.add_rule(Rule {
            from: Hosts::one(world.address(victim)),
            to: Hosts::All,
            carried: TransportFilter::Everything,
            effect: Effect::Lose(0.8),
        });
        let evicted = world.run_until(seconds(60.0), |world| world.everyone_marks_dead(victim));
        evicted.expect("the member is evicted").as_secs_f64()
    };
    let times = Sample::new((1..=200).map(evicted_after).collect());
    let (mean, longest) = (times.mean(), times.quantile(1.0));
    assert!(
        mean < 4.7 && longest < 12.0,
        "{mean:.1} s, {longest:.1} s at most"
    );
}

/// What competes with the agents for CPU time.
#[derive(Clone, Copy, Debug)]
enum Load {
    None,
    /// The lossy host runs for only a ninth of the time.
    StarvedVictim,
    /// Every host stalls for 10 to 50 ms once a second.
    BusyHosts,
}

/// The seconds, rounded up to a half, until a member that loses 80 % of its packets is evicted.
fn eviction_time(seed: u64, count: usize, load: Load) -> f64 {
    const STEP: f64 = 0.5;
    let (mut world, nodes) = settled(seed, count);
    let victim = nodes[2];
    if let Load::StarvedVictim = load {
        world.starve(victim, seconds(400.0));
    }

    let mut steps = 0;
    let mut run_step = |world: &mut World| {
        for (turn, &id) in (steps..).zip(&nodes) {
            if matches!(load, Load::BusyHosts) && turn % 2 == 0 {
                world.pause(id, Duration::from_millis(10 + 10 * (turn % 5)));
            }
        }
        steps += 1;
        world.run_for(seconds(STEP));
    };
    for _ in 0..40 {
        run_step(&mut world);
    }

    world.lose(victim, 0.8);
    let mut elapsed = 0.0;
    while elapsed < 60.0 && !world.everyone_marks_dead(victim) {
        run_step(&mut world);
        elapsed += STEP;
    }
    elapsed
}

/// The lossy member tests its own link meanwhile. The limits are the medians without such a test, plus a second.
#[test]
fn link_tests_do_not_delay_an_eviction_on_idle_or_busy_hosts() {
    for (count, load, median_max) in [
        (8, Load::None, 8.5),
        (8, Load::StarvedVictim, 12.5),
        (8, Load::BusyHosts, 9.5),
        (20, Load::None, 6.0),
        (20, Load::StarvedVictim, 7.0),
        (20, Load::BusyHosts, 6.5),
    ] {
        let times = (1..=30).map(|seed| eviction_time(seed, count, load));
        let median = Sample::new(times.collect()).quantile(0.5);
        assert!(median <= median_max, "{count}, {load:?}: {median} s");
    }
}

/// Only one healthy and one evicted member survive. The healthy one is not isolated, since it hears
/// the other, so its verdicts are final and the evicted member returns.
#[test]
fn a_survivor_beside_an_evicted_member_reaches_final_verdicts() {
    for seed in 1..=12 {
        let (mut world, nodes) = settled(seed, 18);
        let (victim, survivor, since) = (nodes[7], nodes[3], world.now());
        let rules_laid = world.lose(victim, 0.8);
        let evicted = |world: &World| world.process(victim).node.state().quarantine_ends.is_some();
        assert!(world.run_until(seconds(20.0), evicted).is_some());
        rules_laid
            .into_iter()
            .for_each(|rule| world.remove_rule(rule));
        let (mut gone, left) = (nodes.clone(), [victim, survivor]);
        gone.retain(|id| !left.contains(id));
        gone.iter().for_each(|&id| world.crash(id));
        // The evicted member learns this when the survivor's random probes of dead members reach
        // it.
        let found = world.run_until(seconds(180.0), |world| {
            gone.iter().all(|&id| world.everyone_marks_dead(id))
        });
        assert!(found.is_some(), "seed {seed}");
        assert!(world.run_until(seconds(150.0), World::all_alive).is_some());
        let flaps = world
            .member_events_of(survivor, EventKind::Isolated, since)
            .count();
        // Contact is lost and regained before the other crashes are detected, and again before the
        // last is.
        assert!(flaps <= 4, "seed {seed}: {flaps}");
    }
}

#[test]
fn evicted_members_return_if_they_are_the_only_survivors() {
    for seed in 1..=8 {
        let (mut world, nodes) = settled(seed, 18);
        let (survivors, gone) = nodes.split_at(2 + seed as usize % 2);
        evict(&mut world, survivors);
        gone.iter().for_each(|&id| world.crash(id));
        let agreed = world.run_until(seconds(180.0), |world| {
            world.all_alive() && gone.iter().all(|&id| world.everyone_marks_dead(id))
        });
        assert!(agreed.is_some(), "seed {seed}");
    }
}

/// A new generation has no evictions, so a repaired machine is not kept out.
#[test]
fn a_restart_ends_the_quarantine() {
    let (mut world, nodes) = settled(4, 30);
    let victim = nodes[3];
    let rules_laid = world.lose(victim, 0.8);
    let evicted = |world: &World| {
        let state = world.process(victim).node.state();
        state.quarantine_ends.is_some() && world.everyone_marks_dead(victim)
    };
    assert!(world.run_until(seconds(60.0), evicted).is_some());
    for rule in rules_laid {
        world.remove_rule(rule);
    }
    world.crash(victim);
    world.restart(victim, Restart::default());
    let back = world.run_until(seconds(10.0), World::all_alive);
    assert!(back.is_some());
}

/// Neither cluster-wide loss nor 50 % loss at one member causes an eviction.
#[test]
fn uniform_or_moderate_loss_evicts_no_member() {
    let (mut world, nodes) = settled(5, 40);
    let since = world.now();
    let rules_laid = world.lose(nodes[9], 0.25);
    world.run_for(seconds(300.0));
    assert_eq!(deaths(&world, since), Vec::<String>::new());
    for rule in rules_laid {
        world.remove_rule(rule);
    }
    for &node in &nodes {
        world.lose(node, 0.1);
    }
    world.run_for(seconds(200.0));
    assert_eq!(deaths(&world, since), Vec::<String>::new());
    assert_eq!(world.total(|stats| stats.evictions), 0);
}

/// The time from the start of a pause of `length` until `member` is first declared dead, if it is.
fn pause(world: &mut World, member: ProcessId, length: Duration) -> Option<Duration> {
    let since = world.now();
    world.pause(member, length);
    world.run_for(length + seconds(5.0));
    let first = world
        .member_events_of(member, EventKind::MemberDead, since)
        .map(|news| news.at)
        .min();
    first.map(|at| at.since(since))
}

/// A false death doubles the tolerance for that member and generation only.
#[test]
fn a_survived_death_lengthens_the_tolerance_of_that_member_alone() {
    let (mut world, nodes) = settled(6, 20);
    let (sleeper, other) = (nodes[2], nodes[11]);
    assert!(pause(&mut world, sleeper, seconds(7.0)).is_some());
    assert_eq!(pause(&mut world, sleeper, seconds(9.0)), None);
    let second = pause(&mut world, sleeper, seconds(12.5))
        .expect("the pause exceeds even the extended tolerance");
    assert!(second > seconds(10.0), "{second:?}");
    let crashed = world.now();
    world.crash(other);
    world.run_for(seconds(6.3));
    assert!(world.everyone_marks_dead(other));
    assert!(
        world
            .member_events_of(other, EventKind::MemberDead, crashed)
            .count()
            > 0
    );
    world.crash(sleeper);
    let sleeper = world.restart(sleeper, Restart::default());
    world.run_for(seconds(20.0));
    let died = pause(&mut world, sleeper, seconds(7.0)).unwrap();
    assert!(died < seconds(6.5), "{died:?}");
}

/// The late acks that end a pause must neither inflate the ack timeouts nor shift the probe slots.
#[test]
fn earlier_pauses_do_not_delay_the_suspicion_of_a_crash() {
    let mean = |pauses: &[f64]| {
        let times = (1..=20).map(|seed| {
            let (mut world, nodes) = settled(seed, 20);
            for &length in pauses {
                world.pause(nodes[2], seconds(length));
                world.run_for(seconds(length + 5.0));
            }
            world.crash(nodes[2]);
            let time = world.run_until(seconds(5.0), |it| {
                it.everyone_sees(nodes[2], Status::Suspect)
            });
            time.unwrap().as_secs_f64()
        });
        times.sum::<f64>() / 20.0
    };
    let (usual, after_pauses) = (mean(&[]), mean(&[7.0, 9.0]));
    assert!(
        after_pauses < usual + 0.25,
        "{after_pauses} s, usually {usual} s"
    );
}

/// A healed partition is not evidence of long pauses.
#[test]
fn a_healed_partition_lengthens_no_tolerance() {
    let (mut world, nodes) = settled(7, 20);
    let rules_laid = world.partition(&nodes[..10]);
    world.run_for(seconds(20.0));
    for rule in rules_laid {
        world.remove_rule(rule);
    }
    assert!(world.run_until(seconds(30.0), World::all_alive).is_some());
    world.run_for(seconds(20.0));
    world.crash(nodes[3]);
    world.run_for(seconds(6.4));
    assert!(world.everyone_marks_dead(nodes[3]));
}

/// A member that receives a suspicion measures silence from its own first missed probe.
#[test]
fn each_observer_measures_silence_itself() {
    for seed in 1..=10 {
        let (mut world, nodes) = settled(seed, 20);
        let since = world.now();
        let (accuser, accused) = (nodes[0], nodes[1]);
        for round in 0..5 {
            let rule = world.block_inbound(accused, TransportFilter::Everything);
            for &listener in &nodes[2..] {
                world.tell_suspicion(accuser, listener, accused);
            }
            world.run_for(seconds(0.05));
            world.remove_rule(rule);
            world.run_for(seconds(3.5));
            world.pause(accused, seconds(2.0 + 0.5 * f64::from(round)));
            world.run_for(seconds(10.0));
        }
        assert_eq!(deaths(&world, since), Vec::<String>::new(), "seed {seed}");
    }
}

/// The suspecting member crashes before the suspect is notified. The one member that received the
/// suspicion must probe by itself, or it would keep it for minutes.
#[test]
fn a_suspicion_ends_after_its_origin_crashes() {
    let (mut world, nodes) = settled(7, 100);
    let config = Config::lan();
    let patience = config.pause_tolerance + 2 * config.probe_period;
    for listener in 20..30 {
        let (suspect, listener) = (nodes[listener + 30], nodes[listener]);
        let rule = world.block_outbound(listener, TransportFilter::Everything);
        world.tell_suspicion(nodes[0], listener, suspect);
        world.run_for(seconds(0.5));
        world.remove_rule(rule);
        assert_eq!(world.status(listener, suspect), Some(Status::Suspect));
        world.run_for(patience);
        assert_eq!(world.status(listener, suspect), Some(Status::Alive));
    }
}

/// Outages of 4.9 s repeat with gaps of two seconds, so none exceeds the tolerance. With shorter
/// gaps they would count as one.
#[test]
fn separate_outages_do_not_accumulate() {
    let (mut world, nodes) = settled(8, 30);
    let since = world.now();
    for _ in 0..40 {
        world.outage(nodes[4], seconds(4.9));
        world.run_for(seconds(7.0));
    }
    assert_eq!(deaths(&world, since), Vec::<String>::new());
}

/// Only the link between two zones is lossy. Witnesses come from both zones.
#[test]
fn a_lossy_link_between_two_zones_causes_no_deaths() {
    let options = Options::seeded(9);
    let mut world = World::new(options);
    let nodes = world.start_cluster(30);
    for (place, &node) in nodes.iter().enumerate() {
        let zone = if place < 20 { "east" } else { "west" };
        let tags = [("zone".to_owned(), zone.to_owned())].into();
        world.describe(node, &MetadataChange::Tags(tags));
    }
    world.run_for(seconds(30.0));
    let since = world.now();
    let sites = |range: &[ProcessId], world: &World| {
        Hosts::Only(range.iter().map(|&id| world.address(id)).collect())
    };
    let (east, west) = (sites(&nodes[..20], &world), sites(&nodes[20..], &world));
    for (from, to) in [(east.clone(), west.clone()), (west, east)] {
        world.add_rule(Rule {
            from,
            to,
            carried: TransportFilter::Everything,
            effect: Effect::Lose(0.7),
        });
    }
    world.run_for(seconds(300.0));
    assert_eq!(deaths(&world, since), Vec::<String>::new());
}
