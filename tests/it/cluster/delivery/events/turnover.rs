//! Events of origins that have gone, and members that come later.

use std::net::TcpListener;
use std::time::Duration;

use serde_json::Value;
use support::event_log::events;
use support::{Agent, Dir, Starting, all_alive, own_address, poll, tools};

use super::retention::{Member, publish, terminate, wait_for_payloads};

/// Publishes an event and lets it age. Ages omit transit time, which includes any stall of the receiver.
fn publish_old(origin: &Agent) {
    publish(origin, "old");
    std::thread::sleep(Duration::from_secs(5));
}

/// The payloads in the log, after one more from `origin`. Its earlier events would precede that one.
fn payloads_up_to_now(agent: &Agent, origin: &Agent) -> Vec<Value> {
    all_alive([agent, origin]);
    publish(origin, "new");
    let payloads = poll("the new event", || {
        Some(wait_for_payloads(agent, 1)).filter(|all| all.contains(&"new".into()))
    });
    assert!(events(agent, 0).iter().all(|entry| entry["kind"] != "gap"));
    payloads
}

#[test]
fn a_returning_member_gets_the_events_of_an_origin_that_nobody_lists() {
    for rejoins in [true, false] {
        let dir = Dir::new();
        let a = Member::new("a", &dir, &[]);
        let mut holder = a.start();
        let join = ["--join", &holder.gossip.clone()];
        let b = Member::new("b", &dir, if rejoins { &join } else { &[] });
        let mut absent = b.start();
        assert!(absent.command(&["join", join[1]]).status.success());
        all_alive([&holder, &absent]);
        terminate(&mut absent);

        let mut origin = Member::new("c", &dir, &join).start();
        publish(&origin, "last");
        wait_for_payloads(&holder, 1);
        terminate(&mut origin);
        holder.wait_for("the leave", |table| support::count(table, "alive") == 1);
        terminate(&mut holder);
        let holder = a.start();
        assert_eq!(holder.get("/v1/members/c").unwrap().status, 404);

        assert_eq!(wait_for_payloads(&b.start(), 1), ["last"]);
    }
}

#[test]
fn a_member_whose_first_join_failed_starts_at_its_first_successful_one() {
    let (dir, origin) = (Dir::new(), Agent::start("n1", &[]));
    publish(&origin, "before its first start");
    let silent = TcpListener::bind(own_address()).unwrap();
    let wrong = silent.local_addr().unwrap().to_string();
    let data = dir.path("n2");
    let start = |seed: &str| Agent::start("n2", &["--data-dir", &data, "--join", seed]);
    terminate(&mut start(&wrong));
    publish(&origin, "before its join");
    start(&wrong).kill();
    assert_eq!(payloads_up_to_now(&start(&origin.gossip), &origin), ["new"]);
}

#[test]
fn a_member_without_a_seed_skips_the_events_from_before_its_first_start() {
    let (dir, origin) = (Dir::new(), Agent::start("n1", &[]));
    publish_old(&origin);
    let member = Member::new("n2", &dir, &[]);
    terminate(&mut member.start());
    let member = member.start();
    publish(&origin, "since its start");
    assert!(origin.command(&["join", &member.gossip]).status.success());
    let expected = ["since its start", "new"];
    assert_eq!(payloads_up_to_now(&member, &origin), expected);
}

#[test]
fn a_restart_just_after_meeting_an_origin_brings_none_of_its_old_events() {
    let (dir, origin) = (Dir::new(), Agent::start("n1", &[]));
    publish_old(&origin);
    let member = Member::new("n2", &dir, &[]);
    let mut first = member.start();
    assert!(origin.command(&["join", &first.gossip]).status.success());
    terminate(&mut first);
    terminate(&mut member.start());
    assert_eq!(payloads_up_to_now(&member.start(), &origin), ["new"]);
}

#[test]
fn a_member_whose_seed_is_behind_skips_the_events_that_the_seed_fetches() {
    let (dir, seed, origin) = (Dir::new(), Agent::start("n1", &[]), Agent::start("n2", &[]));
    publish_old(&origin);
    let [steady, restarting] =
        ["n3", "n4"].map(|name| Member::new(name, &dir, &["--join", &seed.gossip]));
    terminate(&mut restarting.start());
    let members = [restarting.start(), steady.start()];
    all_alive(members.iter().chain([&seed]));

    assert!(seed.command(&["join", &origin.gossip]).status.success());
    all_alive(members.iter().chain([&seed, &origin]));
    publish(&origin, "new");
    assert_eq!(wait_for_payloads(&seed, 2), ["old", "new"]);
    for member in &members {
        assert_eq!(wait_for_payloads(member, 1), ["new"]);
    }
}

