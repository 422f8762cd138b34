//! The faults, and the backends that clients must have during them.

use std::collections::BTreeSet;
use std::time::Duration;

use support::poll;

use super::Expected::{Hidden, Offered};
use super::clients::resolve;
use super::site::Site;
use super::{Backends, Situation, Step};

const FIVE_HOSTS: Situation = Situation {
    name: "",
    hosts: 5,
    spares: 0,
    flags: &[],
    before: [&[3, 4, 5], &[1, 2]],
    steps: &[],
};

/// A step during which all backends keep running.
const fn step(action: fn(&Site), dead: usize, [web, db]: Backends) -> Step {
    Step {
        action,
        dead: Some(dead),
        expected: [Offered(web), Offered(db)],
        lasts: Duration::ZERO,
        may_fail: false,
    }
}

/// A step in which backends stop or become unreachable.
const fn failure(action: fn(&Site), dead: usize, backends: Backends) -> Step {
    Step {
        may_fail: true,
        ..step(action, dead, backends)
    }
}

/// A failure after which n1 reaches nothing.
const fn isolation(action: fn(&Site), dead: usize, [web, db]: Backends) -> Step {
    Step {
        expected: [Hidden(web), Hidden(db)],
        ..failure(action, dead, [web, db])
    }
}

const fn healing(backends: Backends) -> Step {
    step(Site::heal, 0, backends)
}

impl Step {
    const fn lasting(self, seconds: u64) -> Self {
        Step {
            lasts: Duration::from_secs(seconds),
            ..self
        }
    }
}

