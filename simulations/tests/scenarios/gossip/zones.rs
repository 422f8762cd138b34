//! Changes spread zone by zone.

use std::time::Duration;

use rumord::internals::member::{Delivery, ServiceChange, ServiceInstance, Status, keyed_hash};
use rumord::internals::protocol::{Config, Direction, Event, MetadataChange, Transport};
use rumord::internals::wire::MessageKind;
use rumord_sim::net::rules::{Effect, Hosts, Rule, TransportFilter};
use rumord_sim::{Latency, Link, Options, ProcessId, World};

use crate::support::seconds;

/// The one-way delay between each two sites, in seconds.
const DELAYS: [(usize, usize, f64); 3] = [(0, 1, 0.035), (0, 2, 0.075), (1, 2, 0.1)];

#[derive(Clone, Copy, PartialEq, Debug)]
enum Path {
    Push,
    Tree,
    Event,
}

/// The zone tag of a member, given its site and its number.
type Tagging = fn(usize, usize) -> Option<usize>;

const BY_SITE: Tagging = |site, _| Some(site);
const UNTAGGED: Tagging = |_, _| None;

/// A `wan` cluster, in whose first site a member makes changes.
struct Cluster {
    world: World,
    sites: Vec<Vec<ProcessId>>,
    origin: ProcessId,
    path: Path,
    changes: u16,
}

impl Cluster {
    fn new(seed: u64, sizes: &[usize], tagging: Tagging, path: Path) -> Self {
        let mut world = World::new(Options {
            config: Config::wan(),
            ..Options::seeded(seed)
        });
        let places = sizes
            .iter()
            .enumerate()
            .flat_map(|(site, &size)| vec![site; size]);
        for (site, number) in places.zip(1..) {
            if let Some(zone) = tagging(site, number) {
                // The seed varies the order of the zones.
                world.set_zone(&format!("n{number}"), &format!("{seed}-{zone}"));
            }
        }
        let mut all = world.start_full(sizes.iter().sum());
        let sites = Vec::from_iter(sizes.iter().map(|&size| Vec::from_iter(all.drain(..size))));
        let origin = sites[0][seed as usize % sizes[0]];
        let mut cluster = Cluster {
            world,
            sites,
            origin,
            path,
            changes: 0,
        };
        for (one, other, delay) in DELAYS.into_iter().filter(|it| it.1 < sizes.len()) {
            let latency = Latency {
                median: seconds(delay),
                sigma: 0.1,
            };
            for (from, to) in cluster.directions(one, other) {
                cluster.world.set_link(
                    from,
                    to,
                    Link {
                        latency,
                        ..Link::LAN
                    },
                );
            }
        }
        cluster.world.keep_output();
        cluster.register(if path == Path::Tree { 40 } else { 1 });
        let metadata = cluster
            .world
            .process(origin)
            .node
            .own_metadata()
            .expect("a running node");
        assert_eq!(metadata.is_large(), path == Path::Tree);
        cluster.world.run_for(seconds(4.0));
        cluster
    }

    fn directions(&self, one: usize, other: usize) -> [(Hosts, Hosts); 2] {
        let hosts = |site: usize| {
            self.sites[site]
                .iter()
                .map(|&id| self.world.address(id))
                .collect()
        };
        [(hosts(one), hosts(other)), (hosts(other), hosts(one))]
    }

    fn lose(&mut self, one: usize, other: usize, share: f64) {
        for (from, to) in self.directions(one, other) {
            let (carried, effect) = (TransportFilter::Everything, Effect::Lose(share));
            self.world.add_rule(Rule {
                from,
                to,
                carried,
                effect,
            });
        }
    }

    fn register(&mut self, count: u16) {
        let put = |port: u16| {
            let name = format!("web{:x}", keyed_hash(port.into(), b""));
            ServiceChange::Put(ServiceInstance::new(name, port))
        };
        let changes = Vec::from_iter((1..=count).map(|it| put(self.changes + it)));
        self.changes += count;
        self.world
            .change_services(self.origin, &changes)
            .expect("valid instances");
    }

