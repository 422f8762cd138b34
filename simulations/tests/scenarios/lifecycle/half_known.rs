//! The time between the announcement of a member and the arrival of its large metadata.

use rumord::member::{Status, Tags};
use rumord::protocol::{ClusterView, MetadataChange};
use rumord_sim::net::rules::TransportFilter;
use rumord_sim::{Options, ProcessId, Restart, Start, World};

use crate::support::{seconds, settled};

fn set_tags(world: &mut World, id: ProcessId, count: usize, value: &str) {
    let tags = Tags::from_iter((0..count).map(|it| (format!("key{it}"), value.into())));
    world.describe(id, &MetadataChange::Tags(tags));
}

#[test]
fn a_member_that_crashes_before_the_fetch_is_declared_dead() {
    for (seed, delay) in (1..=9).zip([0.0, 1.0, 4.0].into_iter().cycle()) {
        let mut world = World::new(Options::seeded(seed));
        let [first, large] = ["first", "large"].map(|name| world.start(Start::named(name)));
        set_tags(&mut world, large, 300, "value");
        world.join(large, &[world.address(first)]);
        world.run_until(seconds(1.0), |world| world.status(first, large).is_some());
        world.fail_host(large);
        world.run_for(seconds(delay));
        let record = world
            .process(first)
            .node
            .record_of(&world.process(large).name);
        assert_eq!(record.unwrap().metadata, None);
        let later =
            ["a", "b"].map(|name| world.start(Start::named(name).joining([world.address(first)])));
        let converged = world.run_until(seconds(15.0), |world| {
            let is_whole = |&id: &ProcessId| world.process(id).node.view() == ClusterView::Whole;
            for id in later.into_iter().filter(is_whole) {
                assert_eq!(world.status(id, large), Some(Status::Dead), "seed {seed}");
            }
            world.up().all(|it| it.node.has_converged())
        });
        assert!(converged.is_some(), "seed {seed}: {:?}", world.matrix());
    }
}

#[test]
fn readers_keep_metadata_through_a_restart_but_not_through_a_death() {
    for (down, keeps) in [(0.2, true), (20.0, false)] {
        let (mut world, nodes) = settled(1, 4);
        set_tags(&mut world, nodes[1], 300, "old");
        world.run_for(seconds(3.0));
        world.crash(nodes[1]);
        world.run_for(seconds(down));
        let back = world.restart_through(nodes[1], Restart::default(), Vec::new());
        set_tags(&mut world, back, 300, "new");
        let mut shown = Vec::new();
        world.run_until(seconds(3.0), |world| {
            let (reader, owner) = (world.process(nodes[2]), world.process(back));
            let member = reader
                .node
                .member(owner.name.hash(), reader.clock.local(world.now()))
                .unwrap();
            if member.generation == owner.generation {
                shown.push(member.metadata.map(|it| it.tags["key0"].clone()));
            }
            false
        });
        shown.dedup();
        assert_eq!(shown, [keeps.then(|| "old".into()), Some("new".to_owned())]);
    }
}

#[test]
fn changes_that_no_patch_can_carry_arrive_without_tcp() {
    for (blocked, count) in [(0, 100), (1, 100), (0, 400)] {
        let (mut world, nodes) = settled(1, 5);
        world.block_inbound(nodes[blocked], TransportFilter::Streams);
        world.lose(nodes[0], 0.05);
        for value in ["passing", "critical"] {
            set_tags(&mut world, nodes[0], count, value);
            let arrived = world.run_until(seconds(10.0), |world| world.everyone_reads(nodes[0]));
            assert!(arrived.is_some(), "{count} tags are {value}");
        }
    }
}

#[test]
fn a_member_that_does_not_list_a_leaver_yet_applies_the_leave_that_it_acknowledges() {
    let (mut world, nodes) = settled(1, 8);
    let (unaware, leaver) = (nodes[1], world.start(Start::named("leaver")));
    let rule = world.block_inbound(unaware, TransportFilter::Everything);
    world.join(leaver, &[world.address(nodes[0])]);
    world.run_for(seconds(4.5));
    for &id in &nodes {
        world.cut(id, unaware, TransportFilter::Everything);
    }
    world.leave(leaver, seconds(1.0));
    world.run_for(seconds(0.05));
    assert_eq!(world.status(unaware, leaver), None);
    world.remove_rule(rule);
    world.run_for(seconds(0.1));
    assert_eq!(world.status(unaware, leaver), Some(Status::Left));
}
