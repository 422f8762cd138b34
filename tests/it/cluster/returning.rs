//! An agent that is finding its cluster again returns an error or the whole catalog, never a part.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::net::UdpSocket;
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use support::http::Client;
use support::{Agent, BOUND, Cluster, all_alive, cpu, own_address, poll};

use super::store::await_saved_peers;

const PATHS: [&str; 4] = [
    "/v1/services?passing",
    "/v1/health/service/web?passing",
    "/v1/catalog/service/web",
    "/v1/sd/prometheus",
];
/// A query for the A records of `web.service.rumord`.
const DNS_QUERY: &[u8] = b"\0\x01\0\0\0\x01\0\0\0\0\0\0\x03web\x07service\x06rumord\0\0\x01\0\x01";
const SERVFAIL: u8 = 2;
/// How long the answers must stay whole.
const WHOLE_FOR: Duration = Duration::from_millis(300);
/// A delay of the peers that is too short for a suspicion.
const PEER_DELAY: Duration = Duration::from_millis(400);

/// Members with fixed addresses. Each offers `web` at an address that identifies it.
struct Fleet {
    cluster: Cluster,
    hosts: Vec<String>,
}

impl Fleet {
    /// Starts `N` members, joined through the first, and reserves addresses for one more.
    fn start<const N: usize>() -> (Self, [Agent; N]) {
        let fleet = Fleet {
            cluster: Cluster::new(&[]).persistent(),
            hosts: (0..=N).map(|_| own_address().ip().to_string()).collect(),
        };
        let agents = std::array::from_fn(|index| fleet.launch(index));
        all_alive(&agents);
        for agent in &agents {
            await_saved_peers(agent, &fleet.cluster.dir, N - 1);
            poll("all instances", || {
                let catalog = agent.client().json(PATHS[0])?;
                (catalog["instances"].as_array()?.len() == N).then_some(())
            });
        }
        (fleet, agents)
    }

    /// Starts a member. Only the first has no join address. Those at odd indexes have metadata that
    /// is too large to gossip inline.
    fn launch(&self, index: usize) -> Agent {
        let (host, number) = (&self.hosts[index], index + 1);
        let join = Vec::from_iter((index > 0).then(|| format!("{}:7480", self.hosts[0])));
        let noise = |key: usize| RandomState::new().hash_one(key);
        let tags = (0..index % 2 * 100).map(|key| format!("k{key}={:x}", noise(key)));
        let settings = format!(
            "log_level = 'error'\njoin = {join:?}\ndns = '{host}:8600'\ntags = {:?}\n\
             [[service]]\nname = 'web'\nport = 80\naddress = '192.0.2.{number}'\n",
            Vec::from_iter(tags)
        );
        let file = self
            .cluster
            .dir
            .write(&format!("n{number}.toml"), &settings);
        let (gossip, http) = (format!("{host}:7480"), format!("{host}:7481"));
        let flags = ["--config", &file, "--bind", &gossip, "--http", &http];
        self.cluster.launch(index, &flags)
    }

    /// Polls the `watched` members, which must not be running yet, during and after `start`. Every
    /// answer must have the instances of the `steady` members and of the one that gives it.
    fn assert_whole<T>(&self, watched: &[usize], steady: &[usize], start: impl FnOnce() -> T) -> T {
        thread::scope(|scope| {
            for &index in watched {
                let host = &self.hosts[index];
                let numbers = steady.iter().chain([&index]).map(|&it| it as u8 + 1);
                let wanted = BTreeSet::from_iter(numbers);
                let wanted_in_dns = wanted.clone();
                scope.spawn(move || watch("DNS", &wanted_in_dns, || ask_dns(host)));
                let client = Client::new(&format!("{host}:7481"));
                let mut paths = PATHS.iter().cycle();
                scope.spawn(move || {
                    watch("HTTP", &wanted, || ask_http(&client, paths.next()?));
                });
            }
            start()
        })
    }
}