    /// Makes a change, and returns a test of whether a member has it.
    fn change(&mut self) -> impl Fn(&World, ProcessId) -> bool + use<> {
        let mut events = Vec::new();
        match self.path {
            Path::Push | Path::Tree => self.register(1),
            Path::Event => {
                events = self
                    .world
                    .publish(self.origin, Delivery::AtLeastOnce, vec![vec![7]])
            }
        }
        let origin = self.origin;
        move |world, id| {
            let version = |id| {
                let record = world
                    .process(id)
                    .node
                    .record_of(&world.process(origin).name)?;
                Some(record.current_metadata()?.version)
            };
            version(id) == version(origin)
                && (id == origin || events.iter().all(|it| world.process(id).store.has(it)))
        }
    }

    /// The time until the running members of the first `sites` have a new change.
    fn spread(&mut self, sites: usize) -> Duration {
        let (has, members) = (self.change(), self.sites[..sites].concat());
        let is_done = |world: &World| {
            members
                .iter()
                .all(|&id| !world.process(id).is_up() || has(world, id))
        };
        self.world
            .run_until(seconds(30.0), is_done)
            .expect("anti-entropy repairs the rest")
    }

    /// The copies of a new change that each member sends.
    fn copies(&mut self) -> Vec<u64> {
        let kind = if self.path == Path::Event {
            MessageKind::Events
        } else {
            MessageKind::News
        };
        let sent = |world: &World| {
            Vec::from_iter(world.up().map(|it| {
                let counts = it.node.stats().messages.iter();
                let copies = counts.filter(|&((direction, sent, by), _)| {
                    (direction, sent.counted_as(), by)
                        == (Direction::Sent, kind, Transport::Datagram)
                });
                copies.map(|(_, count)| count).sum::<u64>()
            }))
        };
        let before = sent(&self.world);
        assert!(self.spread(self.sites.len()) < seconds(0.6));
        self.world.run_for(seconds(2.0));
        sent(&self.world)
            .iter()
            .zip(before)
            .map(|(after, before)| after - before)
            .collect()
    }

    /// The bytes that members have reported as sent to other zones, and all their bytes, after a period more.
    fn bytes(mut self) -> [f64; 2] {
        self.world.run_for(seconds(1.0));
        let crossing = self
            .world
            .take_events()
            .into_iter()
            .filter_map(|it| match it.1 {
                Event::SentToOtherZones(bytes) => Some(bytes),
                _ => None,
            });
        let sent = |by| self.world.total(|it| it.bytes.get((Direction::Sent, by)));
        [
            crossing.sum(),
            sent(Transport::Datagram) + sent(Transport::Stream),
        ]
        .map(|it: u64| it as f64)
    }
}

const PATHS: [Path; 3] = [Path::Push, Path::Tree, Path::Event];

fn mean(seeds: u64, of: impl Fn(u64) -> f64) -> f64 {
    (1..=seeds).map(of).sum::<f64>() / seeds as f64
}

#[test]
fn a_change_reaches_each_zone_without_a_detour() {
    for path in PATHS {
        let time = |sizes, sites| {
            mean(10, |seed| {
                Cluster::new(seed, sizes, BY_SITE, path)
                    .spread(sites)
                    .as_secs_f64()
            })
        };
        let (alone, near, far) = (time(&[10], 1), time(&[10; 3], 1), time(&[10; 3], 3));
        println!("{path:?}: {alone:.4} s alone, {near:.4} s in its zone, {far:.4} s everywhere");
        assert!(near < 1.25 * alone && far < 0.09 + 1.5 * alone, "{path:?}");
    }
}

#[test]
fn most_bytes_of_a_change_stay_in_their_zone() {
    for path in PATHS {
        let share = mean(5, |seed| {
            let [mut idle, mut busy] =
                [(); 2].map(|()| Cluster::new(seed, &[10; 3], BY_SITE, path));
            // The probes of two runs differ by as many bytes as one change has.
            for _ in 0..10 {
                let _ = busy.change();
                busy.world.run_for(seconds(0.8));
            }
            idle.world.run_for(seconds(8.0));
            let (idle, busy) = (idle.bytes(), busy.bytes());
            (busy[0] - idle[0]) / (busy[1] - idle[1])
        });
        println!("{path:?}: {share:.2} of the bytes cross");
        assert!((0.05..0.3).contains(&share), "{path:?}");
    }
}

