//! Crashes are detected on time, once, and without false positives.

use std::time::Duration;

use rumord::internals::protocol::{Config, EventKind, Schedule, SuspicionOutcome};
use rumord::member::Status;
use rumord::time::Instant;
use rumord_sim::experiments::compare::measure::Protocol;
use rumord_sim::experiments::interval::{Anomaly, Experiment, interval};
use rumord_sim::{Options, ProcessId, Restart, Start, TransportFilter, World};

use crate::support::{other_deaths, seconds, settled, summary, views};

/// The bound on the time from the first verdict until all members have it.
const KNOWN_LATEST: Duration = Duration::from_secs(1);

/// A schedule's bound on the verdict delay beyond the pause tolerance.
struct Promise {
    schedule: Schedule,
    mean: Duration,
    latest: Duration,
}

/// Each member is probed once in each of its periods.
const SLOTS: Promise = Promise {
    schedule: Schedule::Slots,
    mean: Duration::from_millis(900),
    latest: Duration::from_millis(1500),
};
/// Probes are random, once per period on average, so one member in 3,000 waits for eight periods.
const ROUND_ROBIN: Promise = Promise {
    schedule: Schedule::RoundRobin,
    mean: Duration::from_millis(1500),
    latest: Duration::from_secs(9),
};

#[test]
fn a_crash_is_detected_in_clusters_of_every_size() {
    for promise in [SLOTS, ROUND_ROBIN] {
        for (count, seeds) in [(2, 40), (3, 40), (5, 40), (20, 20), (128, 6)] {
            find_crashes(&promise, count, seeds);
        }
    }
}

fn find_crashes(promise: &Promise, count: usize, seeds: u64) {
    let mut found = Found::default();
    for seed in 1..=seeds {
        crash_one(promise, seed, count, &mut found);
    }
    let mean = found.dead.iter().sum::<Duration>() / found.dead.len() as u32;
    let title = format!("{}: crash of one in {count}", promise.schedule.as_str());
    println!("{title}: first suspect {}", summary(found.suspect));
    println!("{title}: first dead    {}", summary(found.dead));
    println!("{title}: all know after {}", summary(found.known));
    assert!(
        mean <= Config::lan().pause_tolerance + promise.mean,
        "{title}: {mean:?}"
    );
}

#[derive(Default)]
struct Found {
    suspect: Vec<Duration>,
    dead: Vec<Duration>,
    known: Vec<Duration>,
}

fn crash_one(promise: &Promise, seed: u64, count: usize, found: &mut Found) {
    let config = Config {
        schedule: promise.schedule,
        ..Config::lan()
    };
    let mut world = World::new(Options {
        config,
        ..Options::seeded(seed)
    });
    let nodes = world.start_cluster(count);
    // Crashes at all points of a probe period.
    world.run_for(seconds(60.0) + Duration::from_millis(seed * 137 % 1000));
    let victim = nodes[seed as usize % count];
    let crashed = world.now();
    world.crash(victim);
    let tolerance = Config::lan().pause_tolerance;
    world
        .run_until(tolerance + promise.latest, |world| {
            first(world, victim, EventKind::MemberDead, crashed).is_some()
        })
        .unwrap_or_else(|| panic!("seed {seed}, N = {count}: no verdict"));
    let known = world.run_until(KNOWN_LATEST, |world| world.everyone_marks_dead(victim));
    found
        .known
        .push(known.unwrap_or_else(|| panic!("seed {seed}, N = {count}: {:?}", world.matrix())));
    world.run_for(seconds(10.0));
    let said = |kind| first(&world, victim, kind, crashed).unwrap_or(Instant::FAR_FUTURE);
    let (suspect, dead) = (said(EventKind::MemberSuspect), said(EventKind::MemberDead));
    assert!(suspect < dead, "seed {seed}, N = {count}");
    assert_eq!(other_deaths(&world, Instant::ORIGIN, &[victim]), [""; 0]);
    found.suspect.push(suspect.since(crashed));
    found.dead.push(dead.since(crashed));
}

