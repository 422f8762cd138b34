//! Process exits are known at once, and forged signs of one never cause a death.

use std::time::Duration;

use rumord::internals::protocol::{Config, Direction, EventKind, MetadataChange, Transport};
use rumord::internals::wire::SealingMode;
use rumord::member::{MaintenanceWindow, Status};
use rumord::time::Instant;
use rumord_sim::engine::world::AddressChoice;
use rumord_sim::scenarios::{SCENARIOS, Stage};
use rumord_sim::{Link, Options, ProcessId, Restart, TransportFilter, World};

use crate::support::{
    assert_each_said, checking, datagrams_per_second, deaths, other_deaths, seconds,
};

fn watched(seed: u64, count: usize) -> (World, Vec<ProcessId>) {
    let sealing = [SealingMode::Accept, SealingMode::Require][seed as usize % 2];
    let mut world = World::new(Options {
        checking: checking(count),
        sealing,
        ..Options::seeded(seed)
    });
    world.enable_watches();
    let nodes = world.start_full(count);
    world.run_for(seconds(5.0));
    assert_eq!(world.watch_connections(), count * (count - 1).min(2));
    (world, nodes)
}

fn watchers(world: &World, subject: ProcessId) -> Vec<ProcessId> {
    let name = &world.process(subject).name;
    let watching = world
        .up()
        .filter(|it| it.node.watched().any(|it| it == *name));
    watching.map(|process| process.id).collect()
}

/// The number of running nodes that know `subject` to have exited.
fn informed(world: &World, subject: ProcessId) -> usize {
    let name = &world.process(subject).name;
    let decisions = world.up().filter_map(|it| it.node.decision(name));
    decisions.filter(|decision| decision.exited).count()
}

#[track_caller]
fn until_dead(world: &mut World, subject: ProcessId) -> Duration {
    let dead = world.run_until(seconds(20.0), |world| world.everyone_marks_dead(subject));
    dead.expect("dead everywhere")
}

#[track_caller]
fn assert_no_deaths(world: &World) {
    assert_eq!(deaths(world, Instant::ORIGIN), [""; 0]);
}

fn tcp_bytes(world: &mut World, length: Duration) -> u64 {
    let sent = |world: &World| world.total(|it| it.bytes.get((Direction::Sent, Transport::Stream)));
    let before = sent(world);
    world.run_for(length);
    sent(world) - before
}

#[test]
fn an_exit_is_known_at_once_and_the_death_still_waits() {
    for (count, bound) in [(2, 0.3), (3, 0.3), (5, 0.1), (20, 0.1), (200, 0.1)] {
        for seed in 1..=6 {
            let (mut world, nodes) = watched(seed, count);
            let (victim, since) = (nodes[seed as usize % count], world.now());
            world.exit(victim);
            world.run_for(seconds(bound));
            assert_eq!(informed(&world, victim), count - 1, "seed {seed}");
            for news in world.member_events_of(victim, EventKind::MemberSuspect, since) {
                assert!(news.event.evidence.as_ref().is_some_and(|it| it.is_exit()));
            }
            world.run_for(Config::lan().pause_tolerance - seconds(bound));
            assert_no_deaths(&world);
            assert!(until_dead(&mut world, victim) < seconds(1.0));
            assert_each_said(&world, victim, EventKind::MemberSuspect, 1, since);
            assert_eq!(
                informed(&world, victim),
                count - 1,
                "the cause must be retained"
            );
        }
    }
}

#[test]
fn an_exit_reaches_4096_members_within_100_ms() {
    let (mut world, nodes) = watched(2, 4096);
    world.exit(nodes[7]);
    world.run_for(seconds(0.1));
    assert_eq!(informed(&world, nodes[7]), 4095);
}

#[test]
fn every_node_knows_who_decided_a_host_failure_and_why() {
    for (seed, failed) in [(1, 1), (2, 1), (3, 7)] {
        let (mut world, nodes) = watched(seed, 30);
        let since = world.now();
        nodes[..failed].iter().for_each(|&id| world.crash(id));
        for &victim in &nodes[..failed] {
            until_dead(&mut world, victim);
            let events: Vec<_> = world
                .member_events_of(victim, EventKind::MemberDead, since)
                .collect();
            for news in &events {
                let observer = world.process(news.observer);
                let decision = observer.node.decision(&news.event.member).unwrap();
                let shown = news.event.evidence.as_ref().unwrap();
                let by = shown.decided_by().unwrap_or(&observer.name);
                assert_eq!((decision.by.as_ref(), decision.exited), (Some(by), false));
                let source = events
                    .iter()
                    .find(|it| world.process(it.observer).name == *by);
                let original = source.unwrap().event.evidence.as_ref().unwrap();
                assert!((shown.phi - original.phi).abs() <= 0.11);
                assert_eq!(shown.witnesses, original.witnesses);
                let witnesses = &original.report.as_ref().unwrap().witnesses[..3];
                assert!(
                    witnesses
                        .iter()
                        .flat_map(|it| &it.name)
                        .eq(&decision.witnesses)
                );
            }
        }
    }
}

