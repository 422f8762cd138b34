//! The cost and latency of changes to members with many instances and tags.

use std::time::Duration;

use rumord::internals::member::{
    Health, MaintenanceWindow, Metadata, ServiceChange, ServiceInstance, Tags, keyed_hash,
};
use rumord::internals::protocol::{
    Command, Direction, Event, MetadataChange, Rejection, Transport,
};
use rumord_sim::{Link, ProcessId, Start, TransportFilter, World};

use crate::support::{quiet_cluster, seconds, sent};

fn id(number: u16) -> String {
    format!("web{number}-{:016x}", keyed_hash(number.into(), b"task"))
}

fn register(number: u16) -> ServiceChange {
    let instance = ServiceInstance::new(format!("web{number}"), 20_000 + number)
        .with_id(id(number))
        .with_tag("traefik.enable=true")
        .with_tag(format!(
            "traefik.http.routers.web{number}.rule=Host(`{}`)",
            id(number)
        ));
    ServiceChange::Put(instance.with_health(Health::Passing, ""))
}

fn report(number: u16, status: Health) -> ServiceChange {
    ServiceChange::SetHealth {
        id: id(number),
        status,
        output: "connection refused".into(),
    }
}

fn node_check(status: Health) -> ServiceChange {
    let instance = ServiceInstance::new("disk", 0).with_health(status, "full");
    ServiceChange::NodeChecks(instance.checks)
}

/// A cluster in which one member has many instances.
struct Fleet {
    world: World,
    nodes: Vec<ProcessId>,
    owner: ProcessId,
}

impl Fleet {
    fn new(seed: u64, members: usize, instances: u16) -> Self {
        let (mut world, nodes) = quiet_cluster(seed, members);
        let (owner, changes) = (nodes[0], Vec::from_iter((0..instances).map(register)));
        world
            .change_services(owner, &changes)
            .expect("valid instances");
        world.run_for(seconds(5.0));
        world.take_events();
        assert!(world.everyone_reads(owner));
        Fleet {
            world,
            nodes,
            owner,
        }
    }

    fn change(&mut self, change: ServiceChange) {
        self.world
            .change_services(self.owner, &[change])
            .expect("valid instances");
    }

    fn own(&self) -> &Metadata {
        self.world
            .process(self.owner)
            .node
            .own_metadata()
            .expect("a node has metadata")
    }

    #[track_caller]
    fn assert_known_within(&mut self, bound: f64) {
        let known = |world: &World| world.everyone_reads(self.owner);
        let after = self.world.run_until(seconds(bound), known);
        assert!(after.is_some(), "the change took over {bound} s");
    }

    /// The patches applied and the fetches completed since the last call.
    fn transfers(&mut self) -> [usize; 2] {
        let all = self.world.take_events();
        [Event::MetadataPatched, Event::MetadataFetched]
            .map(|kind| all.iter().filter(|(_, it)| *it == kind).count())
    }

    /// The datagrams, and the bytes over UDP and TCP, that all members have sent after 5 s more.
    fn traffic(mut self) -> (u64, u64) {
        self.world.run_for(seconds(5.0));
        assert!(self.world.everyone_reads(self.owner));
        let (datagrams, bytes) = sent(&self.world);
        let streams = (Direction::Sent, Transport::Stream);
        (
            datagrams,
            bytes + self.world.total(|it| it.bytes.get(streams)),
        )
    }
}

