//! Traffic of a cluster, both idle and during failures.

use std::time::Duration;

use rumord::internals::protocol::{Config, Direction, Transport};
use rumord::internals::wire::MessageKind;
use rumord_sim::engine::world::{Checking, Recording};
use rumord_sim::{Options, World};

use crate::support::{seconds, sent, settled};

/// IP and UDP headers of one datagram.
const HEADERS: u64 = 28;

#[test]
fn an_idle_cluster_costs_little() {
    for count in [5, 20, 100] {
        let (mut world, _) = settled(1, count);
        let before = sent(&world);
        world.run_for(seconds(100.0));
        let after = sent(&world);
        let per_node = |total: u64| total as f64 / 100.0 / count as f64;
        let messages = per_node(after.0 - before.0);
        let bytes = per_node(after.1 - before.1 + HEADERS * (after.0 - before.0));
        println!("idle, N = {count}: {messages:.2} messages, {bytes:.0} bytes per node and second");
        assert!(messages < 2.5, "N = {count}: {messages}");
        assert!(bytes < 400.0, "N = {count}: {bytes}");
    }
}

/// The total number of messages of these kinds sent so far.
fn sent_of(world: &World, kinds: &[MessageKind]) -> u64 {
    let of = |kind| (Direction::Sent, kind, Transport::Datagram);
    world.total(|stats| kinds.iter().map(|&kind| stats.messages.get(of(kind))).sum())
}

/// A rotating sixth of the members is paused. Silent members must get few indirect probes; using
/// the full fanout costs eighty requests per member and second.
#[test]
fn paused_members_get_few_indirect_probes() {
    const QUESTIONS: [MessageKind; 2] = [MessageKind::Ping, MessageKind::PingReq];
    let pause = seconds(4.5);
    let (mut world, nodes) = settled(2, 60);
    let (began, before) = (world.now(), sent_of(&world, &QUESTIONS));
    for &node in nodes.iter().chain(&nodes) {
        world.pause(node, pause);
        world.run_for(pause / 10);
    }
    let length = world.now().since(began).as_secs_f64();
    let questions = (sent_of(&world, &QUESTIONS) - before) as f64 / length / nodes.len() as f64;
    println!("10 of 60 paused: {questions:.1} requests per node and second");
    assert!(questions < 35.0, "{questions}");
}

/// The messages per member that a mass failure causes, with `window` between pushes.
fn news_of_a_mass_death(window: Duration) -> f64 {
    let mut world = World::new(Options {
        config: Config {
            push_window: window,
            ..Config::lan()
        },
        recording: Recording::Nothing,
        checking: Checking::Nothing,
        ..Options::seeded(3)
    });
    let nodes = world.start_full(400);
    world.run_for(seconds(10.0));
    let before = sent_of(&world, &[MessageKind::News]);
    let (crashed, left) = nodes.split_at(100);
    crashed.iter().for_each(|&node| world.crash(node));
    world.run_for(seconds(8.0));
    (sent_of(&world, &[MessageKind::News]) - before) as f64 / left.len() as f64
}

/// A rack failure causes hundreds of verdicts a second, which must be batched.
#[test]
fn mass_deaths_are_pushed_in_batches() {
    let paced = news_of_a_mass_death(Config::lan().push_window);
    let hasty = news_of_a_mass_death(Duration::from_millis(1));
    println!("100 of 400 crash: {paced:.0} messages per member, {hasty:.0} without a window");
    assert!(paced < 0.75 * hasty, "{paced} {hasty}");
}
