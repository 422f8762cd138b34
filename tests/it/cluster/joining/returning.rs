//! An agent that is finding its cluster again returns an error or the whole catalog, never a part. One
//! that stays alone serves its own instances and denies nothing.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::net::UdpSocket;
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use support::http::Client;
use support::problems::{failed_checks, lasting};
use support::{Agent, BOUND, Cluster, STEADY, all_alive, count, cpu, own_address, poll};

use crate::cluster::storage::store::await_saved_peers;

const PATHS: [&str; 4] = [
    "/v1/services?passing",
    "/v1/health/service/web?passing",
    "/v1/catalog/service/web",
    "/v1/sd/prometheus",
];
/// A query for the A records of `web.service.rumord`.
const DNS_QUERY: &[u8] = b"\0\x01\0\0\0\x01\0\0\0\0\0\0\x03web\x07service\x06rumord\0\0\x01\0\x01";
/// The same for a service that does not exist.
const UNKNOWN_QUERY: &[u8] =
    b"\0\x01\0\0\0\x01\0\0\0\0\0\0\x02db\x07service\x06rumord\0\0\x01\0\x01";
/// Requests that only an agent with the whole table can answer.
const CLAIMS: [&str; 7] = [
    "/v1/services?passing&service=db",
    "/v1/health/service/db",
    "/v1/health/checks/db",
    "/v1/catalog/service/db",
    "/v1/catalog/node/n9",
    "/v1/sd/prometheus?service=db",
    "/v1/ring/key",
];
const SERVFAIL: u8 = 2;
/// How long the answers must stay whole.
const WHOLE_FOR: Duration = Duration::from_millis(100);
/// A delay of the peers that is too short for a suspicion.
const PEER_DELAY: Duration = Duration::from_millis(400);

/// Members with fixed addresses. Each offers `web` at an address that identifies it.
struct Fleet {
    cluster: Cluster,
    hosts: Vec<String>,
    /// Whether all members have the first three as their join list.
    shares_join_list: bool,
}

impl Fleet {
    /// Starts `N` members, joined through the first, and reserves addresses for one more. A suspect's
    /// instance would be missing from the catalog too, so they are slow to suspect each other.
    fn start<const N: usize>() -> (Self, [Agent; N]) {
        Self::start_with(&STEADY)
    }

