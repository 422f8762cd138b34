//! Anti-entropy repairs differing tables quickly, cheaply and monotonically.

use std::time::Duration;

use rumord::internals::protocol::{Direction, EventKind, Transport};
use rumord::internals::wire::MessageKind;
use rumord::member::Status;
use rumord_sim::{
    Effect, Hosts, Link, Options, ProcessId, Restart, Rule, Start, TransportFilter, World,
};

use crate::support::{deaths, printed, seconds, settled};

fn equal(world: &World) -> bool {
    let mut tables = world.up().map(|process| process.node.fingerprint());
    let first = tables.next();
    tables.all(|table| Some(table) == first)
}

/// The total number of messages of this kind sent over this transport.
fn messages(world: &World, kind: MessageKind, by: Transport) -> u64 {
    world.total(|stats| stats.messages.get((Direction::Sent, kind, by)))
}

/// Makes `count` of `nodes` refute a suspicion while `deaf` receives nothing.
fn change_unheard(world: &mut World, nodes: &[ProcessId], deaf: ProcessId, count: usize) {
    let rule = world.block_inbound(deaf, TransportFilter::Everything);
    for (subject, accuser) in nodes.iter().zip(nodes.iter().skip(1)).take(count) {
        world
            .accuse(*accuser, *subject)
            .expect("the member lists itself");
        world.run_for(Duration::from_millis(1));
    }
    world.run_for(Duration::from_millis(300));
    world.remove_rule(rule);
}

/// The member missed more than recent gossip holds, and piggybacked updates keep its table
/// changing. Only a sync can complete it.
#[test]
fn a_missed_batch_is_repaired_on_first_contact() {
    for (seed, count) in (1..).zip([20, 60, 100, 150]) {
        let (mut world, nodes) = settled(seed, 160);
        let (deaf, others) = nodes.split_last().unwrap();
        change_unheard(&mut world, others, *deaf, count);
        assert!(!equal(&world), "seed {seed}: nothing was missed");
        let repaired = world.run_until(seconds(1.6), equal);
        assert!(repaired.is_some(), "{count} changes, seed {seed}");
        // The sync that made the tables equal has not ended yet.
        world.run_for(seconds(1.0));
        // A few changes may arrive with the next pings.
        let exchanged = world.total(|stats| stats.exchanged_records);
        assert!(exchanged > 0 || count == 20, "seed {seed}");
    }
}

/// Any datagram of a sync can be lost. TCP is the fallback.
#[test]
fn a_sync_completes_under_loss() {
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 20);
        world.set_usual_link(Link::LAN.losing(0.3));
        let (deaf, others) = nodes.split_last().unwrap();
        change_unheard(&mut world, others, *deaf, 12);
        let repaired = world.run_until(seconds(6.0), equal);
        assert!(repaired.is_some(), "seed {seed}");
    }
}

/// Small differences use UDP, and only large ones use TCP.
#[test]
fn one_missed_change_needs_no_stream() {
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 30);
        let before = messages(&world, MessageKind::Digest, Transport::Stream);
        let (deaf, others) = nodes.split_last().unwrap();
        change_unheard(&mut world, others, *deaf, 1);
        assert!(
            world.run_until(seconds(3.0), equal).is_some(),
            "seed {seed}"
        );
        let after = messages(&world, MessageKind::Digest, Transport::Stream);
        assert_eq!(after, before, "seed {seed}");
    }
}

/// When two syncs race, the one that finds no difference ends and is counted separately.
#[test]
fn needless_syncs_are_rare_and_counted_separately() {
    let (mut world, nodes) = settled(7, 50);
    let (deaf, others) = nodes.split_last().unwrap();
    change_unheard(&mut world, others, *deaf, 40);
    world.run_for(seconds(20.0));
    assert!(equal(&world));
    let all = world.total(|stats| stats.exchanges);
    let needless = world.total(|stats| stats.exchanges_needless);
    assert!(needless < all && needless <= 40, "{needless} of {all}");
    let before = all;
    world.run_for(seconds(60.0));
    assert_eq!(world.total(|stats| stats.exchanges), before, "equal tables");
}

