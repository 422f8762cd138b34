//! A bad link between sites harms nobody inside a site.

use rumord::member::Status;
use rumord::protocol::{Config, EventKind};
use rumord::time::Instant;
use rumord_sim::net::rules::{Effect, Hosts, Rule, TransportFilter};
use rumord_sim::{Latency, Link, Options, ProcessId, Restart, RuleId, World};

use crate::support::seconds;

/// The one-way delay between each two sites, in seconds.
const DELAYS: [(usize, usize, f64); 3] = [(0, 1, 0.035), (0, 2, 0.075), (1, 2, 0.1)];
/// The interval at which the views are sampled, in seconds.
const SAMPLE: f64 = 0.05;

#[derive(Clone, Copy, PartialEq, Debug)]
enum Tags {
    Zone,
    None,
}

/// A `wan` cluster of up to three sites.
struct Sites {
    world: World,
    members: Vec<Vec<ProcessId>>,
    rules: Vec<RuleId>,
    case: String,
    /// For each site, whether a member listed all of that site as alive, per member and sample.
    samples: Vec<Vec<bool>>,
}

impl Sites {
    fn new(seed: u64, sizes: &[usize], tags: Tags) -> Self {
        let mut world = World::new(Options {
            config: Config::wan(),
            ..Options::seeded(seed)
        });
        world.enable_watches();
        let zones = sizes
            .iter()
            .zip(["a", "b", "c"])
            .flat_map(|(&size, zone)| vec![zone; size]);
        for (zone, number) in zones.zip(1..).filter(|_| tags == Tags::Zone) {
            world.set_zone(&format!("n{number}"), zone);
        }
        let mut all = world.start_full(sizes.iter().sum());
        let mut sites = Sites {
            world,
            members: sizes
                .iter()
                .map(|&size| all.drain(..size).collect())
                .collect(),
            rules: Vec::new(),
            case: format!("{sizes:?}, tags {tags:?}, seed {seed}"),
            samples: vec![Vec::new(); sizes.len()],
        };
        for (one, other, delay) in DELAYS.into_iter().filter(|it| it.1 < sizes.len()) {
            let latency = Latency {
                median: seconds(delay),
                sigma: 0.1,
            };
            for (from, to) in sites.directions(one, other) {
                sites.world.set_link(
                    from,
                    to,
                    Link {
                        latency,
                        ..Link::LAN
                    },
                );
            }
        }
        sites.world.run_for(seconds(20.0));
        sites
    }

    fn directions(&self, one: usize, other: usize) -> [(Hosts, Hosts); 2] {
        let hosts = |site: usize| {
            self.members[site]
                .iter()
                .map(|&id| self.world.address(id))
                .collect()
        };
        [(hosts(one), hosts(other)), (hosts(other), hosts(one))]
    }

    /// Loses `share` of the packets between the last site and each of the `others`.
    fn impair(&mut self, others: &[usize], share: f64) {
        for &other in others {
            for (from, to) in self.directions(other, self.members.len() - 1) {
                let (carried, effect) = (TransportFilter::Everything, Effect::Lose(share));
                self.rules.push(self.world.add_rule(Rule {
                    from,
                    to,
                    carried,
                    effect,
                }));
            }
        }
    }

    fn repair(&mut self) {
        self.rules
            .drain(..)
            .for_each(|it| self.world.remove_rule(it));
    }

    fn observe(&mut self, length: f64) {
        for _ in 0..(length / SAMPLE) as usize {
            self.world.run_for(seconds(SAMPLE));
            for (site, samples) in self.members.iter().zip(&mut self.samples) {
                let is_alive = |id, other| self.world.status(id, other) == Some(Status::Alive);
                samples.extend(
                    site.iter()
                        .map(|&id| site.iter().all(|&it| is_alive(id, it))),
                );
            }
        }
    }

    /// Impairs links for `length`, and asserts that the cluster recovers. Returns the share of the time
    /// for which the worst site listed all of its members as alive.
    fn survive(mut self, others: &[usize], share: f64, length: f64) -> f64 {
        self.impair(others, share);
        self.observe(length);
        self.repair();
        self.observe(20.0);
        self.case += &format!(", loss {share} for {length} s");
        self.assert_recovered();
        let whole = |it: &Vec<bool>| it.iter().filter(|&&it| it).count() as f64 / it.len() as f64;
        self.samples.iter().map(whole).fold(1.0, f64::min)
    }

    /// Asserts that all members are alive, and that no site has declared one of its own dead.
    fn assert_recovered(&self) {
        let case = &self.case;
        for site in &self.members {
            let deaths = site.iter().flat_map(|&id| {
                self.world
                    .member_events_of(id, EventKind::MemberDead, Instant::ORIGIN)
            });
            let mut inside = deaths.filter(|it| site.contains(&it.observer));
            assert_eq!(inside.next().map(|it| (it.at, it.event)), None, "{case}");
        }
        assert!(self.world.all_alive(), "{case}");
    }
}