    fn start_with<const N: usize>(flags: &[&str]) -> (Self, [Agent; N]) {
        let fleet = Fleet {
            cluster: Cluster::new(flags).persistent(),
            shares_join_list: false,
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
        let seeds = if self.shares_join_list {
            3
        } else {
            index.min(1)
        };
        let join = Vec::from_iter(self.hosts[..seeds].iter().map(|it| format!("{it}:7480")));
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
                scope.spawn(move || watch("DNS", &wanted_in_dns, || ask_dns(host, DNS_QUERY)));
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
fn ask_dns(host: &str, query: &[u8]) -> Option<BTreeSet<u8>> {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket
        .set_read_timeout(Some(Duration::from_secs(1)))
        .unwrap();
    socket.connect((host, 8600)).unwrap();
    socket.send(query).ok()?;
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
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_restarted_first_node_serves_no_partial_catalog() {
    let _slot = cpu::heavy();
    let (fleet, mut agents) = Fleet::start::<4>();
    for signal in [Signal::KILL, Signal::USR2, Signal::TERM] {
        end(&mut agents[0], signal);
        agents[0] = fleet.assert_whole(&[0], &[1, 2, 3], || fleet.launch(0));
        all_alive(&agents);
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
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
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn two_nodes_that_restart_at_once_serve_no_partial_catalog() {
    let _slot = cpu::heavy();
    let (fleet, [first, second, third, fourth, fifth]) = Fleet::start::<5>();
    let (mut pair, peers) = ([first, third], [second, fourth, fifth]);
    for signal in [Signal::KILL, Signal::TERM] {
        pair.iter_mut().for_each(|agent| end(agent, signal));
        // The two find each other before any member that has the whole table.
        pair = fleet.assert_whole(&[0, 2], &[1, 3, 4], || {
            delaying(&peers, || [0, 2].map(|index| fleet.launch(index)))
        });
        all_alive(pair.iter().chain(&peers));
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_node_that_has_just_restarted_keeps_the_instances_of_one_that_follows() {
    let _slot = cpu::heavy();
    let (fleet, mut agents) = Fleet::start::<6>();
    for _ in 0..2 {
        [2, 3]
            .into_iter()
            .for_each(|it| end(&mut agents[it], Signal::USR2));
        agents[2] = fleet.launch(2);
        agents[2].wait_for_status(PATHS[0], 200);
        let (client, mut index) = (agents[2].client(), 0);
        agents[3] = thread::scope(|scope| {
            let second = scope.spawn(|| {
                let agent = fleet.launch(3);
                assert!(agent.command(&["wait", "--converged"]).status.success());
                agent
            });
            while !second.is_finished() {
                let list = client
                    .json(&format!("{}&index={index}&wait=1s", PATHS[0]))
                    .unwrap();
                assert_eq!(list["instances"].as_array().unwrap().len(), 6, "{list}");
                index = list["index"].as_u64().unwrap();
            }
            second.join().unwrap()
        });
    }
}

/// Asserts that the member at `index` comes to serve its own instance, and denies nothing.
fn assert_alone(fleet: &Fleet, agent: &Agent, index: usize) {
    let (host, own) = (&fleet.hosts[index], Some(BTreeSet::from([index as u8 + 1])));
    agent.wait_for_status(PATHS[0], 200);
    for path in PATHS {
        assert_eq!(ask_http(&agent.client(), path), own, "{path}");
    }
    for path in CLAIMS {
        assert_eq!(agent.get(path).unwrap().status, 503, "{path}");
    }
    assert_eq!(
        [DNS_QUERY, UNKNOWN_QUERY].map(|it| ask_dns(host, it)),
        [own, None]
    );
    assert_eq!(agent.get("/readyz").unwrap().status, 200);
    let report = String::from_utf8(agent.command(&["doctor"]).stdout).unwrap();
    assert!(
        report.contains("forget --force") && report.contains("n2"),
        "{report}"
    );
}

fn await_whole(agent: &Agent) {
    for path in CLAIMS {
        agent.wait_for_status(path, 200);
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_first_node_that_restarts_while_cut_off_denies_nothing() {
    let (fleet, [mut first, peers @ ..]) = Fleet::start_with::<3>(&[]);
    peers.iter().for_each(|it| it.signal(Signal::STOP));
    first.kill();
    first = fleet.launch(0);
    assert_alone(&fleet, &first, 0);
    peers.iter().for_each(|it| it.signal(Signal::CONT));
    await_whole(&first);
    all_alive(peers.iter().chain([&first]));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn the_last_of_a_join_list_serves_alone_until_the_others_are_forgotten() {
    let (mut fleet, mut agents) = Fleet::start_with::<3>(&[]);
    agents.iter_mut().for_each(|it| end(it, Signal::TERM));
    fleet.shares_join_list = true;
    let last = fleet.launch(2);
    assert_alone(&fleet, &last, 2);
    for name in ["n1", "n2"] {
        let output = last.command(&["forget", name, "--force", "--wait"]);
        assert!(output.status.success(), "{output:?}");
    }
    await_whole(&last);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_scale_down_leaves_only_a_warning() {
    let flags = ["--restart-on-sigterm", "on", "--profile", "local"];
    let (fleet, [mut last, mut others @ ..]) = Fleet::start_with::<3>(&flags);
    let kinds = |agent: &Agent| Vec::from_iter(lasting(agent).iter().map(|it| it["kind"].clone()));

    others.iter_mut().for_each(|it| end(it, Signal::TERM));
    last.wait_for("the deaths", |it| count(it, "dead") == 2);
    await_whole(&last);
    assert_eq!(kinds(&last), ["restart-overdue"]);
    assert_eq!(failed_checks(&last), "");

    end(&mut last, Signal::TERM);
    let last = fleet.launch(0);
    await_whole(&last);
    assert_eq!(kinds(&last), [""; 0]);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_host_that_has_left_returns_to_its_peers_only_with_a_shared_join_address() {
    let cluster = Cluster::new(&[]).persistent();
    let [mut seed, peer, mut host] = cluster.start();
    let other = Agent::start("other", &[]);
    end(&mut host, Signal::TERM);
    end(&mut seed, Signal::TERM);
    let unused = format!("{}:7480", own_address().ip());
    // A start with a mistyped address must not erase the saved members.
    end(&mut cluster.launch(2, &["--join", &unused]), Signal::TERM);
    host = cluster.launch(2, &["--join", &seed.gossip, "--join", &unused]);
    all_alive([&peer, &host]);

    end(&mut host, Signal::TERM);
    assert!(peer.command(&["forget", "n3", "--wait"]).status.success());
    for _ in 0..2 {
        host = cluster.launch(2, &["--join", &other.gossip]);
        assert!(host.command(&["wait", "--converged"]).status.success());
        assert_eq!(
            host.json("/v1/members")["members"]
                .as_array()
                .unwrap()
                .len(),
            2
        );
        assert_eq!(count(&peer.json("/v1/members"), "alive"), 1);
        end(&mut host, Signal::TERM);
    }
}