/// quickwit-oss/chitchat#178, PR#179: a reply computed from old state arrived after a third peer
/// had sent newer state.
#[test]
fn a_reply_to_an_old_digest_restores_no_stale_state() {
    let mut late = 0;
    for seed in 1..=20 {
        let (mut world, nodes) = settled(seed, 3);
        let [one, other, third] = [nodes[0], nodes[1], nodes[2]];
        let deaf = world.block_inbound(one, TransportFilter::Everything);
        world.accuse(other, third).unwrap();
        world.run_for(Duration::from_millis(300));
        let held = world.add_rule(Rule {
            from: Hosts::one(world.address(other)),
            to: Hosts::one(world.address(one)),
            carried: TransportFilter::Datagrams,
            effect: Effect::Hold,
        });
        world.remove_rule(deaf);
        world.run_for(seconds(1.5));
        late += world.held();
        // The third member restarts twice meanwhile.
        world.crash(third);
        let second_life = world.restart(third, Restart::default());
        world.run_for(seconds(1.0));
        world.crash(second_life);
        let third_life = world.restart(second_life, Restart::default());
        world.run_for(seconds(1.0));
        world.remove_rule(held);
        let agreed = |world: &World| equal(world) && world.everyone_sees_process(third_life);
        assert!(
            world.run_until(seconds(5.0), agreed).is_some(),
            "seed {seed}"
        );
        // An invariant checks after every event that no record regresses.
        assert_eq!(world.violations(), []);
    }
    assert!(late > 20, "{late} messages were late");
}

/// quickwit-oss/chitchat#110: after a partition a part of the state was reset, and the old state of
/// another peer brought back what had been removed.
#[test]
fn a_partial_table_and_a_stale_peer_revive_no_member() {
    for seed in 1..=5 {
        let (mut world, nodes) = settled(seed, 40);
        let (stale, partial) = (nodes[0], nodes[1]);
        let cut = world.partition(&[stale]);
        let deaf = world.block_inbound(partial, TransportFilter::Everything);
        for &node in &nodes[20..30] {
            world.leave(node, seconds(1.0));
        }
        world.run_for(Duration::from_millis(1500));
        let since = world.now();
        nodes[20..30].iter().for_each(|&node| world.crash(node));
        // Half of the datagrams that would complete its table are lost, and TCP is blocked.
        world.remove_rule(deaf);
        let streams = world.block_inbound(partial, TransportFilter::Streams);
        let lossy = world.add_rule(Rule {
            from: Hosts::All,
            to: Hosts::one(world.address(partial)),
            carried: TransportFilter::Datagrams,
            effect: Effect::Lose(0.5),
        });
        cut.into_iter().for_each(|rule| world.remove_rule(rule));
        world.run_for(seconds(2.0));
        world.remove_rule(streams);
        world.remove_rule(lossy);
        assert!(
            world.run_until(seconds(10.0), equal).is_some(),
            "seed {seed}"
        );
        for &node in &nodes[20..30] {
            assert!(world.everyone_sees(node, Status::Left), "seed {seed}");
            let back = world
                .member_events_of(node, EventKind::MemberUp, since)
                .next();
            assert!(back.is_none(), "seed {seed}: {back:?}");
        }
    }
}

/// hashicorp/consul#9927, #9926: a periodically pruned queue grew to four times its limit. Here it
/// holds one item per member, and leaves still get through.
#[test]
fn the_gossip_queue_holds_one_item_per_member() {
    let (mut world, mut nodes) = settled(3, 100);
    let leaver = nodes.swap_remove(99);
    let mut longest = 0;
    for n in 0..400 {
        let (subject, accuser) = (nodes[n % 90], nodes[(n * 7 + 1) % 90]);
        world.accuse(accuser, subject);
        if n % 10 == 0 {
            let victim = nodes[n % 90];
            world.crash(victim);
            nodes[n % 90] = world.restart(victim, Restart::default());
        }
        world.run_for(Duration::from_millis(5));
        for process in world.up() {
            let state = process.node.state();
            let known = process.node.records().count();
            assert!(
                state.queued_updates <= known,
                "{} of {known}",
                state.queued_updates
            );
            longest = longest.max(state.queued_updates);
        }
        if n == 300 {
            world.leave(leaver, seconds(1.0));
        }
    }
    assert!(longest >= 10, "no flood: {longest}");
    assert!(world.everyone_sees(leaver, Status::Left));
    world.crash(leaver);
    assert!(world.run_until(seconds(5.0), equal).is_some());
}