#[test]
fn the_exit_of_a_member_that_is_already_suspect_is_pushed() {
    let (mut world, nodes) = watched(1, 60);
    world.pause(nodes[3], seconds(60.0));
    world.run_for(seconds(3.0));
    assert_eq!(informed(&world, nodes[3]), 0);
    world.exit(nodes[3]);
    world.run_for(seconds(0.1));
    assert_eq!(informed(&world, nodes[3]), 59);
}

#[test]
fn a_quick_restart_is_one_restart_and_no_death() {
    for address in [AddressChoice::Kept, AddressChoice::Fresh] {
        for (seed, downtime) in (1..).zip([0.0, 0.05, 1.0, 4.8]) {
            let (mut world, nodes) = watched(seed, 20);
            let since = world.now();
            world.exit(nodes[5]);
            world.run_for(seconds(downtime));
            let fresh = world.restart(
                nodes[5],
                Restart {
                    address,
                    ..Restart::default()
                },
            );
            world.run_for(seconds(20.0));
            assert_each_said(&world, fresh, EventKind::MemberRestarted, 1, since);
            assert_no_deaths(&world);
            assert!(world.all_alive());
            assert_eq!(watchers(&world, fresh).len(), 2);
        }
    }
}

#[test]
fn a_late_fin_does_not_affect_the_next_generation() {
    let (mut world, nodes) = watched(1, 20);
    let since = world.now();
    world.crash(nodes[5]);
    let restart = Restart {
        address: AddressChoice::Fresh,
        ..Restart::default()
    };
    let fresh = world.restart(nodes[5], restart);
    world
        .run_until(seconds(1.0), |world| world.everyone_sees_process(fresh))
        .unwrap();
    world.pause(fresh, seconds(1.0));
    world.forge_exit(nodes[5]);
    world.run_for(seconds(0.5));
    assert_eq!(informed(&world, fresh), 0);
    assert_each_said(&world, fresh, EventKind::MemberRestarted, 1, since);
}

#[test]
fn a_leave_raises_no_suspicion_even_if_its_datagrams_are_lost() {
    let (mut world, nodes) = watched(1, 20);
    let since = world.now();
    world.block_outbound(nodes[5], TransportFilter::Datagrams);
    world.leave(nodes[5], seconds(1.0));
    world.exit(nodes[5]);
    world.run_for(seconds(10.0));
    assert!(world.everyone_sees(nodes[5], Status::Left));
    assert_each_said(&world, nodes[5], EventKind::MemberSuspect, 0, since);
}

#[test]
fn an_exit_during_maintenance_costs_no_more_than_a_host_failure() {
    let rate = |stop: fn(&mut World, ProcessId)| {
        let (mut world, nodes) = watched(2, 100);
        let window = MaintenanceWindow {
            length: seconds(120.0),
            reason: String::new(),
        };
        world.describe(nodes[5], &MetadataChange::BeginMaintenance(window));
        world.run_for(seconds(1.0));
        stop(&mut world, nodes[5]);
        let rate = datagrams_per_second(&mut world, seconds(60.0));
        assert_eq!(informed(&world, nodes[5]), 0);
        assert_no_deaths(&world);
        rate
    };
    let (exit, crash) = (rate(World::exit), rate(World::crash));
    assert!(exit < 1.2 * crash, "{exit} against {crash}");
}

#[test]
fn members_that_exit_with_their_watchers_are_still_declared_dead() {
    for (seed, half) in [(1, false), (2, false), (3, true), (4, true)] {
        let (mut world, nodes) = watched(seed, 40);
        let victims = match half {
            true => nodes[..20].to_vec(),
            false => [watchers(&world, nodes[0]), vec![nodes[0]]].concat(),
        };
        victims.iter().for_each(|&id| world.exit(id));
        world.run_for(seconds(15.0));
        assert!(victims.iter().all(|&id| world.everyone_marks_dead(id)));
        assert_eq!(other_deaths(&world, Instant::ORIGIN, &victims), [""; 0]);
        assert_eq!(world.watch_connections(), 2 * (40 - victims.len()));
    }
}

