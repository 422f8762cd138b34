//! HAProxy with Debian's configuration, and the addition in docs/recipes/clients.md.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::thread::sleep;
use std::time::{Duration, Instant};

use support::http::Client;
use support::recipes::{blocks, packaged, relocate};
use support::tools::{clean, require};
use support::{BOUND, Cluster, Dir, own_address, poll};

use super::backend::Backend;
use super::programs::{Program, free};
use super::{Agent, endpoints, offer, offering};

/// State bits of a disabled server: forced, configured, or unresolved.
const MAINTENANCE: u32 = 0x27;

pub struct Haproxy {
    program: Program,
    pub front: String,
    dir: Dir,
}

impl Haproxy {
    /// Starts the recipe, with the agent that serves DNS at `dns`.
    pub fn start(dns: &str) -> Self {
        Self::start_with(&blocks("clients", "haproxy")[0], dns)
    }

    /// Appends `recipe` to the packaged configuration, without the settings that need root.
    fn start_with(recipe: &str, dns: &str) -> Self {
        let (dir, front) = (Dir::new(), free());
        let recipe = relocate(&relocate(recipe, "127.0.0.1:8600", dns), "*:80", &front);
        let existing = packaged(
            "/etc/haproxy/haproxy.cfg",
            &[
                ("/dev/log", "stderr"),
                ("chroot /var/lib/haproxy", "maxconn 100"),
                ("/run/haproxy/admin.sock", &dir.path("socket")),
                ("user haproxy", ""),
                ("group haproxy", ""),
            ],
        );
        let file = dir.write("haproxy.cfg", &(existing + &recipe));
        let arguments = ["-db", "-f", &file].map(str::to_owned);
        Haproxy {
            program: Program::start(&require("haproxy"), &arguments, &dir),
            front,
            dir,
        }
    }

    /// The weights of the servers in use, by address. The columns are named in the second line.
    pub fn servers(&self) -> Option<BTreeMap<String, u32>> {
        let mut stream = UnixStream::connect(self.dir.path("socket")).ok()?;
        stream.set_read_timeout(Some(BOUND)).unwrap();
        stream.write_all(b"show servers state web\n").ok()?;
        let mut text = String::new();
        stream.read_to_string(&mut text).ok()?;

        let mut lines = text.lines().skip(1).filter(|line| !line.is_empty());
        let names = Vec::from_iter(lines.next()?.trim_start_matches("# ").split(' '));
        let mut used = BTreeMap::new();
        for line in lines {
            let row = BTreeMap::from_iter(names.iter().copied().zip(line.split(' ')));
            if row["srv_admin_state"].parse::<u32>().ok()? & MAINTENANCE == 0 {
                let address = format!("{}:{}", row["srv_addr"], row["srv_port"]);
                used.insert(address, row["srv_uweight"].parse().ok()?);
            }
        }
        Some(used)
    }

    #[track_caller]
    pub fn await_servers(&mut self, mut expected: Vec<String>) {
        expected.sort();
        poll(&format!("the servers {expected:?}"), || {
            self.program.must_run();
            self.servers()?
                .into_keys()
                .eq(expected.clone())
                .then_some(())
        });
    }

    /// Makes `count` calls, which must succeed, and counts their responses.
    #[track_caller]
    pub fn call(&self, count: usize) -> BTreeMap<String, usize> {
        let mut responses = BTreeMap::new();
        for _ in 0..count {
            let answer = Client::new(&self.front).get("/livez").expect("a response");
            assert_eq!(answer.status, 200, "{}", answer.body);
            *responses.entry(answer.body).or_default() += 1;
        }
        responses
    }
}

/// Starts a server on the agent's own address, and registers it with `flags`.
fn add_backend(agent: &Agent, id: &str, flags: &str) -> Backend {
    let (ip, _) = agent.gossip.rsplit_once(':').unwrap();
    let backend = Backend::start(format!("{ip}:0").parse().unwrap());
    let port = backend.address.port();
    let line = format!("service add web --id {id} --port {port} {flags}");
    clean(&agent.command_line(line.trim_end()));
    backend
}

fn addresses(backends: &[Backend]) -> Vec<String> {
    Vec::from_iter(backends.iter().map(|backend| backend.address.to_string()))
}