/// Probes missed by a crash-looping member must not raise the estimate of packet loss.
#[test]
fn the_tenth_crash_of_a_member_is_detected_as_quickly_as_the_first() {
    for count in [3, 20] {
        let (mut world, nodes) = settled(1, count);
        let mut victim = nodes[1];
        for crash in 1..=10 {
            let crashed = world.now();
            world.crash(victim);
            let buried = world.run_until(seconds(6.5), |world| world.everyone_marks_dead(victim));
            assert!(
                buried.is_some(),
                "crash {crash} of one in {count}: {:?}",
                world.matrix()
            );
            victim = world.restart(victim, Restart::default());
            world.run_for(seconds(3.5));
            assert_eq!(other_deaths(&world, crashed, &[victim]), [""; 0]);
        }
    }
}

/// Observers must learn a restarted member's probe schedule, even if they hear of it before its
/// first period.
#[test]
fn a_crash_soon_after_a_restart_is_detected_on_time() {
    let latest = Config::lan().pause_tolerance + seconds(1.2);
    for seed in 1..=60 {
        let (mut world, nodes) = settled(seed, 20);
        world.crash(nodes[0]);
        world.run_for(seconds(0.2));
        let back = world.restart(nodes[0], Restart::default());
        world.run_for(seconds(2.5) + Duration::from_millis(seed * 137 % 1000));
        let crashed = world.now();
        world.crash(back);
        let found = world.run_until(latest, |world| {
            first(world, back, EventKind::MemberDead, crashed).is_some()
        });
        assert!(
            found.is_some(),
            "seed {seed}: not detected within {latest:?}"
        );
    }
}

/// The member crashes before its first ack, so no observer has samples for it.
#[test]
fn a_member_that_never_answered_is_declared_dead() {
    for count in [2, 3, 4, 20] {
        for seed in 1..=10 {
            let mut world = World::new(Options::seeded(seed));
            let nodes = world.start_cluster(count);
            let victim = nodes[count - 1];
            world.crash(victim);
            let buried = world.run_until(seconds(12.0), |world| world.everyone_marks_dead(victim));
            assert!(
                buried.is_some(),
                "seed {seed}, N = {count}: {:?}",
                world.matrix()
            );
            assert_eq!(other_deaths(&world, Instant::ORIGIN, &[victim]), [""; 0]);
        }
    }
}

/// The time of the first `kind` event about `subject`.
fn first(world: &World, subject: ProcessId, kind: EventKind, since: Instant) -> Option<Instant> {
    world
        .member_events_of(subject, kind, since)
        .map(|news| news.at)
        .min()
}

/// Four joiners crash after only one of them has acked the first member. The lack of responsive
/// witnesses must not delay its verdict.
#[test]
fn the_only_peer_that_ever_acked_is_declared_dead_too() {
    for seed in 1..=20 {
        let mut world = World::new(Options::seeded(seed));
        let first = world.start(Start::named("n1"));
        let join = Some(world.address(first));
        let names = ["n2", "n3", "n4", "n5"];
        let others = names.map(|name| world.start(Start::named(name).joining(join)));
        let answered = |world: &World| {
            let members = world.process(first).node.members(world.now());
            members
                .map(|it| it.round_trip.is_some())
                .collect::<Vec<_>>()
        };
        let one = world.run_until(seconds(5.0), |world| {
            let answered = answered(world);
            answered.len() == 5 && answered.iter().filter(|&&it| it).count() == 1
        });
        assert!(one.is_some(), "seed {seed}: {:?}", answered(&world));
        others.iter().for_each(|&id| world.crash(id));
        let found = world.run_until(seconds(30.0), |world| {
            others.iter().all(|&id| world.everyone_marks_dead(id))
        });
        let seen = views(&world, first, &others);
        assert!(found.is_some(), "seed {seed}: {seen:?}");
    }
}

/// A seed only answers joins, so it may lose its peers before any of them has acked a probe.
#[test]
fn peers_that_crash_right_after_joining_are_declared_dead() {
    for seed in 1..=20 {
        let mut world = World::new(Options::seeded(seed));
        let first = world.start(Start::named("n1"));
        let join = Some(world.address(first));
        let others = ["n2", "n3"].map(|name| world.start(Start::named(name).joining(join)));
        let shown_as = |world: &World, status| views(world, first, &others) == [Some(status); 2];
        let joined = world.run_until(seconds(5.0), |world| shown_as(world, Status::Alive));
        assert!(joined.is_some(), "seed {seed}");
        others.iter().for_each(|&id| world.crash(id));
        let detected = world.run_until(seconds(30.0), |world| shown_as(world, Status::Dead));
        assert!(detected.is_some(), "seed {seed}");
    }
}