#[test]
fn any_answer_vetoes_a_forged_exit() {
    let (mut world, nodes) = watched(1, 20);
    for watcher in watchers(&world, nodes[5]) {
        world.cut(watcher, nodes[5], TransportFilter::Datagrams);
    }
    world.forge_exit(nodes[5]);
    world.run_for(seconds(10.0));
    assert_each_said(
        &world,
        nodes[5],
        EventKind::MemberSuspect,
        0,
        Instant::ORIGIN,
    );
}

#[test]
fn a_watcher_without_witnesses_concludes_nothing() {
    let (mut world, nodes) = watched(1, 20);
    for watcher in watchers(&world, nodes[5]) {
        world.block_inbound(watcher, TransportFilter::Datagrams);
    }
    world.forge_exit(nodes[5]);
    assert_eq!(
        world.run_until(seconds(4.0), |world| informed(world, nodes[5]) > 0),
        None
    );
}

#[test]
fn a_refuted_exit_is_not_repeated_for_ten_minutes() {
    let (mut world, nodes) = watched(1, 10);
    for (expected, wait) in [(9, 500.0), (0, 120.0), (9, 10.0)] {
        world.pause(nodes[5], seconds(4.9));
        world.forge_exit(nodes[5]);
        world.run_for(seconds(1.0));
        assert_eq!(informed(&world, nodes[5]), expected);
        world.run_for(seconds(wait));
        assert!(world.all_alive());
    }
    assert_no_deaths(&world);
}

#[test]
fn forged_exits_cause_no_deaths_under_loss_and_pauses() {
    for (seed, count) in [(1, 5), (2, 20), (4, 50)] {
        let (mut world, nodes) = watched(seed, count);
        world.set_usual_link(Link::LAN.losing(0.3));
        world.run_for(seconds(60.0));
        world.forge_exits(seconds(0.2));
        for &id in nodes.iter().cycle().take(30) {
            world.pause(id, seconds(3.0));
            world.forge_exit(id);
            world.run_for(seconds(10.0));
        }
        assert_no_deaths(&world);
    }
}

#[test]
fn churn_leaves_two_silent_watches_per_member() {
    let (mut world, mut nodes) = watched(2, 20);
    for round in 0..100 {
        let slot = 3 + round % 17;
        world.exit(nodes[slot]);
        world.run_for(seconds(0.3));
        nodes[slot] = world.restart(nodes[slot], Restart::default());
        assert!(world.watch_connections() <= 44);
    }
    world.run_for(seconds(30.0));
    assert!(nodes.iter().all(|&id| watchers(&world, id).len() == 2));
    // Only each node's TCP check remains: one ping and ack per minute.
    assert!(tcp_bytes(&mut world, seconds(60.0)) < 20 * 200);
    assert_no_deaths(&world);
}

/// Replays scenarios while the network forges FINs and refusals.
fn replay_with_forged_exits(selected: impl Fn(&str) -> bool) {
    let mut failed = Vec::new();
    for scenario in SCENARIOS.iter().filter(|it| selected(it.name)) {
        let mut stage = Stage::new(1);
        stage.world.forge_exits(seconds(1.0));
        let outcome = (scenario.play)(&mut stage);
        let violations = stage.world.violations();
        println!("{}: {outcome:?} {violations:?}", scenario.name);
        if outcome.is_err() || !violations.is_empty() {
            failed.push(scenario.name);
        }
    }
    assert_eq!(failed, [""; 0]);
}

#[test]
#[ignore = "slow"]
fn slow_fault_scenarios_keep_their_bounds_under_forged_exits() {
    let names = [
        "crash",
        "mass-crash",
        "partition",
        "one-way",
        "pause",
        "blocked-io",
        "late-timers",
        "churn",
        "rolling-deploy",
        "deaf",
        "mute",
        "cut-off",
    ];
    replay_with_forged_exits(|name| names.contains(&name));
}

#[test]
#[ignore = "takes several minutes"]
fn all_scenarios_keep_their_bounds_under_forged_exits() {
    replay_with_forged_exits(|_| true);
}
