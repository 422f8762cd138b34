//! A seed is only an address to try: it may be silent, a balancer, or retired.
//!
//! The simulator's `lifecycle::seeds` bounds the durations in virtual time.

use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use std::{io, thread};

use rustix::process::Signal;
use support::tools::clean;
use support::{Agent, Cluster, all_alive, count, member, own_address, poll};

use crate::cluster::storage::store::await_saved_peers;

/// Longer than the pause between attempts at a seed.
const RETRY_TIME: Duration = Duration::from_secs(7);

/// A TCP balancer that uses its backends in turn. It stops accepting when dropped.
struct Balancer {
    address: String,
    connections: Arc<AtomicUsize>,
    is_stopped: Arc<AtomicBool>,
}

impl Balancer {
    fn start(backends: &[&str]) -> Self {
        let listener = TcpListener::bind(own_address()).unwrap();
        let balancer = Balancer {
            address: listener.local_addr().unwrap().to_string(),
            connections: Arc::default(),
            is_stopped: Arc::default(),
        };
        let backends = Vec::from_iter(backends.iter().map(|&it| it.to_owned()));
        let (connections, is_stopped) = (balancer.connections.clone(), balancer.is_stopped.clone());
        thread::spawn(move || {
            let clients = listener.incoming().flatten();
            for client in clients.take_while(|_| !is_stopped.load(Ordering::SeqCst)) {
                let turn = connections.fetch_add(1, Ordering::SeqCst);
                if let Ok(server) = TcpStream::connect(&backends[turn % backends.len()]) {
                    forward(&client, &server);
                    forward(&server, &client);
                }
            }
        });
        balancer
    }

    /// Asserts that nobody connects any more.
    fn assert_idle(&self) {
        // An attempt may have started before the join was complete.
        thread::sleep(Duration::from_secs(1));
        let before = self.connections.load(Ordering::SeqCst);
        thread::sleep(RETRY_TIME);
        assert_eq!(self.connections.load(Ordering::SeqCst), before);
    }
}

impl Drop for Balancer {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::SeqCst);
        // Wakes the accepting thread.
        let _ = TcpStream::connect(&self.address);
    }
}

fn forward(from: &TcpStream, to: &TcpStream) {
    let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
    thread::spawn(move || {
        // An error ends the connection just as a FIN does.
        let _ = io::copy(&mut from, &mut to);
        let _ = to.shutdown(Shutdown::Write);
    });
}

/// Four members that offer `web`, of which the last has saved the others.
fn saved_cluster() -> (Cluster, [Agent; 4]) {
    let cluster = Cluster::new(&["--service", "web=80"]).persistent();
    let agents: [_; 4] = cluster.start();
    await_saved_peers(&agents[3], &cluster.dir, 3);
    (cluster, agents)
}

/// Ends `n4` with `signal` and starts it with `n1` as its only seed. It must come back.
fn assert_rejoins(cluster: &Cluster, agents: &mut [Agent; 4], signal: Signal) {
    let [seed, peer, _, agent] = agents;
    agent.signal(signal);
    agent.wait_for_end();
    *agent = cluster.launch(3, &["--bind", &agent.gossip, "--join", &seed.gossip]);
    let generation = agent.json("/v1/self")["generation"].take();
    poll("the instance of a peer", || {
        let catalog = agent.client().json("/v1/services?passing")?;
        let mut instances = catalog["instances"].as_array()?.iter();
        instances.any(|it| it["member"] == "n2").then_some(())
    });
    peer.wait_for("the new generation", |table| {
        let row = member(table, "n4");
        row["status"] == "alive" && row["generation"].as_u64() >= generation.as_u64()
    });
}

#[test]
fn a_restart_joins_through_saved_peers_while_the_seed_is_silent() {
    let (cluster, mut agents) = saved_cluster();
    agents[0].signal(Signal::STOP);
    for signal in [Signal::KILL, Signal::USR2] {
        assert_rejoins(&cluster, &mut agents, signal);
    }
}

#[test]
fn a_stop_and_start_joins_through_saved_peers_after_the_seed_has_died() {
    let (cluster, mut agents) = saved_cluster();
    agents[0].signal(Signal::STOP);
    agents[3].wait_for("the seed's death", |table| {
        member(table, "n1")["status"] == "dead"
    });
    assert_rejoins(&cluster, &mut agents, Signal::TERM);

    // The seed's address now refuses connections instead of being silent.
    agents[0].kill();
    assert_rejoins(&cluster, &mut agents, Signal::TERM);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_joiner_that_a_balancer_routes_to_itself_tries_again_until_it_has_joined() {
    let [first, second] = Cluster::new(&[]).start();
    let own = format!("{}:7480", own_address().ip());
    let balancer = Balancer::start(&[&own, &first.gossip, &second.gossip]);
    let joiner = Agent::start("n3", &["--bind", &own, "--join", &balancer.address]);
    all_alive([&first, &second, &joiner]);
    balancer.assert_idle();
}

/// Replaces the seed `n1` by `n2` in the settings of `n3`, after `retire` has removed the seed.
/// Another cluster then gets its address, and must stay separate.
fn assert_retired_seed_is_not_dialled(retire: impl FnOnce(&mut Agent, &Agent)) {
    let cluster = Cluster::new(&["--profile", "local"]).persistent();
    let configure = |seed: &Agent| {
        let text = format!("log_level = 'error'\njoin = ['{}']\n", seed.gossip);
        cluster.dir.write("n3.toml", &text)
    };
    let peer = cluster.launch(1, &[]);
    let mut seed = cluster.launch(0, &["--join", &peer.gossip]);
    let agent = cluster.launch(2, &["--config", &configure(&seed)]);
    all_alive([&seed, &peer, &agent]);
    retire(&mut seed, &agent);
    configure(&peer);
    clean(&agent.command(&["reload"]));

    let stranger = Agent::start("stranger", &["--bind", &seed.gossip]);
    thread::sleep(RETRY_TIME);
    let table = stranger.json("/v1/members");
    assert!(table["members"][1].is_null(), "{table:#}");
    assert!(member(&agent.json("/v1/members"), "stranger").is_null());
}

#[test]
fn a_seed_that_left_and_was_removed_by_a_reload_is_not_dialled() {
    assert_retired_seed_is_not_dialled(|seed, agent| {
        seed.signal(Signal::TERM);
        seed.wait_for_end();
        agent.wait_for("the leave", |table| count(table, "left") == 1);
    });
}

#[test]
fn a_seed_that_was_forgotten_and_removed_by_a_reload_is_not_dialled() {
    assert_retired_seed_is_not_dialled(|seed, agent| {
        seed.kill();
        clean(&agent.command(&["forget", "n1", "--wait"]));
    });
}

#[test]
fn a_seed_recognises_an_advertised_address_that_it_cannot_reach() {
    // A NAT either rejects such a connection or drops it.
    let silent = TcpListener::bind(own_address()).unwrap();
    for public in [support::NOBODY, &silent.local_addr().unwrap().to_string()] {
        let seed = Agent::start("n1", &["--advertise", public, "--join", public]);

        seed.wait_for_status("/readyz", 200);
        assert_eq!(
            seed.json("/v1/self")["join_attempts"][0]["outcome"],
            "itself"
        );
    }
}

#[test]
fn an_advertised_address_that_leads_to_another_member_founds_no_cluster() {
    let seed = Agent::start("n1", &[]);
    let copy = Agent::start("n2", &["--advertise", &seed.gossip, "--join", &seed.gossip]);
    copy.wait_for("the seed", |table| !member(table, "n1").is_null());
}
