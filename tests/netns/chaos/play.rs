//! Runs a scenario: starts the nodes, injects the faults and takes measurements.

use std::thread;
use std::time::{Duration, Instant};

use support::Dir;
use support::netns::{Lab, v4};

use super::keys::Keys;
use super::ledger::Ledger;
use super::load::{self, Phase};
use super::network::Network;
use super::node::{Node, SAMPLE_EVERY};
use super::outcome::Outcome;
use super::relay::{Relay, Running};
use super::scenario::Scenario;
use super::stage::{Ending, Stage};

/// Number of seed nodes.
const SEEDS: usize = 3;
/// Delay before the resource baseline is taken.
const WARM_UP: Duration = Duration::from_secs(5);
/// Timeout for the initial convergence.
const FORMED_WITHIN: Duration = Duration::from_secs(30);
/// Timeout for delivering all events after the last fault.
const DELIVERED_WITHIN: Duration = Duration::from_secs(60);

/// Runs `scenario` and prints its progress.
pub fn play(scenario: &Scenario) -> Outcome {
    let timeline = &scenario.timeline;
    let (lab, dir) = (Lab::new(timeline.nodes()), Dir::new());
    let relays: Vec<Relay> = lab.hosts.iter().map(|_| Relay::new()).collect();
    let keys = Keys::made_for(timeline);
    let node = |(host, number): (_, usize)| {
        let node = Node::new(host, number, &dir, arguments(scenario));
        if timeline.is_encrypted() {
            keys.write(&timeline.keys, &node.key_file);
        }
        let (data, own_disk) = (dir.path(&node.name), timeline.disks.contains(&(number - 1)));
        match timeline.stateless.contains(&(number - 1)) {
            true => node,
            false => node.with_data(&data, own_disk),
        }
    };
    let nodes: Vec<Node> = lab.hosts.iter().zip(1..).map(node).collect();
    thread::scope(|scope| {
        let running = Running(&relays);
        for ((host, relay), number) in lab.hosts.iter().zip(&relays).zip(1..) {
            let arriving = host.inside(|| Relay::bind(v4(number)));
            scope.spawn(move || host.inside(|| relay.run(&arriving, number as u64)));
        }
        nodes.iter().for_each(|node| node.start(None));
        let network = Network::new(&lab.hosts, &relays);
        let stage = Stage::new((timeline, &keys), &nodes, network);
        let outcome = perform(&stage);
        drop(running);
        outcome
    })
}

/// The flags common to all agents.
fn arguments(scenario: &Scenario) -> Vec<String> {
    let through = (1..=SEEDS.min(scenario.timeline.nodes())).map(v4);
    let joins = through.flat_map(|address| ["--join".to_owned(), address.to_string()]);
    joins.chain(scenario.flags.iter().cloned()).collect()
}

/// Runs the scenario on started nodes.
fn perform(stage: &Stage) -> Outcome {
    let timeline = stage.timeline;
    stage.agree(FORMED_WITHIN);
    let (ledger, phase) = (Ledger::default(), Phase::new());
    let senders = stage.nodes.iter().filter(|node| !node.memory);
    let rate = timeline.events_per_second / senders.clone().count().max(1) as f64;
    thread::scope(|scope| {
        let ending = Ending(stage);
        let stopping = Stopping(&phase);
        for node in stage.nodes {
            scope.spawn(move || watch(stage, node));
        }
        for node in senders {
            let (ledger, phase) = (&ledger, &phase);
            scope.spawn(move || node.inside(|| load::send(node, rate, ledger, phase)));
        }
        thread::sleep(WARM_UP);
        stage
            .nodes
            .iter()
            .for_each(|node| node.samples().begin_run());
        stage.begin();
        thread::scope(|scope| {
            for (fault, id) in timeline.faults.iter().zip(0..) {
                scope.spawn(move || stage.run_fault(id, fault));
            }
            // A command may depend on the previous one, however long that takes.
            scope.spawn(|| timeline.commands.iter().for_each(|it| stage.order(it)));
            for check in &timeline.checks {
                scope.spawn(move || stage.look(check));
            }
            stage.wait_until(timeline.end);
        });
        stage.agree(timeline.agreement_within);
        if !phase.settle(&ledger) {
            stage.report_violation("some events were never accepted".to_owned());
        }
        await_delivery(stage, &ledger);
        thread::sleep(SAMPLE_EVERY * 2);
        stage.nodes.iter().for_each(Node::collect_state);
        drop((stopping, ending));
        Outcome::new(stage, &ledger)
    })
}

/// Stops the clients on drop, including after a panic.
struct Stopping<'a>(&'a Phase);

impl Drop for Stopping<'_> {
    fn drop(&mut self) {
        self.0.end();
    }
}

/// Samples a node and reads its log until the end.
fn watch(stage: &Stage, node: &Node) {
    node.inside(|| {
        while !stage.is_over() {
            let begun = Instant::now();
            node.sample();
            node.follow();
            while begun.elapsed() < SAMPLE_EVERY && !stage.is_over() {
                thread::sleep(Duration::from_millis(20));
            }
        }
    });
}

/// Waits until every node that runs has every event that it should have.
fn await_delivery(stage: &Stage, ledger: &Ledger) {
    let begun = Instant::now();
    while begun.elapsed() < DELIVERED_WITHIN {
        stage.nodes.iter().for_each(|node| {
            node.inside(|| node.follow());
        });
        let missing: usize = stage
            .nodes
            .iter()
            .map(|node| Outcome::missing(node, ledger).len())
            .sum();
        if missing == 0 {
            return;
        }
        thread::sleep(SAMPLE_EVERY / 2);
    }
}
