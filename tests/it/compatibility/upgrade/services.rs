//! Service traffic. Lookups must offer exactly the healthy instances, while other instances keep changing.
//!
//! Each host has these instances, which together are too large to gossip inline:
//!
//! | Service | State |
//! |---|---|
//! | `plain` | Only a name and a port |
//! | `web` | Several healthy instances with tags, and a critical one |
//! | `job` | Instances that are registered, changed and removed all the time |

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::RangeInclusive;
use std::sync::{Mutex, RwLock};

use serde_json::{Value, json};
use support::{Agent, poll};

use super::{Hosts, NAMES, get_json};

const PLAIN_PORT: u64 = 80;
const WEB_PORTS: RangeInclusive<u64> = 1001..=1030;
const CRITICAL_PORT: u64 = 1031;
const JOB_PORTS: RangeInclusive<u64> = 2001..=2007;

/// The expected lookup results for a host's services `plain` and `web`.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Offer {
    Healthy,
    Nothing,
    /// Either of those, because a change is spreading.
    Changing,
}

/// The tag and health of a host's jobs, by port.
type Jobs = BTreeMap<u64, (String, String)>;

pub(super) struct Services {
    /// A lookup holds this lock, so that its expectation applies from the request to the answer.
    offers: RwLock<[Offer; 3]>,
    jobs: [Mutex<Jobs>; 3],
}

fn put(agent: &Agent, path: &str, body: &Value) {
    let response = agent.put(path, &body.to_string()).unwrap();
    assert!(response.status < 300, "{path}: {}", response.body);
}

/// Registers an instance with an incompressible tag, and returns that tag.
fn register(agent: &Agent, service: &str, port: u64, revision: usize, health: &str) -> String {
    let hasher = BuildHasherDefault::<DefaultHasher>::new();
    let [high, low] = [0, 1].map(|half| hasher.hash_one((port, revision, half)));
    let tag = format!("build={high:016x}{low:016x}");

    let id = format!("{service}-{port}");
    let checks = [json!({"ttl": "1h", "status": health})];
    let definition = json!({"name": service, "port": port, "tags": [tag], "checks": checks});
    put(
        agent,
        &format!("/v1/self/services/{id}?persist"),
        &definition,
    );
    report(agent, &format!("service:{id}"), health);
    tag
}

fn report(agent: &Agent, check: &str, health: &str) {
    let path = format!("/v1/self/checks/{check}");
    put(agent, &path, &json!({ "status": health }));
}

/// The instances of `host` in the answer to a lookup, with their ports.
fn instances_of(catalog: &Value, host: usize) -> impl Iterator<Item = (u64, &Value)> {
    let all = catalog["instances"].as_array().unwrap().iter();
    all.filter(move |instance| instance["member"] == NAMES[host])
        .map(|instance| (instance["port"].as_u64().unwrap(), instance))
}

/// What a lookup with `passing` offers of `host`. The error has the ports of any other selection.
fn offer_in(catalog: &Value, host: usize) -> Result<Offer, BTreeSet<u64>> {
    let ports = instances_of(catalog, host).map(|(port, _)| port);
    let ports = BTreeSet::from_iter(ports.filter(|port| !JOB_PORTS.contains(port)));

    if ports.is_empty() {
        Ok(Offer::Nothing)
    } else if ports == WEB_PORTS.chain([PLAIN_PORT]).collect() {
        Ok(Offer::Healthy)
    } else {
        Err(ports)
    }
}

impl Services {
    /// Registers the lasting instances and a node check on each host.
    pub(super) fn start(hosts: &Hosts) -> Self {
        hosts.for_each(|_, agent| {
            let plain = json!({ "port": PLAIN_PORT });
            put(agent, "/v1/self/services/plain?persist", &plain);
            for port in WEB_PORTS {
                register(agent, "web", port, 0, "passing");
            }
            register(agent, "web", CRITICAL_PORT, 0, "critical");

            let check = json!({"Name": "disk", "TTL": "1h", "Status": "passing"});
            put(agent, "/v1/agent/check/register", &check);
        });

        let services = Services {
            offers: RwLock::new([Offer::Changing; 3]),
            jobs: Default::default(),
        };
        for host in 0..NAMES.len() {
            services.await_offer(hosts, host, Offer::Healthy);
        }
        services
    }