#[test]
fn the_cost_of_a_change_does_not_grow_with_other_instances_and_tags() {
    const MEMBERS: u64 = 30;
    let tags = |instances: u16, zone: &str| {
        let mut tags: Tags = (0..instances / 2)
            .map(|n| (format!("t{n}"), id(n)))
            .collect();
        tags.insert("t3".into(), zone.into());
        MetadataChange::Tags(tags)
    };
    let prepared = |instances, kind| {
        let mut fleet = Fleet::new(1, MEMBERS as usize, instances);
        fleet.world.describe(fleet.owner, &tags(instances, "a"));
        fleet.change(report(2, Health::Critical));
        fleet.change(node_check(match kind {
            "node recovery" => Health::Critical,
            _ => Health::Passing,
        }));
        fleet.world.run_for(seconds(15.0));
        fleet
    };
    for kind in [
        "failure",
        "recovery",
        "node failure",
        "node recovery",
        "tag",
    ] {
        let [few, many] = [10, 300].map(|instances| {
            let mut fleet = prepared(instances, kind);
            match kind {
                "failure" => fleet.change(report(1, Health::Critical)),
                "recovery" => fleet.change(report(2, Health::Passing)),
                "node failure" => fleet.change(node_check(Health::Critical)),
                "node recovery" => fleet.change(node_check(Health::Passing)),
                _ => fleet.world.describe(fleet.owner, &tags(instances, "b")),
            }
            let (busy, idle) = (fleet.traffic(), prepared(instances, kind).traffic());
            assert!(busy.0 - idle.0 <= 3 * MEMBERS, "{kind}: {busy:?}, {idle:?}");
            (busy.1 - idle.1) / MEMBERS
        });
        println!("{kind}: {few} and {many} bytes per member at 10 and 300 instances");
        // The length prefixes inside larger metadata may take a few more bytes.
        assert!(many <= few + 8 && many < 500, "{kind}");
    }
}

#[test]
fn single_changes_need_no_tcp() {
    let mut fleet = Fleet::new(2, 40, 50);
    for &node in &fleet.nodes {
        fleet.world.block_outbound(node, TransportFilter::Streams);
    }
    for change in [
        register(50),
        report(7, Health::Warning),
        ServiceChange::Remove(id(3)),
    ] {
        fleet.change(change);
        fleet.assert_known_within(0.01);
        assert_eq!(fleet.transfers(), [39, 0]);
        fleet.world.run_for(seconds(1.0));
    }
}

#[test]
fn a_burst_of_registrations_is_sent_as_its_first_and_the_rest() {
    let mut fleet = Fleet::new(3, 40, 10);
    for number in 10..60 {
        fleet.change(register(number));
        fleet.world.run_for(seconds(0.015));
    }
    fleet.assert_known_within(0.25);
    assert_eq!(fleet.transfers(), [39, 39]);
}

#[test]
fn a_large_cluster_also_combines_slower_registrations() {
    let mut fleet = Fleet::new(3, 101, 10);
    for number in 10..25 {
        fleet.change(register(number));
        fleet.world.run_for(seconds(0.4));
    }
    fleet.assert_known_within(0.2);
    // The wait exceeds this interval from the sixth registration on.
    assert_eq!(fleet.transfers().iter().sum::<usize>(), (5 + 1) * 100);
}

#[test]
fn a_short_burst_of_registrations_is_hardly_delayed() {
    let mut fleet = Fleet::new(3, 101, 10);
    for gap in [0.0, 0.1, 0.3] {
        for bound in [0.01, 0.05, 0.09] {
            let own = fleet
                .world
                .process(fleet.owner)
                .node
                .own_metadata()
                .unwrap();
            fleet.change(register(own.service_set().instances().len() as u16));
            fleet.assert_known_within(bound);
            fleet.world.run_for(seconds(gap));
        }
        fleet.world.run_for(seconds(1.0));
    }
}

#[test]
fn endless_registrations_are_released_periodically() {
    let mut fleet = Fleet::new(4, 5, 10);
    let name = fleet.world.process(fleet.owner).name.clone();
    for number in 10..100 {
        fleet.change(register(number));
        fleet.world.run_for(seconds(0.1));
        let record = fleet.world.process(fleet.nodes[1]).node.record_of(&name);
        let set = record.unwrap().current_metadata().unwrap().service_set();
        assert!(set.instances().len() + 21 > number.into(), "at {number}");
    }
}

#[test]
fn no_change_of_a_known_instance_waits_for_a_burst() {
    let moved = ServiceInstance::new("web1", 81).with_id(id(1));
    for change in [
        report(1, Health::Critical),
        ServiceChange::Remove(id(1)),
        ServiceChange::Put(moved),
        report(2, Health::Passing),
        node_check(Health::Critical),
    ] {
        let mut fleet = Fleet::new(5, 20, 10);
        fleet.change(report(2, Health::Critical));
        fleet.world.run_for(seconds(1.0));
        (10..40).for_each(|number| fleet.change(register(number)));
        fleet.change(change);
        fleet.assert_known_within(0.03);
    }
}