/// The last survivor has no peer to confirm its verdicts, so they are local and reversible.
#[test]
fn the_last_of_three_reaches_local_verdicts() {
    for seed in 1..=10 {
        let (mut world, nodes) = settled(seed, 3);
        let [survivor, one, other] = nodes[..] else {
            panic!("three nodes");
        };
        let crashed = world.now();
        world.crash(one);
        world.crash(other);
        let alone = world.run_until(seconds(16.0), |world| {
            [one, other].iter().all(|&id| world.everyone_marks_dead(id))
        });
        let alone = alone
            .unwrap_or_else(|| panic!("seed {seed}: {:?}", views(&world, survivor, &[one, other])));
        assert!(alone >= seconds(10.0), "seed {seed}: {alone:?}");
        assert!(world.process(survivor).node.state().isolated);
        assert_eq!(
            other_deaths(&world, crashed, &[]),
            [""; 0],
            "the verdict must not be gossiped"
        );
        let members = world.process(survivor).node.members(world.now());
        let judged: Vec<_> = members
            .filter(|member| member.status == Status::Dead)
            .map(|member| member.since.since(crashed))
            .collect();
        let recent = judged.iter().all(|&at| at >= seconds(10.0));
        assert!(recent && judged.len() == 2, "seed {seed}: {judged:?}");
        let agreement = world.process(survivor).node.agreement(world.now());
        let counts = (agreement.agree, agreement.alive, agreement.laggards.len());
        assert_eq!((counts, agreement.converged), ((1, 3, 2), false));
        let back = [one, other].map(|id| world.restart(id, Restart::default()));
        let together = world.run_until(seconds(5.0), World::all_alive);
        assert!(
            together.is_some(),
            "seed {seed}: {:?}",
            views(&world, survivor, &back)
        );
        let regained = world.run_until(seconds(3.0), |world| {
            !world.process(survivor).node.state().isolated
        });
        assert!(regained.is_some(), "seed {seed}: still isolated");
    }
}

/// The members crash simultaneously.
#[test]
fn a_quarter_of_the_cluster_crashes() {
    let (mut world, nodes) = settled(1, 40);
    let crashed = world.now();
    let victims = &nodes[..10];
    for &victim in victims {
        world.crash(victim);
    }
    let buried = world.run_until(seconds(20.0), |world| {
        victims
            .iter()
            .all(|&victim| world.everyone_marks_dead(victim))
    });
    let buried = buried.unwrap_or_else(|| panic!("{:?}", world.matrix()));
    println!("10 of 40 crash: all dead everywhere after {buried:?}");
    assert_eq!(other_deaths(&world, crashed, victims), [""; 0]);
}

/// Four of six advertise unreachable addresses and then crash. One responsive peer is enough to
/// confirm their deaths.
#[test]
fn members_that_were_never_reachable_are_detected() {
    for seed in 1..=8 {
        let (mut world, nodes) = settled(seed, 2);
        let first = world.address(nodes[0]);
        let unheard = ["u1", "u2", "u3", "u4"].map(|name| {
            let id = world.start(Start::named(name).joining([first]));
            world.block_inbound(id, TransportFilter::Datagrams);
            id
        });
        world.run_for(seconds(1.0));
        unheard.iter().for_each(|&id| world.crash(id));
        let buried = world.run_until(seconds(20.0), |world| {
            unheard.iter().all(|&id| world.everyone_marks_dead(id))
        });
        assert!(buried.is_some(), "seed {seed}: {:?}", world.matrix());
    }
}

/// Forwarded heartbeats keep their age, so none looks fresh after a crash.
#[test]
fn forwarded_heartbeats_of_a_crashed_member_keep_their_age() {
    let (mut world, nodes) = settled(1, 128);
    let victim = nodes[5];
    world.crash(victim);
    let name = world.process(victim).name.clone();
    for elapsed in 1..=30 {
        world.run_for(seconds(1.0));
        for process in world.up() {
            let explained = process
                .node
                .explain(&name, process.clock.local(world.now()));
            let heard = explained.and_then(|it| it.heartbeats).unwrap();
            // Each hop rounds ages to hundredths of a second.
            let least = seconds(f64::from(elapsed) - 0.1);
            assert!(heard.ago >= least, "{elapsed} s: {:?}", heard.ago);
        }
    }
}