/// Asserts that a change reaches everybody within 2 s in 99 of 100 seeds. `prepare` may build the cluster
/// several times.
fn assert_survives(prepare: impl Fn(u64, &dyn Fn() -> Cluster) -> Cluster) {
    for sizes in [[10, 10, 10], [6, 3, 2]] {
        for path in PATHS {
            let time =
                |seed| prepare(seed, &|| Cluster::new(seed, &sizes, BY_SITE, path)).spread(3);
            let late = Vec::from_iter((1..=100).filter(|&seed| time(seed) > seconds(2.0)));
            assert!(late.len() <= 1, "{sizes:?}, {path:?}, seeds {late:?}");
        }
    }
}

#[test]
fn a_change_survives_the_death_of_its_carriers() {
    assert_survives(|_, build| {
        let (mut rehearsal, mut cluster) = (build(), build());
        let has = rehearsal.change();
        for site in &rehearsal.sites[1..] {
            let carrier = |world: &World| site.iter().copied().find(|&id| has(world, id));
            rehearsal
                .world
                .run_until(seconds(1.0), |it| carrier(it).is_some());
            cluster.world.fail_host(carrier(&rehearsal.world).unwrap());
        }
        cluster
    });
}

#[test]
fn a_pushed_change_reaches_the_survivors_of_a_zone() {
    let is_late = |&seed: &u64| {
        let mut cluster = Cluster::new(seed, &[8, 12], BY_SITE, Path::Push);
        cluster.sites[1].rotate_left(seed as usize % 12);
        for &victim in &cluster.sites[1][2..] {
            cluster.world.fail_host(victim);
        }
        cluster.spread(2) > seconds(2.0)
    };
    let late = Vec::from_iter((1..=100).filter(is_late));
    assert!(late.len() <= 1, "seeds {late:?}");
}

#[test]
fn late_copies_on_slow_links_cause_few_repeats() {
    let copies = mean(5, |seed| {
        let sent = Cluster::new(seed, &[10; 3], UNTAGGED, Path::Push).copies();
        sent.iter().sum::<u64>() as f64 / 30.0
    });
    assert!(copies < 8.0, "{copies} copies per member");
}

#[test]
fn a_change_goes_around_a_broken_link() {
    assert_survives(|seed, build| {
        let (mut cluster, (one, other, _)) = (build(), DELAYS[seed as usize % 3]);
        cluster.lose(one, other, 1.0);
        cluster.world.run_for(seconds((seed % 4 * 2) as f64));
        cluster
    });
}

/// In a busy cluster, probes have no room to repair every change.
#[test]
fn the_repeats_alone_take_a_change_around_a_broken_link() {
    for size in [1, 2, 8] {
        for seed in 1..=20 {
            let mut cluster = Cluster::new(seed, &[size; 3], BY_SITE, Path::Tree);
            cluster.lose(0, 2, 1.0);
            let repeated = 3 * Config::wan().push_gap + seconds(0.2);
            assert!(cluster.spread(3) < repeated, "zones of {size}, seed {seed}");
        }
    }
}

#[test]
fn small_zones_rarely_need_a_second_round() {
    for size in [2, 3] {
        let is_late = |&seed: &u64| {
            let mut cluster =
                Cluster::new(seed, &[3 * size], |_, number| Some(number % 3), Path::Push);
            cluster.lose(0, 0, 0.05);
            cluster.spread(1) > seconds(0.05)
        };
        assert!((1..=200).filter(is_late).count() <= 2, "zones of {size}");
    }
}

#[test]
fn a_change_survives_loss_between_all_sites() {
    assert_survives(|seed, build| {
        let mut cluster = build();
        DELAYS
            .into_iter()
            .for_each(|(one, other, _)| cluster.lose(one, other, 0.3));
        cluster.world.run_for(seconds((seed % 4 * 2) as f64));
        cluster
    });
}

#[test]
fn one_zone_changes_nothing() {
    let taggings: [Tagging; 2] = [|_, _| Some(0), |site, _| (site == 0).then_some(0)];
    for path in [Path::Push, Path::Event] {
        let run = |tagging| {
            let mut cluster = Cluster::new(1, &[10; 3], tagging, path);
            (cluster.copies(), cluster.spread(3))
        };
        taggings
            .into_iter()
            .for_each(|it| assert_eq!(run(it), run(UNTAGGED)));
    }
}

