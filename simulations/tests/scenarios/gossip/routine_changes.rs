//! Changes of small metadata take fewer copies while the network is healthy.

use std::time::Duration;

use rand::RngExt;
use rand::seq::SliceRandom;
use rumord::internals::protocol::{Direction, MetadataChange, Transport};
use rumord::internals::wire::MessageKind;
use rumord::member::MaintenanceWindow;
use rumord_sim::engine::world::{Checking, Recording};
use rumord_sim::net::rules::Hosts;
use rumord_sim::rng::{Consumer, fork};
use rumord_sim::{Link, Options, ProcessId, Start, World};

use crate::support::seconds;

/// Sizes, each without zones and with three.
const LAYOUTS: [(usize, usize); 4] = [(20, 0), (20, 3), (100, 0), (100, 3)];

struct Cluster {
    world: World,
    /// The running members, in random order. The first one makes the changes.
    members: Vec<ProcessId>,
}

impl Cluster {
    fn new(seed: u64, size: usize, zones: usize, loss: f64) -> Self {
        let mut world = World::new(Options {
            link: Link::LAN.losing(loss),
            recording: Recording::Nothing,
            checking: Checking::Nothing,
            ..Options::seeded(seed)
        });
        for (number, zone) in (1..=size).zip((0..zones).cycle()) {
            world.set_zone(&format!("n{number}"), &format!("{seed}-{zone}"));
        }

        let mut rng = fork(seed, Consumer::Scenario);
        let mut members = world.start_full(size);
        members.shuffle(&mut rng);
        world.run_for(seconds(rng.random_range(1.0..2.0)));
        Cluster { world, members }
    }

    /// Changes a tag, and returns the time until all have it, if that is within 2 s.
    fn retag(&mut self) -> Option<Duration> {
        let origin = self.members[0];
        self.world
            .describe(origin, &MetadataChange::Tag("v".into(), Some("1".into())));

        let version = |world: &World, id| {
            let record = world
                .process(id)
                .node
                .record_of(&world.process(origin).name)?;
            Some(record.current_metadata()?.version)
        };
        let latest = version(&self.world, origin);
        let mut unaware = self.members.iter().peekable();
        self.world.run_until(seconds(2.0), |world| {
            while unaware
                .next_if(|&&id| version(world, id) == latest)
                .is_some()
            {}
            unaware.peek().is_none()
        })
    }

    /// Like [`Self::retag`], for a refutation, which always has the full schedule.
    fn refute(&mut self) -> Option<Duration> {
        let watch = self.world.accuse(self.members[1], self.members[0])?;
        self.world
            .run_until(seconds(2.0), |world| world.known_after(watch).is_some())
    }

    /// The pushes per member that `change` causes.
    fn copies<T>(mut self, change: impl FnOnce(&mut Self) -> T) -> f64 {
        let kind = (Direction::Sent, MessageKind::News, Transport::Datagram);
        let pushes = |world: &World| world.total(|stats| stats.messages.get(kind));

        let before = pushes(&self.world);
        change(&mut self);
        self.world.run_for(seconds(1.0));
        (pushes(&self.world) - before) as f64 / self.members.len() as f64
    }
}

#[test]
fn a_tag_change_takes_under_five_copies_unless_loss_is_high() {
    for (size, zones) in LAYOUTS {
        let copies = |loss| Cluster::new(1, size, zones, loss).copies(Cluster::retag);
        assert!(
            (4.0..5.0).contains(&copies(0.0)),
            "{size} in {zones} zones: {}",
            copies(0.0)
        );
        assert!(copies(0.1) > 9.5, "{size} in {zones} zones");
    }
}

#[test]
fn changes_of_membership_and_maintenance_keep_all_copies() {
    let join = |cluster: &mut Cluster| {
        let seed = cluster.world.address(cluster.members[0]);
        cluster.world.start(Start::named("joiner").joining([seed]));
    };
    let leave = |cluster: &mut Cluster| cluster.world.leave(cluster.members[0], seconds(5.0));
    let begin_maintenance = |cluster: &mut Cluster| {
        let change = MetadataChange::BeginMaintenance(MaintenanceWindow {
            length: seconds(60.0),
            reason: String::new(),
        });
        cluster.world.describe(cluster.members[0], &change);
    };

    for (size, zones) in LAYOUTS {
        let cluster = || Cluster::new(1, size, zones, 0.0);
        assert!(cluster().copies(join) > 9.5);
        assert!(cluster().copies(leave) > 9.5);
        assert!(cluster().copies(Cluster::refute) > 9.5);
        assert!(cluster().copies(begin_maintenance) > 9.5);
    }
}

#[test]
fn a_tag_change_takes_at_most_a_half_longer_than_a_refutation() {
    for size in [20, 100] {
        for loss in [0.0, 0.01, 0.1, 0.3] {
            let median = |change: fn(&mut Cluster) -> Option<Duration>| {
                let time = |seed| change(&mut Cluster::new(seed, size, 0, loss)).unwrap();
                let mut times = Vec::from_iter((1..=15).map(time));
                times.sort();
                times[7]
            };

            let ratio = median(Cluster::retag).div_duration_f64(median(Cluster::refute));
            assert!(ratio <= 1.5, "{size} members, loss {loss}: {ratio}");
        }
    }
}

/// Asserts that a change right after `fault` reaches everybody within 2 s in 99 of 100 seeds, and
/// usually by its pushes alone.
fn assert_survives(fault: impl Fn(&mut Cluster)) {
    for (size, zones) in LAYOUTS {
        let times = Vec::from_iter((1..=100).map(|seed| {
            let mut cluster = Cluster::new(seed, size, zones, 0.0);
            fault(&mut cluster);
            cluster.retag()
        }));

        let timely = times.iter().flatten();
        let pushed = timely.clone().filter(|&&time| time < seconds(0.3));
        assert!(timely.count() >= 99, "{size} in {zones} zones: {times:?}");
        assert!(pushed.count() >= 75, "{size} in {zones} zones: {times:?}");
    }
}

#[test]
fn a_tag_change_survives_loss_that_has_just_begun() {
    assert_survives(|cluster| {
        cluster
            .world
            .set_link(Hosts::All, Hosts::All, Link::LAN.losing(0.3));
    });
}

#[test]
fn a_tag_change_survives_the_failure_of_a_third() {
    assert_survives(|cluster| {
        let survivors = 2 * cluster.members.len() / 3;
        for victim in cluster.members.split_off(survivors) {
            cluster.world.fail_host(victim);
        }
    });
}