/// A hundred simultaneous joiners at 10 % loss are redirected rather than retrying one member.
#[test]
fn a_crowd_of_joiners_is_redirected() {
    for seed in 1..=3 {
        let mut world = World::new(Options {
            link: Link::LAN.losing(0.1),
            ..Options::seeded(seed)
        });
        let first = world.start(Start::named("n1"));
        world.run_for(seconds(1.0));
        let join = [world.address(first)];
        for n in 2..=101 {
            world.start(Start::named(&format!("n{n}")).joining(join));
        }
        let together = world.run_until(seconds(4.0), World::all_alive);
        assert!(together.is_some(), "seed {seed}");
        assert!(world.process(first).node.stats().busy > 50, "seed {seed}");
        let tables = &world.process(first).node.stats().messages;
        let served = tables.get((Direction::Sent, MessageKind::Table, Transport::Stream));
        assert!(served < 60, "seed {seed}: {served} served by one");
    }
}

/// One table is enough to join, however many addresses are given.
#[test]
fn a_joiner_with_many_addresses_takes_one_table() {
    let (mut world, nodes) = settled(1, 10);
    let before = messages(&world, MessageKind::Table, Transport::Stream);
    let addresses: Vec<_> = nodes.iter().map(|&node| world.address(node)).collect();
    let joiner = world.start(Start::named("late").joining(addresses));
    let joined = world.run_until(seconds(2.0), |world| world.everyone_sees_process(joiner));
    assert!(joined.is_some());
    world.run_for(seconds(10.0));
    let after = messages(&world, MessageKind::Table, Transport::Stream);
    assert_eq!(after - before, 1);
}

/// A joiner does not gossip the table it receives.
#[test]
fn a_joiner_gossips_only_its_own_record() {
    let (mut world, nodes) = settled(2, 100);
    let news = |world: &World| messages(world, MessageKind::News, Transport::Datagram);
    let before = news(&world);
    world.start(Start::named("late").joining([world.address(nodes[0])]));
    world.run_for(seconds(5.0));
    let pushed = news(&world) - before;
    // Ten copies per member, plus replies to pings that crossed the change.
    assert!(pushed <= 12 * 101, "{pushed} datagrams for one join");
    assert_eq!(deaths(&world, rumord::time::Instant::ORIGIN), [""; 0]);
}

/// Two pairs form while their shared join addresses are down, and merge once those are up.
#[test]
fn islands_merge_when_a_join_address_comes_up() {
    for seed in 1..=5 {
        let mut world = World::new(Options::seeded(seed));
        let address = |n: u8| ([10, 2, 0, n], 7480).into();
        let start = |n: u8, join: &[u8]| Start {
            address: Some(address(n)),
            ..Start::named(&format!("n{n}")).joining(join.iter().map(|&n| address(n)))
        };
        for (n, join) in [(1, [2, 5]), (2, [1, 5]), (3, [4, 5]), (4, [3, 5])] {
            world.start(start(n, &join));
        }
        world.run_for(seconds(20.0));
        let listed = world.up().map(|process| process.node.records().count());
        assert_eq!(listed.collect::<Vec<_>>(), [2; 4], "two islands");
        world.start(start(5, &[]));
        let one = world.run_until(seconds(8.0), World::all_alive);
        assert!(one.is_some(), "seed {seed}: {:?}", world.matrix());
    }
}

/// The command checks that equal tables cost few bytes, and that the cost grows with the
/// difference.
#[test]
fn sync_cost_is_proportional_to_the_difference() {
    let (told, trouble) = printed(&["exchange", "--differing", "0,1,10,100"]);
    assert_eq!(trouble, None, "{told}");
    let (told, trouble) = printed(&["exchange", "--nodes", "150", "--differing", "1,30,148"]);
    assert_eq!(trouble, None, "{told}");
}

/// In these tables, an answer spans several datagrams, so both versions of a record may be sent.
#[test]
fn crossing_syncs_send_each_version_at_most_once_each() {
    let (told, trouble) = printed(&["exchange", "--nodes", "5,50,64,100,500"]);
    assert_eq!(trouble, None, "{told}");
    for (differing, syncs) in [("0 ", " 0"), ("10 ", " 1"), ("98 ", " 2")] {
        let row = told.lines().find(|it| it.trim().starts_with(differing));
        assert!(row.is_some_and(|it| it.ends_with(syncs)), "{told}");
    }
}