/// Runs one fault with several seeds, and returns the mean result of [`Sites::survive`].
fn availability(sizes: &[usize], tags: Tags, others: &[usize], share: f64, length: f64) -> f64 {
    let runs = [1, 2, 3].map(|seed| Sites::new(seed, sizes, tags).survive(others, share, length));
    let mean = runs.iter().sum::<f64>() / runs.len() as f64;
    println!(
        "{sizes:?}, tags {tags:?}, loss {share} for {length} s: {:.3} %",
        100.0 * mean
    );
    mean
}

#[test]
fn a_small_tagged_site_survives_any_loss_on_its_link() {
    for (sizes, share) in [
        ([17, 3], 0.6),
        ([17, 2], 0.4),
        ([17, 2], 0.8),
        ([10, 5], 0.9),
        ([2, 2], 0.7),
    ] {
        assert!(availability(&sizes, Tags::Zone, &[0], share, 120.0) >= 0.999);
    }
}

#[test]
fn a_site_survives_when_only_a_third_site_reaches_it() {
    assert!(availability(&[12, 1, 3], Tags::Zone, &[0], 1.0, 120.0) >= 0.999);
    assert!(availability(&[12, 1, 3], Tags::None, &[0], 1.0, 120.0) >= 0.99);
}

#[test]
fn a_site_survives_heavy_loss_on_its_links_even_without_tags() {
    assert!(availability(&[13, 12, 5], Tags::Zone, &[0, 1], 0.5, 120.0) >= 0.999);
    assert!(availability(&[13, 12, 5], Tags::None, &[0, 1], 0.5, 120.0) >= 0.99);
    assert!(availability(&[17, 3], Tags::None, &[0], 0.6, 120.0) >= 0.99);
}

#[test]
fn a_node_does_not_evict_a_member_that_it_reaches_itself() {
    for seed in 1..=10 {
        let mut sites = Sites::new(seed, &[8, 1, 1], Tags::None);
        let (tester, member) = (sites.members[1][0], sites.members[2][0]);
        sites.impair(&[0], 0.7);
        for _ in 0..6 {
            sites.world.pause(member, seconds(3.0));
            sites.world.run_for(seconds(20.0));
        }
        assert_eq!(
            sites.world.process(tester).node.stats().evictions,
            0,
            "seed {seed}"
        );
    }
}

#[test]
fn the_end_of_a_short_cut_harms_no_neighbour() {
    for length in [3.0, 5.0, 8.0, 11.0, 12.0, 13.0, 14.0, 15.0] {
        assert!(availability(&[5, 5, 5], Tags::Zone, &[0, 1], 1.0, length) >= 0.999);
        assert!(availability(&[5, 5, 5], Tags::None, &[0, 1], 1.0, length) >= 0.99);
    }
}

#[test]
fn a_site_survives_the_return_of_members_that_it_no_longer_knows() {
    for seed in 1..=20 {
        let mut world = World::new(Options::seeded(seed));
        let forgetful = Config {
            dead_retention: seconds(60.0),
            ..Config::lan()
        };
        for name in ["n1", "n2", "n3"] {
            world.set_config(name, forgetful.clone());
        }
        let nodes = world.start_full(6);
        let rules = world.partition(&nodes[..3]);
        world.run_for(seconds(160.0));
        rules.into_iter().for_each(|it| world.remove_rule(it));
        let repaired = world.now();
        assert!(world.run_until(seconds(30.0), World::all_alive).is_some());
        for &id in &nodes[..3] {
            assert_eq!(
                world
                    .member_events_of(id, EventKind::MemberDead, repaired)
                    .count(),
                0,
                "seed {seed}"
            );
        }
    }
}

#[test]
fn a_pause_at_the_end_of_a_cut_is_tolerated() {
    for (seed, before_repair) in (1..).zip([0.0, 0.5, 3.0]) {
        let mut sites = Sites::new(seed, &[8, 2], Tags::Zone);
        sites.impair(&[0], 1.0);
        sites.world.run_for(seconds(30.0));
        sites.world.pause(sites.members[1][0], seconds(7.0));
        sites.world.run_for(seconds(before_repair));
        sites.repair();
        sites.world.run_for(seconds(30.0));
        sites.assert_recovered();
    }
}

#[test]
fn a_site_of_two_survives_a_stop_and_start_behind_a_lossy_link() {
    for seed in 1..=6 {
        let mut sites = Sites::new(seed, &[8, 2], Tags::Zone);
        sites.impair(&[0], 0.6);
        sites.world.run_for(seconds(10.0));
        let stopped = sites.members[1][1];
        sites.world.leave(stopped, seconds(2.0));
        sites.world.run_for(seconds(3.0));
        sites.world.exit(stopped);
        sites.world.run_for(seconds(20.0));
        sites.members[1][1] = sites.world.restart(stopped, Restart::default());
        sites.world.run_for(seconds(120.0));
        sites.repair();
        sites.world.run_for(seconds(20.0));
        sites.assert_recovered();
    }
}

