//! Service discovery during and after a gossip failure, for each kind of client on the host n1.
//!
//! Each situation runs twice: n1 is an agent with its clients, and n1 is an embedded node.

mod clients;
mod site;

use std::thread;
use std::time::{Duration, Instant};

use support::poll;

use self::clients::Client;
use self::site::{Observer, Site};
use crate::runner::Case;

const SERVICES: [&str; 2] = ["web", "db"];

/// The numbers of the hosts, for each of the [`SERVICES`].
type Backends = [&'static [usize]; 2];

struct Situation {
    name: &'static str,
    hosts: usize,
    before: Backends,
    fault: fn(&Site),
    /// The number of members that n1 then lists as dead, or `None` if its agent exits.
    dead: Option<usize>,
    during: Backends,
    /// The minimum duration of the fault.
    lasts: Duration,
    /// The backends after the healing, if they differ from those before.
    after: Option<Backends>,
}

const ONE_HOST: Situation = Situation {
    name: "the_gossip_of_one_host_is_blocked",
    hosts: 5,
    before: [&[3, 4, 5], &[1, 2]],
    fault: |site| site.split(1),
    dead: Some(4),
    during: [&[3, 4, 5], &[1]],
    lasts: Duration::ZERO,
    after: None,
};

const SITUATIONS: [Situation; 9] = [
    Situation {
        name: "the_gossip_of_all_hosts_is_blocked_for_a_minute",
        fault: Site::block_gossip,
        lasts: Duration::from_secs(60),
        ..ONE_HOST
    },
    ONE_HOST,
    Situation {
        name: "the_gossip_of_two_hosts_in_five_is_blocked",
        before: [&[3, 4, 5], &[2, 3]],
        fault: |site| site.split(2),
        dead: Some(3),
        during: [&[3, 4, 5], &[2]],
        ..ONE_HOST
    },
    Situation {
        name: "two_hosts_in_three_fall_silent",
        hosts: 3,
        before: [&[1, 2, 3], &[1]],
        fault: |site| site.freeze(&[2, 3]),
        dead: Some(2),
        during: [&[1], &[1]],
        ..ONE_HOST
    },
    Situation {
        name: "the_agent_stops_with_the_last_instance_of_a_service",
        hosts: 3,
        before: [&[1, 2], &[1]],
        fault: Site::stop_agent,
        dead: None,
        during: [&[2], &[1]],
        ..ONE_HOST
    },
    Situation {
        name: "departed_drained_critical_and_forgotten_instances_are_not_offered",
        hosts: 6,
        before: [&[2, 3, 4, 5, 6], &[6]],
        fault: |site| {
            site.command(3, "service disable web");
            site.command(4, "service add web --port 80 --check-ttl 1h");
            site.command(3, "wait --converged");
            site.command(4, "wait --converged");
            site.command(2, "leave");
            site.split(1);
            poll("the isolation", || (site.dead() == Some(4)).then_some(()));
            site.forget("n5");
        },
        dead: Some(3),
        during: [&[6], &[6]],
        after: Some([&[5, 6], &[6]]),
        ..ONE_HOST
    },
    Situation {
        name: "a_minority_is_not_offered",
        before: [&[3, 4], &[4, 5]],
        fault: |site| site.split(3),
        dead: Some(2),
        during: [&[3], &[]],
        ..ONE_HOST
    },
    Situation {
        name: "the_other_half_is_not_offered",
        hosts: 4,
        before: [&[2, 3], &[3, 4]],
        fault: |site| site.split(2),
        dead: Some(2),
        during: [&[2], &[]],
        ..ONE_HOST
    },
    Situation {
        name: "the_other_member_of_a_pair_is_not_offered",
        hosts: 2,
        before: [&[1, 2], &[2]],
        dead: Some(1),
        during: [&[1], &[]],
        ..ONE_HOST
    },
];

pub fn cases() -> impl Iterator<Item = Case> {
    SITUATIONS.into_iter().map(|situation| Case {
        name: format!("doubt::{}", situation.name),
        run: Box::new(move || {
            thread::scope(|scope| {
                if situation.dead.is_some() {
                    scope.spawn(|| situation.run(Observer::Embedded));
                }
                situation.run(Observer::Agent);
            });
        }),
    })
}

impl Situation {
    fn run(&self, observer: Observer) {
        let site = Site::start(self.hosts, self.before, observer);
        site.lab.hosts[0].inside(|| {
            let mut clients = clients::start(&site);
            poll("the first lists", || {
                sample(&mut clients, self.before).then_some(())
            });

            // The others have nobody to ask once the agent has exited.
            clients.retain(|client| self.dead.is_some() || client.outlasts_agent);
            let mut have = |expected| {
                let all_match = sample(&mut clients, expected);
                clients.iter().for_each(|client| self.assert_served(client));
                all_match
            };

            (self.fault)(&site);
            let began = Instant::now();
            poll("the lists during the fault", || {
                let is_judged = site.dead() == self.dead;
                (have(self.during) && is_judged).then_some(())
            });
            while began.elapsed() < self.lasts {
                assert!(have(self.during));
            }

            if self.dead.is_some() {
                site.heal();
                poll("the lists after the healing", || {
                    let has_healed = site.dead() == Some(0);
                    (have(self.after.unwrap_or(self.before)) && has_healed).then_some(())
                });
            }
        });
    }

    /// A service that keeps a backend must never fail a request, not even briefly.
    fn assert_served(&self, client: &Client) {
        let is_served = client
            .latest
            .as_ref()
            .is_some_and(|hosts| !hosts.is_empty());
        assert!(
            is_served || self.during[client.service].is_empty(),
            "{client}"
        );
    }
}

/// Asks all clients, and returns whether they have the `expected` backends.
fn sample(clients: &mut [Client], expected: Backends) -> bool {
    // Faster sampling would starve the agents of other tests.
    thread::sleep(Duration::from_millis(300));
    clients.iter_mut().for_each(Client::ask);
    clients.iter().all(|client| {
        client
            .latest
            .as_ref()
            .is_some_and(|hosts| hosts.iter().eq(expected[client.service]))
    })
}