/// Dadgar, Phillips and Currey, "Lifeguard", DSN 2018, section V: a quarter of the members block IO
/// for two seconds repeatedly. Their delayed acks predate the crash.
#[test]
fn delayed_acks_do_not_clear_a_crashed_member() {
    let mut times = Vec::new();
    for seed in 1..=8 {
        let (mut world, nodes) = settled(seed, 24);
        let (blocked, victim) = (&nodes[..6], nodes[12]);
        let block = |world: &mut World| {
            for &node in blocked {
                world.block_io(node, Duration::from_millis(2048));
            }
        };
        block(&mut world);
        world.run_for(Duration::from_millis(2052));
        block(&mut world);
        let before = Duration::from_millis(seed * 255);
        world.run_for(before);
        let crashed = world.now();
        world.crash(victim);
        world.run_for(Duration::from_millis(2052) - before);
        let dead = |world: &World| first(world, victim, EventKind::MemberDead, crashed);
        while dead(&world).is_none() && world.now().since(crashed) < seconds(20.0) {
            block(&mut world);
            world.run_for(Duration::from_millis(2052));
        }
        let dead = dead(&world).unwrap_or_else(|| panic!("seed {seed}: no verdict"));
        times.push(dead.since(crashed));
    }
    let mean = times.iter().sum::<Duration>() / times.len() as u32;
    let tolerance = Config::lan().pause_tolerance;
    assert!(mean <= tolerance + SLOTS.mean, "{times:?}");
    assert!(
        times.iter().max() <= Some(&(tolerance + SLOTS.latest)),
        "{times:?}"
    );
}

/// Other members must cover a stalled observer's turns, or detection takes a second longer.
#[test]
fn others_cover_for_stalled_observers() {
    for seed in [19310009, 19311057, 19311132, 19311178] {
        let found = interval(&Experiment {
            protocol: Protocol::Rumord,
            anomaly: Anomaly::Blocked,
            nodes: 128,
            slow: 16,
            length: Duration::from_millis(2048),
            between: Duration::from_millis(64),
            lasting: seconds(10.0),
            apart: false,
            seed,
        });
        let declared = found.declared.unwrap();
        let latest = Config::lan().pause_tolerance + Duration::from_millis(1200);
        assert!(declared <= latest.as_secs_f64(), "seed {seed}: {declared}");
    }
}

/// A cluster whose first member has survived a false death, which doubles its pause tolerance.
fn after_a_false_death(count: usize) -> (World, ProcessId) {
    let (mut world, nodes) = settled(1, count);
    world.pause(nodes[0], seconds(8.0));
    world.run_for(seconds(7.9));
    assert_eq!(world.status(nodes[1], nodes[0]), Some(Status::Dead));

    world.run_for(seconds(10.0));
    assert!(world.all_alive());
    (world, nodes[0])
}

#[test]
fn a_second_failure_needs_as_few_accusers_as_the_first() {
    let raised =
        |world: &World| world.total(|stats| stats.suspicions.get(SuspicionOutcome::Raised));
    let (mut world, victim) = after_a_false_death(300);
    let first = raised(&world);

    world.fail_host(victim);
    world.run_for(seconds(13.0));
    assert!(world.everyone_marks_dead(victim));

    // Twice the tolerance gives twice as many members their regular turn to probe.
    let second = raised(&world) - first;
    assert!(second <= 2 * first + 2, "{second} after {first}");
}

#[test]
fn a_second_failure_ends_in_a_death_although_its_accusers_fail() {
    let (mut world, victim) = after_a_false_death(100);
    let name = world.process(victim).name.clone();
    world.fail_host(victim);
    world.run_for(seconds(4.0));

    let accusers = world
        .up()
        .filter(|process| process.node.case_phi(&name).is_some());
    let accusers = Vec::from_iter(accusers.map(|process| process.id));
    assert!((1..10).contains(&accusers.len()), "{accusers:?}");
    for accuser in accusers {
        world.fail_host(accuser);
    }

    world.run_for(seconds(20.0));
    assert!(world.everyone_marks_dead(victim));
}
