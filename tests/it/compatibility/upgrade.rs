//! A rolling upgrade from the last release, under service, event and lock traffic.
//!
//! Each kind of traffic has a thread, which sends requests to every running agent and checks the answers.

mod events;
mod locks;
mod services;

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, RwLock};
use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use support::locks::voters;
use support::tools::clean;
use support::{Agent, Cluster, SetOnDrop, binary, poll, release};

use self::events::Events;
use self::locks::Locks;
use self::services::{Offer, Services};
use super::get_json;

const NAMES: [&str; 3] = ["n1", "n2", "n3"];
const ZONES: [&str; 3] = ["a", "a", "b"];
/// How each host's old agent ends: by an announced restart, a crash or a leave.
const ENDS: [Signal; 3] = [Signal::USR2, Signal::KILL, Signal::TERM];

/// The agents. A slot is empty while its agent is being replaced.
struct Hosts([RwLock<Option<Agent>>; 3]);

impl Hosts {
    /// Runs `action` with the agent of `host` if there is one, and keeps it from being stopped meanwhile.
    fn with<T>(&self, host: usize, action: impl FnOnce(&Agent) -> T) -> Option<T> {
        self.0[host].read().unwrap().as_ref().map(action)
    }

    /// Calls `action` with each running agent and its index.
    fn for_each(&self, mut action: impl FnMut(usize, &Agent)) {
        for host in 0..NAMES.len() {
            self.with(host, |agent| action(host, agent));
        }
    }
}

struct Upgrade {
    cluster: Cluster,
    hosts: Hosts,
    events: Events,
    locks: Locks,
    services: Services,
    /// The completed rounds of each kind of traffic.
    rounds: [AtomicUsize; 4],
    /// The unknown messages that each agent counted while it started. A voter's connection counts as one
    /// until the agent's lock service listens.
    unknown_at_start: Mutex<[f64; 3]>,
}

fn rejected(agent: &Agent, reason: &str) -> f64 {
    agent.metric("rumord_rejected_total", &[reason])
}

impl Upgrade {
    fn start(cluster: Cluster) -> Self {
        let cluster = cluster.voters(3).program(&release::last_program());
        let agents: [Agent; 3] = cluster.start();
        for (agent, zone) in agents.iter().zip(ZONES) {
            // These are more tags than one record holds.
            let shards = String::from_iter((0..300).map(|n| format!(" shard.{n}=owned")));
            clean(&agent.command_line(&format!("tags set --persist zone={zone}{shards}")));
        }
        voters(&agents[0], &["init", "n1", "n2", "n3"]);

        let locks = Locks::start(&agents[0]);
        let hosts = Hosts(agents.map(|agent| RwLock::new(Some(agent))));
        Upgrade {
            services: Services::start(&hosts),
            events: Events::default(),
            rounds: Default::default(),
            unknown_at_start: Mutex::default(),
            cluster,
            hosts,
            locks,
        }
    }

    fn send_traffic(&self, kind: usize, is_done: &AtomicBool) {
        for round in (0..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
            match kind {
                0 => self.events.publish(&self.hosts, round),
                1 => self.locks.take_turns(&self.hosts),
                2 => self.services.change(&self.hosts, round),
                _ => self.services.look_up(&self.hosts),
            }
            self.rounds[kind].fetch_add(1, Ordering::Relaxed);
            thread::sleep(Duration::from_millis(100));
        }
    }

    fn await_more_traffic(&self) {
        let count = |rounds: &AtomicUsize| rounds.load(Ordering::Relaxed);
        let before = self.rounds.each_ref().map(count);
        for (rounds, before) in self.rounds.iter().zip(before) {
            poll("more traffic", || {
                (count(rounds) > before + 5).then_some(())
            });
        }
    }

    /// Restarts `host` as this build, with the same address and data directory.
    fn upgrade(&self, host: usize) {
        if ENDS[host] != Signal::USR2 {
            self.services.expect(host, Offer::Changing);
        }
        let mut old = self.hosts.0[host].write().unwrap().take().unwrap();
        let node_id = get_json(&old, "/v1/self")["node_id"].take();
        old.signal(ENDS[host]);
        old.wait_for_end();
        self.await_more_traffic();

        let peer = (host + 1) % NAMES.len();
        let seed = self.hosts.with(peer, |peer| peer.gossip.clone()).unwrap();
        let flags = ["--bind", &old.gossip, "--join", &seed];
        let new = self.cluster.launch_program(binary::path(), host, &flags);
        self.services.look_up_while_starting(&new);
        clean(&new.command_line("wait --alive 3 --converged --timeout 60s"));
        assert_eq!(get_json(&new, "/v1/self")["node_id"], node_id);
        self.unknown_at_start.lock().unwrap()[host] = rejected(&new, "unknown-type");

        *self.hosts.0[host].write().unwrap() = Some(new);
        self.services.await_offer(&self.hosts, host, Offer::Healthy);
        self.await_more_traffic();
    }

    /// Checks that all agents have everything, and have understood each other's messages.
    fn assert_whole(&self) {
        self.events.assert_delivered(&self.hosts);
        self.services.assert_agreement(&self.hosts);

        self.hosts.for_each(|host, agent| {
            for (name, zone) in NAMES.iter().zip(ZONES) {
                poll("the tags", || {
                    let tags = get_json(agent, &format!("/v1/members/{name}"))["tags"].take();
                    (tags["zone"] == zone && tags["shard.299"] == "owned").then_some(())
                });
            }

            let unknown = self.unknown_at_start.lock().unwrap()[host];
            for (reason, count) in [
                ("malformed", 0.0),
                ("metadata", 0.0),
                ("unknown-type", unknown),
            ] {
                assert_eq!(
                    rejected(agent, reason),
                    count,
                    "{reason} at {}",
                    NAMES[host]
                );
            }
        });
    }
}

fn upgrade_under_traffic(configure: fn(Cluster) -> Cluster) {
    // A busy machine must not take instances out of the lookups.
    let cluster = Cluster::new(&["--keep-suspects", "--pause-tolerance", "2m"]);
    let _slot = support::cpu::heavy();
    let upgrade = &Upgrade::start(configure(cluster));
    let is_done = &AtomicBool::new(false);

    thread::scope(|scope| {
        let _stop = SetOnDrop(is_done);
        for kind in 0..upgrade.rounds.len() {
            scope.spawn(move || upgrade.send_traffic(kind, is_done));
        }

        upgrade.await_more_traffic();
        for host in 0..NAMES.len() {
            upgrade.upgrade(host);
            upgrade.assert_whole();
            // Until the last round, these checks belong to agents of both versions.
            for owner in 0..NAMES.len() {
                upgrade.services.fail_node_check(&upgrade.hosts, owner);
            }
            upgrade.assert_whole();
        }
    });

    upgrade.assert_whole();
    upgrade.hosts.for_each(|_, agent| {
        clean(&agent.command_line("wait --alive 3 --converged --timeout 60s"));
    });
}

#[test]
#[ignore = "needs the last release"]
fn a_plaintext_cluster_loses_nothing_and_gives_no_wrong_lookup() {
    upgrade_under_traffic(|cluster| cluster);
}

#[test]
#[ignore = "needs the last release"]
fn an_encrypted_cluster_loses_nothing_and_gives_no_wrong_lookup() {
    upgrade_under_traffic(Cluster::encrypted);
}