#[test]
fn reordered_changes_need_no_fetch() {
    let mut fleet = Fleet::new(6, 40, 50);
    fleet.world.set_usual_link(Link {
        reordered: 0.3,
        reordered_by: Duration::from_millis(30),
        duplicated: 0.1,
        ..Link::LAN
    });
    for number in 0..50 {
        fleet.change(report(number, Health::Critical));
        fleet.world.run_for(seconds(0.02));
    }
    fleet.assert_known_within(0.5);
    let [patches, fetches] = fleet.transfers();
    assert!(patches <= 39 * 15, "{patches} patches for 50 changes");
    assert_eq!(fetches, 0);
    assert_eq!(
        fleet.world.total(|it| it.rejected.get(Rejection::Metadata)),
        0
    );
}

#[test]
fn a_change_passes_members_that_have_crashed_unnoticed() {
    for seed in 1..=10 {
        let mut fleet = Fleet::new(seed, 100, 10);
        for &node in fleet.nodes[1..].iter().skip(seed as usize).step_by(5) {
            fleet.world.crash(node);
        }
        fleet.change(report(1, Health::Critical));
        fleet.assert_known_within(1.0);
    }
}

#[test]
fn a_member_that_missed_versions_catches_up() {
    let mut fleet = Fleet::new(7, 20, 50);
    let deaf = fleet
        .world
        .block_inbound(fleet.nodes[5], TransportFilter::Everything);
    for number in 0..6 {
        fleet.change(report(number, Health::Critical));
        fleet.world.run_for(seconds(0.1));
    }
    fleet.world.remove_rule(deaf);
    fleet.change(report(6, Health::Critical));
    fleet.assert_known_within(0.03);
    assert!(fleet.transfers()[1] >= 1);
}

#[test]
fn a_patch_neither_extends_nor_ends_a_maintenance_window() {
    let mut fleet = Fleet::new(8, 5, 10);
    let window = MaintenanceWindow {
        length: seconds(20.0),
        reason: String::new(),
    };
    fleet
        .world
        .describe(fleet.owner, &MetadataChange::BeginMaintenance(window));
    fleet.world.run_for(seconds(5.0));
    let end = |fleet: &Fleet| {
        let (observer, owner) = (
            fleet.world.process(fleet.nodes[1]),
            fleet.world.process(fleet.owner),
        );
        let now = observer.clock.local(fleet.world.now());
        observer
            .node
            .member(owner.name.hash(), now)
            .unwrap()
            .maintenance_ends
            .unwrap()
    };
    let before = end(&fleet);
    fleet.change(report(1, Health::Critical));
    fleet.assert_known_within(0.01);
    assert_eq!((end(&fleet), fleet.transfers()[0]), (before, 4));
}

fn numbered_tags(count: usize, bytes: usize) -> Tags {
    (0..count)
        .map(|n| (format!("k:{n:04}"), "v".repeat(bytes - 6)))
        .collect()
}

#[test]
fn the_largest_state_reaches_members_and_joiners_and_is_then_patched() {
    let mut fleet = Fleet::new(9, 5, 50);
    let mut tags = numbered_tags(4096, 128);
    fleet
        .world
        .describe(fleet.owner, &MetadataChange::Tags(tags.clone()));
    fleet.assert_known_within(1.0);
    let seed = fleet.world.address(fleet.nodes[1]);
    fleet.world.start(Start::named("new").joining([seed]));
    fleet.assert_known_within(1.0);
    fleet.world.run_for(seconds(5.0));
    fleet.transfers();
    tags.insert("k:0007".into(), "changed".into());
    fleet
        .world
        .describe(fleet.owner, &MetadataChange::Tags(tags.clone()));
    fleet.assert_known_within(0.01);
    fleet.change(report(1, Health::Critical));
    fleet.assert_known_within(0.01);
    assert_eq!(fleet.transfers(), [10, 0]);
    assert_eq!(fleet.own().user_tags(), tags);
    fleet
        .world
        .change_address(fleet.owner, ([10, 98, 0, 1], 7480).into());
    fleet.assert_known_within(2.0);
}