#[test]
fn odd_layouts_cost_about_as_much_as_no_zones() {
    let layouts: [(_, Tagging); 5] = [
        ("three zones", BY_SITE),
        ("a zone of one", |_, number| Some(usize::from(number == 2))),
        ("one zone per member", |_, number| Some(number)),
        ("zones of three", |_, number| Some(number / 3)),
        ("untagged members", |site, number| {
            (number % 3 > 0).then_some(site)
        }),
    ];
    for path in PATHS {
        let cost = |tagging| {
            mean(5, |seed| {
                Cluster::new(seed, &[10; 3], tagging, path)
                    .copies()
                    .iter()
                    .sum::<u64>() as f64
            })
        };
        let usual = cost(UNTAGGED);
        for (layout, tagging) in layouts {
            let ratio = cost(tagging) / usual;
            println!("{path:?}, {layout}: {ratio:.2} times the copies");
            assert!(ratio < 1.2, "{path:?}, {layout}");
        }
    }
}

#[test]
fn a_change_spreads_while_members_change_their_zone() {
    for path in PATHS {
        for seed in 1..=10 {
            let mut cluster = Cluster::new(seed, &[10; 3], BY_SITE, path);
            for (id, zone) in [
                (cluster.origin, 1),
                (cluster.sites[1][0], 0),
                (cluster.sites[2][0], 7),
            ] {
                let tags = [("zone".into(), format!("{seed}-{zone}"))].into();
                cluster.world.describe(id, &MetadataChange::Tags(tags));
                assert!(cluster.spread(3) < seconds(2.0), "{path:?}, seed {seed}");
            }
        }
    }
}

#[test]
fn the_cost_of_the_busiest_member_is_bounded() {
    for path in PATHS {
        for tagging in [BY_SITE, |_, number| Some(number / 5)] {
            let copies = Cluster::new(1, &[80; 3], tagging, path).copies();
            assert!(copies.iter().all(|&it| it <= 18), "{path:?}: {copies:?}");
        }
    }
}

#[test]
fn a_failed_zone_is_noticed_as_quickly_as_without_tags() {
    let time = |tagging| {
        mean(20, |seed| {
            let Cluster {
                mut world, sites, ..
            } = Cluster::new(seed, &[10; 3], tagging, Path::Push);
            sites[2].iter().for_each(|&id| world.fail_host(id));
            let is_noticed = |world: &World| {
                sites[2]
                    .iter()
                    .all(|&id| world.everyone_sees(id, Status::Suspect))
            };
            world
                .run_until(seconds(10.0), is_noticed)
                .unwrap()
                .as_secs_f64()
        })
    };
    let (tagged, untagged) = (time(BY_SITE), time(UNTAGGED));
    println!("suspect everywhere after {tagged:.2} s with tags, and {untagged:.2} s without");
    assert!(tagged < 1.1 * untagged);
}

#[test]
fn the_survivors_of_a_zone_hear_of_its_failures_as_soon_as_without_tags() {
    let time = |tagging: Tagging| {
        mean(20, |seed| {
            let mut world = World::new(Options::seeded(seed));
            for number in 1..=20 {
                if let Some(zone) = tagging(usize::from(number > 8), number) {
                    world.set_zone(&format!("n{number}"), &zone.to_string());
                }
            }
            let mut failed = world.start_full(20).split_off(8);
            world.run_for(seconds(10.0));

            failed.rotate_left(seed as usize % 12);
            failed.truncate(10);
            failed.iter().for_each(|&id| world.fail_host(id));
            let is_noticed = |world: &World| {
                let is_offered = |observer, id| world.status(observer, id) == Some(Status::Alive);
                let mut observers = world.up();
                observers.all(|observer| !failed.iter().any(|&id| is_offered(observer.id, id)))
            };
            let time = world.run_until(seconds(20.0), is_noticed);
            time.unwrap().as_secs_f64()
        })
    };

    let tagged = time(BY_SITE);
    let untagged = time(UNTAGGED);
    println!("noticed everywhere after {tagged:.2} s with tags, and {untagged:.2} s without");
    assert!(tagged < 1.1 * untagged);
}