#[test]
fn a_site_survives_a_long_cut_that_turns_into_loss() {
    for (seed, share) in (1..).zip([0.5, 0.7, 0.9]) {
        let mut sites = Sites::new(seed, &[8, 2], Tags::Zone);
        sites.impair(&[0], 1.0);
        sites.world.run_for(seconds(120.0));
        sites.repair();
        assert!(sites.survive(&[0], share, 300.0) >= 0.999);
    }
}

#[test]
fn a_lossy_host_is_evicted_although_its_only_neighbour_is_dead() {
    let Sites {
        mut world, members, ..
    } = Sites::new(1, &[8, 2], Tags::Zone);
    world.fail_host(members[1][0]);
    world.run_for(seconds(75.0));
    world.lose(members[1][1], 0.8);
    let evicted = world.run_until(seconds(60.0), |world| world.total(|it| it.evictions) > 0);
    assert!(evicted.is_some());
}

#[test]
fn a_lossy_host_is_evicted_from_a_site_of_any_size() {
    for tags in [Tags::Zone, Tags::None] {
        for (seed, size) in (1..).zip([1, 2, 3, 10]) {
            let Sites {
                mut world,
                members,
                case,
                ..
            } = Sites::new(seed, &[17, size], tags);
            let lossy = members[1][0];
            world.lose(lossy, 0.8);
            let evicted = world.run_until(seconds(60.0), |world| {
                world.everyone_marks_dead(lossy) && world.total(|it| it.evictions) > 0
            });
            assert!(evicted.is_some(), "{case}");
        }
    }
}

#[test]
fn a_host_that_dies_during_a_cut_is_dead_everywhere_soon_after_the_repair() {
    for tags in [Tags::Zone, Tags::None] {
        for (seed, length) in (1..).zip([2.0, 8.0, 13.0, 40.0]) {
            let mut sites = Sites::new(seed, &[5, 5, 5], tags);
            let failed = [sites.members[0][0], sites.members[2][0]];
            sites.impair(&[0, 1], 1.0);
            sites.world.run_for(seconds(1.0));
            failed.iter().for_each(|&id| sites.world.fail_host(id));
            sites.world.run_for(seconds(length));
            sites.repair();
            // The verdict itself takes about 14 s.
            sites
                .world
                .run_for(seconds(f64::max(14.0 - length, 0.0) + 5.0));
            let are_buried = failed.iter().all(|&id| sites.world.everyone_marks_dead(id));
            assert!(are_buried && sites.world.all_alive(), "{}", sites.case);
        }
    }
}

#[test]
fn tags_barely_delay_the_suspicion_of_a_failed_neighbour() {
    let mean = |tags| {
        let times = (1..=30).map(|seed| {
            let Sites {
                mut world, members, ..
            } = Sites::new(seed, &[5, 5, 5], tags);
            let (failed, neighbours) = members[0].split_first().unwrap();
            world.fail_host(*failed);
            let noticed = world.run_until(seconds(10.0), |world| {
                neighbours
                    .iter()
                    .all(|&id| world.status(id, *failed) == Some(Status::Suspect))
            });
            noticed.unwrap().as_secs_f64()
        });
        times.sum::<f64>() / 30.0
    };
    let (tagged, untagged) = (mean(Tags::Zone), mean(Tags::None));
    println!("suspect in its site after {tagged:.3} s with tags, and {untagged:.3} s without");
    assert!(tagged < 1.1 * untagged);
}

#[test]
fn distance_alone_causes_no_back_off() {
    for (seed, sizes) in (1..).zip([[5, 5, 5], [1, 20, 3]]) {
        let mut world = Sites::new(seed, &sizes, Tags::Zone).world;
        for _ in 0..120 {
            world.run_for(seconds(1.0));
            assert!(world.up().all(|it| it.node.probe_load().backoff == 1));
        }
    }
}

#[test]
fn a_flapping_link_lengthens_no_allowance() {
    for sizes in [[3, 3], [10, 10], [20, 3]] {
        let mut sites = Sites::new(1, &sizes, Tags::Zone);
        for length in [1.2, 2.5, 4.0].repeat(15) {
            sites.impair(&[0], 1.0);
            sites.world.run_for(seconds(length));
            sites.repair();
            sites.world.run_for(seconds(4.87));
        }

        assert!(sites.world.total(|stats| stats.refutations) > 20);
        for process in sites.world.up() {
            let allowance = process.node.allowance(&process.name).unwrap();
            assert_eq!(
                allowance.longest_stall, None,
                "{} of {}",
                process.name, sites.case
            );
        }
    }
}