/// Calls `ask` until it has returned the instances for a while, and asserts that none is missing.
fn watch(source: &str, wanted: &BTreeSet<u8>, mut ask: impl FnMut() -> Option<BTreeSet<u8>>) {
    let (started, mut served_since) = (Instant::now(), None);
    while started.elapsed() < BOUND {
        if let Some(served) = ask() {
            assert!(
                served.is_superset(wanted),
                "{source} served {served:?} instead of {wanted:?}"
            );
            if served_since.get_or_insert_with(Instant::now).elapsed() >= WHOLE_FOR {
                return;
            }
        }
        thread::sleep(Duration::from_millis(1));
    }
    panic!("{source} did not serve the catalog");
}

/// The numbers of the members whose instances are in the response; `None` if it is unavailable.
fn ask_http(client: &Client, path: &str) -> Option<BTreeSet<u8>> {
    let answer = client.get(path).filter(|answer| answer.status != 503)?;
    assert_eq!(answer.status, 200, "{path}: {}", answer.body);
    let is_listed = |number: &u8| answer.body.contains(&format!("192.0.2.{number}"));
    Some((1..=9).filter(is_listed).collect())
}

/// Like [`ask_http`].
fn ask_dns(host: &str) -> Option<BTreeSet<u8>> {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket
        .set_read_timeout(Some(Duration::from_secs(1)))
        .unwrap();
    socket.connect((host, 8600)).unwrap();
    socket.send(DNS_QUERY).ok()?;
    let mut response = [0; 512];
    let length = socket.recv(&mut response).ok()?;
    let addresses = response[..length]
        .windows(6)
        .filter_map(|bytes| match bytes {
            // The length of a record's data, and the data.
            [0, 4, 192, 0, 2, number] => Some(*number),
            _ => None,
        });
    (response[3] & 0xf != SERVFAIL).then(|| addresses.collect())
}

/// Runs `work` while `peers` are stopped, and resumes them shortly after.
fn delaying<T>(peers: &[Agent], work: impl FnOnce() -> T) -> T {
    peers.iter().for_each(|peer| peer.signal(Signal::STOP));
    let result = work();
    thread::sleep(PEER_DELAY);
    peers.iter().for_each(|peer| peer.signal(Signal::CONT));
    result
}

fn end(agent: &mut Agent, signal: Signal) {
    agent.signal(signal);
    agent.wait_for_end();
}

#[test]
fn a_restarted_first_node_serves_no_partial_catalog() {
    let _slot = cpu::heavy();
    let (fleet, mut agents) = Fleet::start::<5>();
    for signal in [Signal::KILL, Signal::USR2, Signal::TERM].repeat(3) {
        end(&mut agents[0], signal);
        agents[0] = fleet.assert_whole(&[0], &[1, 2, 3, 4], || fleet.launch(0));
        all_alive(&agents);
    }
}

#[test]
fn a_new_node_that_joins_through_a_returning_one_serves_no_partial_catalog() {
    let _slot = cpu::heavy();
    let (fleet, [mut first, peers @ ..]) = Fleet::start::<4>();
    first.kill();
    let started = fleet.assert_whole(&[0, 4], &[1, 2, 3], || {
        delaying(&peers, || [0, 4].map(|index| fleet.launch(index)))
    });
    all_alive(started.iter().chain(&peers));
}

#[test]
fn two_nodes_that_restart_at_once_serve_no_partial_catalog() {
    let _slot = cpu::heavy();
    let (fleet, [first, second, third, fourth, fifth]) = Fleet::start::<5>();
    let (mut pair, peers) = ([first, third], [second, fourth, fifth]);
    for signal in [Signal::KILL, Signal::USR2, Signal::TERM] {
        pair.iter_mut().for_each(|agent| end(agent, signal));
        // The two find each other before any member that has the whole table.
        pair = fleet.assert_whole(&[0, 2], &[1, 3, 4], || {
            delaying(&peers, || [0, 2].map(|index| fleet.launch(index)))
        });
        all_alive(pair.iter().chain(&peers));
    }
}