/// Text that compresses to about half its size.
fn noise(words: u64) -> String {
    String::from_iter((0..words).map(|n| format!("{:016x}", keyed_hash(n, b""))))
}

#[test]
fn the_size_limit_applies_to_a_redefinition_of_the_same_length() {
    let web = |value| ServiceInstance::new("web", 80).with_meta("k", value);
    let (fitting, excessive) = (web("x".repeat(160_000)), web(noise(10_000)));
    let mut fleet = Fleet::new(12, 2, 0);
    fleet.change(ServiceChange::Put(fitting.clone()));
    assert!(
        fleet
            .world
            .change_services(fleet.owner, &[ServiceChange::Put(excessive)])
            .is_err()
    );
    assert!(fleet.own().service_set().instances() == [fitting]);
}

#[test]
fn a_first_health_report_fits_at_every_limit() {
    let web = || ServiceInstance::new("web", 80);
    let mut checked = web();
    checked.checks = vec![web().with_health(Health::Passing, "").checks.remove(0); 2048];
    checked
        .checks
        .iter_mut()
        .for_each(|it| it.kind = "ttl".into());
    let fillers: [&dyn Fn(u64) -> ServiceInstance; 4] = [
        &|_| web(),
        &|_| checked.clone(),
        &|size| web().with_meta("k", "x".repeat(size as usize)),
        &|size| web().with_meta("k", noise(size / 64)),
    ];
    for (filler, tags) in fillers.into_iter().zip([256, 4096, 0, 0]) {
        let mut fleet = Fleet::new(10, 2, 0);
        fleet
            .world
            .describe(fleet.owner, &MetadataChange::Tags(numbered_tags(tags, 128)));
        // Finds the largest instance that is accepted.
        let mut size = 0;
        for bit in (0..20).rev() {
            let instance = filler(size | 1 << bit);
            let outcome = fleet
                .world
                .change_services(fleet.owner, &[ServiceChange::Put(instance)]);
            size |= u64::from(outcome.is_ok()) << bit;
        }
        let (id, output) = ("web".into(), "down".into());
        fleet.change(ServiceChange::SetHealth {
            id,
            status: Health::Critical,
            output,
        });
        fleet.assert_known_within(2.0);
        let set = fleet.own().service_set();
        assert_eq!(
            set.health(&set.instances()[0]),
            Health::Critical,
            "{tags} tags, size {size}"
        );
    }
}

#[test]
fn a_changing_cluster_reaches_a_checkpoint_once_its_last_member_has_caught_up() {
    let mut fleet = Fleet::new(11, 20, 10);
    let (owner, slow) = (fleet.owner, fleet.nodes[7]);
    let no_fetches = [
        fleet.world.block_outbound(slow, TransportFilter::Streams),
        fleet.world.block_inbound(slow, TransportFilter::Streams),
    ];
    // These tags are too large to be fetched over UDP.
    fleet
        .world
        .describe(owner, &MetadataChange::Tags(numbered_tags(200, 200)));
    fleet.world.command(
        owner,
        Command::AwaitCheckpoint {
            mark: 5,
            length: seconds(60.0),
        },
    );
    let churn = |fleet: &mut Fleet| {
        for step in 0..400 {
            let tags = Tags::from([("step".into(), step.to_string())]);
            fleet
                .world
                .describe(fleet.nodes[1 + step % 12], &MetadataChange::Tags(tags));
            fleet.world.run_for(seconds(0.05));
            assert!(!fleet.world.process(owner).node.has_converged());
        }
        fleet
            .world
            .take_events()
            .contains(&(owner, Event::CheckpointReached(5)))
    };
    assert!(!churn(&mut fleet));
    let laggards = fleet.world.process(owner).node.checkpoint_laggards();
    assert_eq!(laggards, [fleet.world.process(slow).name.clone()]);
    no_fetches
        .into_iter()
        .for_each(|rule| fleet.world.remove_rule(rule));
    assert!(churn(&mut fleet));
    let length = Duration::ZERO;
    fleet
        .world
        .command(owner, Command::AwaitCheckpoint { mark: 4, length });
    assert_eq!(
        fleet.world.take_events(),
        [(owner, Event::CheckpointReached(4))]
    );
    assert!(fleet.world.everyone_reads(owner));
}
