//! Service discovery while members are missing, for each kind of client on the host n1.
//!
//! Each situation runs twice: n1 is an agent with its clients, and n1 is an embedded node.

mod clients;
mod site;
mod situations;

use std::thread;
use std::time::{Duration, Instant};

use support::poll;

use self::clients::Client;
use self::site::{Observer, Site};
use self::situations::SITUATIONS;
use crate::runner::Case;

const SERVICES: [&str; 2] = ["web", "db"];

/// The numbers of the hosts, for each of the [`SERVICES`].
type Backends = [&'static [usize]; 2];

struct Situation {
    name: &'static str,
    hosts: usize,
    /// The number of further hosts, which have no agent yet.
    spares: usize,
    /// Further flags for the agents of n2 and later hosts.
    flags: &'static [&'static str],
    before: Backends,
    steps: &'static [Step],
}

/// An action, and the state that must follow.
struct Step {
    action: fn(&Site),
    /// The number of members that n1 then lists as dead, or `None` if its agent exits.
    dead: Option<usize>,
    /// The result for each of the [`SERVICES`].
    expected: [Expected; 2],
    /// The minimum time until the next step.
    lasts: Duration,
    /// Whether backends stop, so that requests may fail until the clients have the expected result.
    may_fail: bool,
}

#[derive(Clone, Copy, Debug)]
enum Expected {
    /// Every client calls these hosts.
    Offered(&'static [usize]),
    /// n1 is isolated and reaches none of these hosts. Lookups fail, and other clients keep them.
    Hidden(&'static [usize]),
}

pub fn cases() -> impl Iterator<Item = Case> {
    SITUATIONS.iter().map(|situation| Case {
        name: format!("doubt::{}", situation.name),
        run: Box::new(move || {
            thread::scope(|scope| {
                if situation.steps.iter().all(|step| step.dead.is_some()) {
                    scope.spawn(|| situation.run(Observer::Embedded));
                }
                situation.run(Observer::Agent);
            });
        }),
    })
}

impl Situation {
    fn run(&self, observer: Observer) {
        let site = Site::start(self, observer);
        site.lab.hosts[0].inside(|| {
            let mut clients = clients::start(&site);
            let mut previous = self.before.map(Expected::Offered);
            poll("the first lists", || {
                sample(&mut clients, previous).then_some(())
            });

            for step in self.steps {
                // The others have nobody to ask once the agent has exited.
                clients.retain(|client| step.dead.is_some() || client.outlasts_agent);
                step.run(&site, &mut clients, previous);
                previous = step.expected;
            }
        });
    }
}

impl Step {
    fn run(&self, site: &Site, clients: &mut [Client], previous: [Expected; 2]) {
        println!("expecting {:?}", self.expected);
        let mut all_match = || {
            let all_match = sample(clients, self.expected);
            for client in &*clients {
                self.assert_served(client, previous);
            }
            all_match
        };

        (self.action)(site);
        let began = Instant::now();
        poll("the expected lists", || {
            let is_judged = site.dead() == self.dead;
            (all_match() && is_judged).then_some(())
        });
        while began.elapsed() < self.lasts {
            assert!(all_match());
        }
    }

    /// A service that keeps a backend must never lose its route, nor fail a request while its backends run.
    fn assert_served(&self, client: &Client, previous: [Expected; 2]) {
        let states = [previous, self.expected].map(|all| client.wanted(all));
        if states.iter().any(|wanted| wanted.hosts.is_empty()) {
            return;
        }

        let may_fail = self.may_fail || states.iter().any(|wanted| wanted.is_hidden);
        let is_served = match &client.latest {
            Some(hosts) => !hosts.is_empty(),
            None => may_fail,
        };
        assert!(is_served, "{client}");
    }
}

/// Asks all clients, and returns whether they have the `expected` backends.
fn sample(clients: &mut [Client], expected: [Expected; 2]) -> bool {
    // Faster sampling would starve the agents of other tests.
    thread::sleep(Duration::from_millis(300));
    clients.iter_mut().for_each(Client::ask);
    clients.iter().all(|client| client.has(expected))
}