#[test]
#[ignore = "needs haproxy"]
fn servers_are_filled_from_records_and_follow_a_kill_and_a_return() {
    let mut agents = offering(4, &[]);
    let mut haproxy = Haproxy::start(&agents[0].dns);
    haproxy.await_servers(endpoints(&agents));
    haproxy.call(4);

    agents.pop().unwrap().kill();
    haproxy.await_servers(endpoints(&agents));
    agents.push(offer("n4", Some(&agents[0].gossip), &[]));
    haproxy.await_servers(endpoints(&agents));
}

#[test]
#[ignore = "needs haproxy"]
fn all_of_130_instances_become_servers() {
    let services = Vec::from_iter((1..=130).map(|port| format!("web={port}"))).join(",");
    let agent = Agent::start(
        "a-long-name",
        &["--dns", "127.0.0.1:0", "--service", &services],
    );
    // Nothing listens on these ports, so they are not checked.
    let recipe = relocate(&blocks("clients", "haproxy")[0], " check", "");
    let haproxy = Haproxy::start_with(&relocate(&recipe, " 16 ", " 140 "), &agent.dns);
    poll("all servers", || {
        haproxy.servers().filter(|it| it.len() == 130)
    });
}

#[test]
#[ignore = "needs haproxy"]
fn four_instances_on_one_host_share_the_calls_of_an_existing_frontend() {
    let agent = Agent::start("n1", &["--dns", "127.0.0.1:0"]);
    let backends = ["a", "b", "c", "d"].map(|id| add_backend(&agent, id, ""));
    let recipe = relocate(&blocks("clients", "haproxy")[0], "timeout client 1m", "");
    let recipe = relocate(
        &relocate(&recipe, "bind *:80", ""),
        "listen web",
        "backend web",
    );
    let frontend = "frontend site\nbind *:80\ndefault_backend web\n";
    let mut haproxy = Haproxy::start_with(&format!("{frontend}{recipe}"), &agent.dns);
    haproxy.await_servers(addresses(&backends));

    assert_eq!(Vec::from_iter(haproxy.call(40).into_values()), [10; 4]);
}

#[test]
#[ignore = "needs haproxy"]
fn the_printed_weights_split_the_calls() {
    let agent = Agent::start("n1", &["--dns", "127.0.0.1:0"]);
    let page = std::fs::read_to_string(support::tools::repository("docs/recipes/clients.md"));
    let page = page.unwrap();
    let mut flags = page.split('`').filter(|text| text.starts_with("--weight "));
    let backends = ["most", "rest"].map(|id| add_backend(&agent, id, flags.next().unwrap()));
    let mut haproxy = Haproxy::start(&agent.dns);
    haproxy.await_servers(addresses(&backends));

    let to_rest = haproxy.call(200)[&backends[1].address.to_string()];
    assert!((18..=22).contains(&to_rest), "{to_rest}");
}

/// The outage is longer than HAProxy's default for all failures, which is 30 s.
#[test]
#[ignore = "slow, and needs haproxy"]
fn slow_servers_stay_while_the_agent_is_away_and_leave_when_all_are_drained() {
    let cluster = Cluster::new(&[]).persistent();
    let mut owner = cluster.launch(0, &[]);
    let dns = std::net::TcpListener::bind(own_address())
        .unwrap()
        .local_addr()
        .unwrap();
    let seed = owner.gossip.clone();
    let flags = ["--dns", &dns.to_string(), "--join", &seed];
    let mut agent = cluster.launch(1, &flags);
    let backends = [add_backend(&owner, "web", "--persist")];
    let mut haproxy = Haproxy::start(&agent.dns);
    haproxy.await_servers(addresses(&backends));
    let call_for = |seconds| {
        let start = Instant::now();
        while start.elapsed() < Duration::from_secs(seconds) {
            haproxy.call(1);
            sleep(Duration::from_millis(50));
        }
    };

    // The last backend's agent stops and starts, without announcing a restart.
    owner.signal(rustix::process::Signal::TERM);
    call_for(5);
    owner.kill();
    owner = cluster.launch(0, &["--bind", &seed, "--join", &agent.gossip]);
    call_for(3);

    agent.kill();
    call_for(40);
    // Without its peer, the returning agent answers SERVFAIL.
    owner.signal(rustix::process::Signal::STOP);
    let _agent = cluster.launch(1, &flags);
    call_for(5);
    owner.signal(rustix::process::Signal::CONT);

    clean(&owner.command_line("service disable web"));
    haproxy.await_servers(Vec::new());
    clean(&owner.command_line("service enable web"));
    haproxy.await_servers(addresses(&backends));
}