    pub(super) fn expect(&self, host: usize, offer: Offer) {
        self.offers.write().unwrap()[host] = offer;
    }

    /// Waits until every agent makes `offer` of `host`, and expects it from then on.
    pub(super) fn await_offer(&self, hosts: &Hosts, host: usize, offer: Offer) {
        hosts.for_each(|reader, agent| {
            let what = format!("{offer:?} of {} at {}", NAMES[host], NAMES[reader]);
            poll(&what, || {
                let catalog = get_json(agent, "/v1/services?passing");
                (offer_in(&catalog, host) == Ok(offer)).then_some(())
            });
        });
        self.expect(host, offer);
    }

    /// Fails the node check of `host`, which withdraws all of its instances, and lets it pass again.
    pub(super) fn fail_node_check(&self, hosts: &Hosts, host: usize) {
        // No later change may repair the loss of these.
        let _paused = self.jobs[host].lock().unwrap();

        for (health, offer) in [("critical", Offer::Nothing), ("passing", Offer::Healthy)] {
            self.expect(host, Offer::Changing);
            hosts.with(host, |agent| report(agent, "disk", health));
            self.await_offer(hosts, host, offer);
        }
    }

    /// Changes one job on every running host.
    pub(super) fn change(&self, hosts: &Hosts, round: usize) {
        let port = JOB_PORTS.cycle().nth(round).unwrap();
        let health = ["passing", "critical", "warning"][round % 3];

        hosts.for_each(|host, agent| {
            let mut jobs = self.jobs[host].lock().unwrap();
            match (jobs.get_mut(&port), round % 4) {
                (Some(_), 0) => {
                    let path = format!("/v1/self/services/job-{port}");
                    let answer = agent.client().send("DELETE", &path, &[], None).unwrap();
                    assert_eq!(answer.status, 204, "{}", answer.body);
                    jobs.remove(&port);
                }
                (Some((_, reported)), 1 | 2) => {
                    report(agent, &format!("service:job-{port}"), health);
                    *reported = health.into();
                }
                _ => {
                    let tag = register(agent, "job", port, round, health);
                    jobs.insert(port, (tag, health.into()));
                }
            }
        });
    }

    /// Checks a lookup at every running agent.
    pub(super) fn look_up(&self, hosts: &Hosts) {
        hosts.for_each(|_, agent| assert!(self.try_lookup(agent), "a lookup was refused"));
    }

    /// Checks the first lookup that a new process answers. It may refuse them until it has rejoined.
    pub(super) fn look_up_while_starting(&self, agent: &Agent) {
        poll("a lookup", || self.try_lookup(agent).then_some(()));
    }

    /// Returns whether `agent` has answered.
    fn try_lookup(&self, agent: &Agent) -> bool {
        let offers = self.offers.read().unwrap();
        let Some(catalog) = agent.client().json("/v1/services?passing") else {
            return false;
        };

        for (host, &expected) in offers.iter().enumerate() {
            let offer = offer_in(&catalog, host);
            assert!(
                offer == Ok(expected) || (offer.is_ok() && expected == Offer::Changing),
                "{} offers {offer:?} of {} instead of {expected:?}",
                agent.http,
                NAMES[host],
            );
        }
        true
    }

    /// Checks that every agent has the latest jobs, and computes the same ring.
    pub(super) fn assert_agreement(&self, hosts: &Hosts) {
        // This pauses the changes.
        let expected = self.jobs.each_ref().map(|jobs| jobs.lock().unwrap());
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        let mut rings = BTreeSet::new();

        hosts.for_each(|reader, agent| {
            for (host, expected) in expected.iter().enumerate() {
                let what = format!("the jobs of {} at {}", NAMES[host], NAMES[reader]);
                poll(&what, || {
                    let catalog = get_json(agent, "/v1/services?service=job");
                    let jobs = instances_of(&catalog, host)
                        .map(|(port, job)| (port, (text(&job["tags"][0]), text(&job["health"]))));
                    (Jobs::from_iter(jobs) == **expected).then_some(())
                });
            }

            let owner = |key| {
                let ring = get_json(agent, &format!("/v1/ring/key-{key}?service=web"));
                text(&ring["owners"][0]["name"])
            };
            rings.insert(Vec::from_iter((0..20).map(owner)));
        });
        assert_eq!(rings.len(), 1, "{rings:?}");
    }
}