#[test]
#[ignore = "needs faketime"]
fn a_young_member_that_returns_gets_the_events_of_an_origin_with_a_slow_clock() {
    let behind = tools::with_fake_clock("FAKETIME=-1h");
    for is_seed in [true, false] {
        let (dir, mut origin) = (Dir::new(), Starting::spawn_by(&behind, "n1", &[]).ready());
        let other = Agent::start("n3", &["--join", &origin.gossip]);
        all_alive([&origin, &other]);
        let seed = if is_seed { &origin } else { &other };
        let member = Member::new("n2", &dir, &["--join", &seed.gossip]);
        terminate(&mut member.start());
        publish(&origin, "missed");
        let member = member.start();
        all_alive([&origin, &other, &member]);
        publish(&origin, "new");
        assert_eq!(wait_for_payloads(&member, 2), ["missed", "new"]);
        // SIGKILL would leak the shared memory of libfaketime.
        terminate(&mut origin);
    }
}

#[test]
#[ignore = "needs faketime"]
fn a_member_whose_clock_was_wrong_at_its_first_start_gets_exactly_the_later_events() {
    for (offset, restarts) in [("+2h", false), ("+2h", true), ("+3s", true), ("-2h", true)] {
        let (dir, origin) = (Dir::new(), Agent::start("n1", &[]));
        publish_old(&origin);
        let (clock, data) = (tools::AdjustableClock::new(offset), dir.path("n2"));
        let wrapper = clock.wrapper();
        let start = || Starting::spawn_by(&wrapper, "n2", &["--data-dir", &data]).ready();
        let mut member = start();
        // This acquaintance ends the time in which every start counts as the first.
        let mut other = Agent::start("n3", &["--join", &member.gossip]);
        all_alive([&member, &other]);
        publish(&origin, "missed");
        clock.set("+0");
        terminate(&mut other);
        if restarts {
            terminate(&mut member);
            member = start();
        }
        assert!(origin.command(&["join", &member.gossip]).status.success());
        publish(&origin, "new");
        assert_eq!(wait_for_payloads(&member, 2), ["missed", "new"], "{offset}");
        terminate(&mut member);
    }
}

#[test]
#[ignore = "needs faketime"]
fn an_event_outlives_an_origin_that_returns_empty_with_an_earlier_clock() {
    let dir = Dir::new();
    let holder = Member::new("n1", &dir, &[]);
    let mut seed = holder.start();
    let address = seed.gossip.clone();
    let join = ["--join", &address];
    let member = Member::new("n2", &dir, &join);
    let mut absent = member.start();
    let wrapper = tools::with_fake_clock("FAKETIME=+2h");
    let mut origin = Starting::spawn_by(&wrapper, "n3", &join).ready();
    all_alive([&seed, &absent, &origin]);
    terminate(&mut absent);
    publish(&origin, "missed");
    terminate(&mut origin);
    // The restart drops the last record of the origin.
    terminate(&mut seed);
    let seed = holder.start();
    let origin = Agent::start("n3", &join);
    all_alive([&seed, &origin]);
    let member = member.start();
    all_alive([&seed, &member, &origin]);
    publish(&origin, "new");
    assert_eq!(wait_for_payloads(&member, 2), ["missed", "new"]);
    assert_eq!(wait_for_payloads(&origin, 1), ["new"]);
}

/// A peer states for how long it has known a member, which must not grow when its clock is set.
#[test]
#[ignore = "needs faketime"]
fn a_peer_that_restarts_with_a_later_clock_causes_no_replay() {
    let (dir, origin) = (Dir::new(), Agent::start("n1", &[]));
    publish_old(&origin);
    let member = Agent::start("n2", &[]);
    let flags = ["--data-dir", &dir.path("n3"), "--join", &member.gossip];
    let mut peer = Agent::start("n3", &flags);
    all_alive([&member, &peer]);
    terminate(&mut peer);
    let wrapper = tools::with_fake_clock("FAKETIME=+2h");
    let mut peer = Starting::spawn_by(&wrapper, "n3", &flags).ready();
    all_alive([&member, &peer]);
    publish(&peer, "first");
    wait_for_payloads(&member, 1);
    assert!(origin.command(&["join", &member.gossip]).status.success());
    publish(&origin, "new");
    assert_eq!(wait_for_payloads(&member, 2), ["first", "new"]);
    terminate(&mut peer);
}