/// The longest come first.
pub const SITUATIONS: &[Situation] = &[
    Situation {
        name: "the_gossip_of_all_hosts_is_blocked_for_a_minute",
        steps: &[
            step(|site| site.block(&[1, 2, 3, 4, 5]), 4, [&[3, 4, 5], &[1]]).lasting(60),
            healing(FIVE_HOSTS.before),
        ],
        ..FIVE_HOSTS
    },
    Situation {
        name: "gossip_is_blocked_host_by_host",
        steps: &[
            step(|site| site.block(&[5]), 1, [&[3, 4], &[1, 2]]).lasting(10),
            step(|site| site.block(&[4, 5]), 2, [&[3], &[1, 2]]).lasting(10),
            step(|site| site.block(&[3, 4, 5]), 3, [&[3, 4, 5], &[1, 2]]).lasting(10),
            step(|site| site.block(&[2, 3, 4, 5]), 4, [&[3, 4, 5], &[1]]),
            healing(FIVE_HOSTS.before),
        ],
        ..FIVE_HOSTS
    },
    Situation {
        name: "replacements_of_dead_hosts_join_one_by_one",
        hosts: 4,
        spares: 3,
        before: [&[2, 3, 4], &[4]],
        steps: &[
            isolation(|site| site.power_off(&[2, 3, 4]), 3, [&[2, 3, 4], &[4]]),
            step(|site| site.start_spare(5), 3, [&[5], &[]]).lasting(12),
            step(|site| site.start_spare(6), 3, [&[5, 6], &[]]).lasting(12),
            step(|site| site.start_spare(7), 3, [&[5, 6, 7], &[]]),
        ],
        ..FIVE_HOSTS
    },
    Situation {
        name: "routes_survive_an_outage_of_the_proxys_network",
        before: [&[3, 4, 5], &[2]],
        steps: &[
            isolation(Site::cut_off_first_host, 4, [&[3, 4, 5], &[2]]).lasting(30),
            healing([&[3, 4, 5], &[2]]),
        ],
        ..FIVE_HOSTS
    },
    Situation {
        name: "a_second_outage_soon_after_the_first_empties_no_answer",
        hosts: 4,
        before: [&[3, 4], &[2]],
        steps: &[
            isolation(Site::cut_off_first_host, 3, [&[3, 4], &[2]]),
            healing([&[3, 4], &[2]]).lasting(2),
            isolation(Site::cut_off_first_host, 3, [&[3, 4], &[2]]),
        ],
        ..FIVE_HOSTS
    },
    Situation {
        name: "a_backend_restarts_while_the_gossip_of_one_host_is_blocked",
        steps: &[
            step(|site| site.split(1), 4, [&[3, 4, 5], &[1]]),
            failure(|site| site.stop_backend(3), 4, [&[4, 5], &[1]]),
            step(|site| site.start_backend(3), 4, [&[3, 4, 5], &[1]]),
            healing(FIVE_HOSTS.before),
        ],
        ..FIVE_HOSTS
    },
    Situation {
        name: "the_gossip_of_two_hosts_in_five_is_blocked",
        before: [&[3, 4, 5], &[2, 3]],
        steps: &[
            step(|site| site.split(2), 3, [&[3, 4, 5], &[2]]),
            healing([&[3, 4, 5], &[2, 3]]),
        ],
        ..FIVE_HOSTS
    },
    Situation {
        name: "the_larger_pool_of_a_shared_route_loses_power",
        steps: &[failure(|site| site.power_off(&[3, 4, 5]), 3, [&[], &[1, 2]]).lasting(15)],
        ..FIVE_HOSTS
    },
    Situation {
        name: "an_exporter_does_not_vouch_for_a_dead_server_on_its_host",
        steps: &[
            failure(leave_only_exporters, 3, [&[], &[1, 2]]).lasting(3),
            failure(|site| site.start_backend(4), 3, [&[4], &[1, 2]]),
        ],
        ..FIVE_HOSTS
    },
    Situation {
        name: "a_dead_primary_does_not_return_when_its_successor_is_drained",
        before: [&[1], &[2, 3]],
        steps: &[
            step(|site| promote(site, 3), 0, [&[1], &[2, 3]]),
            failure(|site| site.power_off(&[3, 4, 5]), 3, [&[1], &[2]]),
            step(|site| promote(site, 2), 3, [&[1], &[2]]),
            step(drain_primary, 3, [&[1], &[]]),
        ],
        ..FIVE_HOSTS
    },
    Situation {
        name: "the_ephemeral_workers_of_a_controller_are_powered_off",
        flags: &["--ephemeral=1h"],
        before: [&[2, 3, 4, 5], &[5]],
        steps: &[isolation(
            |site| site.power_off(&[2, 3, 4, 5]),
            4,
            [&[2, 3, 4, 5], &[5]],
        )],
        ..FIVE_HOSTS
    },
    Situation {
        name: "a_sole_survivor_deploys_a_new_instance",
        hosts: 3,
        before: [&[2, 3], &[3]],
        steps: &[
            isolation(|site| site.power_off(&[2, 3]), 2, [&[2, 3], &[3]]),
            Step {
                expected: [Offered(&[1]), Hidden(&[3])],
                ..step(|site| site.register(1, "web", &[]), 2, [&[], &[]])
            },
        ],
        ..FIVE_HOSTS
    },
    Situation {
        name: "a_resolver_passes_over_a_name_server_that_has_lost_its_network",
        before: [&[5], &[3]],
        steps: &[
            isolation(Site::cut_off_first_host, 4, [&[5], &[3]]),
            isolation(move_db_out_of_sight, 4, [&[5], &[3]]),
        ],
        ..FIVE_HOSTS
    },
    Situation {
        name: "two_hosts_in_three_fall_silent",
        hosts: 3,
        before: [&[1, 2, 3], &[1]],
        steps: &[
            step(|site| site.freeze(&[2, 3]), 2, [&[1], &[1]]),
            healing([&[1, 2, 3], &[1]]),
        ],
        ..FIVE_HOSTS
    },
    Situation {
        name: "the_agent_stops_with_the_last_instance_of_a_service",
        hosts: 3,
        before: [&[1, 2], &[1]],
        steps: &[Step {
            dead: None,
            ..step(Site::stop_agent, 0, [&[2], &[1]])
        }],
        ..FIVE_HOSTS
    },
    Situation {
        name: "departed_drained_critical_and_forgotten_instances_are_not_offered",
        hosts: 6,
        before: [&[2, 3, 4, 5, 6], &[6]],
        steps: &[
            step(withdraw_and_isolate, 3, [&[6], &[6]]),
            healing([&[5, 6], &[6]]),
        ],
        ..FIVE_HOSTS
    },
    Situation {
        name: "a_minority_is_not_offered",
        before: [&[3, 4], &[4, 5]],
        steps: &[
            step(|site| site.split(3), 2, [&[3], &[]]),
            healing([&[3, 4], &[4, 5]]),
        ],
        ..FIVE_HOSTS
    },
    Situation {
        name: "the_other_half_is_not_offered",
        hosts: 4,
        before: [&[2, 3], &[3, 4]],
        steps: &[
            step(|site| site.split(2), 2, [&[2], &[]]),
            healing([&[2, 3], &[3, 4]]),
        ],
        ..FIVE_HOSTS
    },
    Situation {
        name: "the_other_member_of_a_pair_is_not_offered",
        hosts: 2,
        before: [&[1, 2], &[2]],
        steps: &[
            step(|site| site.split(1), 1, [&[1], &[]]),
            healing([&[1, 2], &[2]]),
        ],
        ..FIVE_HOSTS
    },
    Situation {
        name: "a_lossy_host_is_avoided_unless_it_has_the_only_instance",
        before: [&[3, 4, 5], &[5]],
        steps: &[
            step(|site| site.make_lossy(5), 0, [&[3, 4], &[5]]).lasting(3),
            step(
                |site| site.command(2, "wait --service web --healthy 3 --timeout 20s"),
                0,
                [&[3, 4], &[5]],
            ),
        ],
        ..FIVE_HOSTS
    },
];

fn leave_only_exporters(site: &Site) {
    let hosts = [3, 4, 5];
    hosts.iter().for_each(|&number| site.start_exporter(number));
    site.freeze(&hosts);
    hosts.iter().for_each(|&number| site.stop_backend(number));
}

fn promote(site: &Site, number: usize) {
    site.register(number, "db", &["primary"]);
    await_primaries(site, &[number]);
}

fn drain_primary(site: &Site) {
    site.command(2, "service disable db");
    await_primaries(site, &[]);
}

fn await_primaries(site: &Site, numbers: &[usize]) {
    let expected = Some(BTreeSet::from_iter(numbers.iter().copied()));
    if site.has_agent() {
        poll("the primary", || {
            (resolve("primary.db") == expected).then_some(())
        });
    }
}

/// The system's resolver must get the new address from the second name server.
fn move_db_out_of_sight(site: &Site) {
    site.command(3, "service remove db");
    site.register(4, "db", &[]);
    if site.has_agent() {
        poll("the move", || (site.look_up("db") == [4]).then_some(()));
        for _ in 0..20 {
            assert_eq!(site.look_up("db"), [4]);
        }
    }
}

fn withdraw_and_isolate(site: &Site) {
    site.command(3, "service disable web");
    site.command(4, "service report service:web critical");
    site.command(3, "wait --converged");
    site.command(4, "wait --converged");
    site.command(2, "leave");

    site.split(1);
    poll("the isolation", || (site.dead() == Some(4)).then_some(()));
    site.forget("n5");
}
