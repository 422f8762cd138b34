//! Compares the locks of three rumord voters with those of three etcd members, on one machine:
//! `cargo bench --bench locks`.
//!
//! Both run with their default timeouts, sync to the same disk and are called with JSON over a
//! kept HTTP connection. A *cycle* acquires and releases a lock, which takes two commits in either
//! program. For etcd, those are a transaction that creates a key under an existing lease, and a delete.
//! `etcd` must be on the PATH (Debian: etcd-server).

use std::process::{Command, Stdio};
use std::sync::OnceLock;
use std::thread;
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use support::locks::{Api, await_role, voters};
use support::usage::field;
use support::{BOUND, Cluster, Dir, Process, own_address, poll};

/// How long each load runs.
const LOAD_LENGTH: Duration = Duration::from_secs(8);
const WAITERS: usize = 200;
/// How long a waiter holds the lock, so that a queue forms.
const HOLD: Duration = Duration::from_millis(10);
const HOLDER: &str = "benchmark-holder";
/// The etcd lease under which every lock is taken.
const ETCD_LEASE_ID: u64 = 1;
const ETCD_CLIENT_PORT: u16 = 23790;
const ETCD_PEER_PORT: u16 = 23800;

/// A rumord voter or an etcd member.
struct Member {
    /// The address of its HTTP API.
    address: String,
    pid: u32,
}

/// A running group of three.
struct Group {
    members: Vec<Member>,
    /// The index of the leader.
    leader: usize,
    /// Acquires and releases a lock.
    cycle: fn(&Api, &str) -> Option<()>,
}

impl Group {
    fn follower(&self) -> &str {
        &self.members[(self.leader + 1) % 3].address
    }

    fn report(&self) {
        let leader = &self.members[self.leader].address;
        self.load("1 client at the leader", leader, 1);
        self.load("1 client at a follower", self.follower(), 1);
        self.load("16 clients at the leader", leader, 16);

        let memory = self
            .members
            .iter()
            .map(|member| resident_mib(member.pid))
            .fold(0.0, f64::max);
        println!("  {:28}{memory:.1} MiB", "largest member");
        println!(
            "  {:28}{:.2?}",
            "grant after a leader kill",
            self.fail_over()
        );
    }

    /// Prints the rate and latency of `clients` clients, each of which cycles through a lock of its own.
    fn load(&self, label: &str, address: &str, clients: usize) {
        let start = Instant::now();
        let client = |number| {
            let api = Api::new(address);
            let mut times = Vec::new();
            while start.elapsed() < LOAD_LENGTH {
                let sent = Instant::now();
                (self.cycle)(&api, &format!("lock-{number}")).expect("a stable leader");
                times.push(sent.elapsed());
            }
            times
        };

        let mut times: Vec<Duration> = thread::scope(|scope| {
            let threads: Vec<_> = (0..clients)
                .map(|number| scope.spawn(move || client(number)))
                .collect();
            threads
                .into_iter()
                .flat_map(|thread| thread.join().expect("a client panicked"))
                .collect()
        });

        times.sort();
        let rate = times.len() as f64 / LOAD_LENGTH.as_secs_f64();
        let [median, p99] = [50, 99].map(|percent| times[times.len() * percent / 100]);
        println!("  {label:28}{rate:.0} cycles/s, median {median:.2?}, p99 {p99:.2?}");
    }

    /// Kills the leader, and times until a cycle succeeds again. An attempt starts every 50 ms, so that
    /// the timeout of a lost request is not measured.
    fn fail_over(&self) -> Duration {
        let pid = i32::try_from(self.members[self.leader].pid)
            .ok()
            .and_then(Pid::from_raw);
        kill_process(pid.expect("a process id"), Signal::KILL).expect("kill the leader");

        let killed = Instant::now();
        let first_grant = OnceLock::new();
        thread::scope(|scope| {
            while first_grant.get().is_none() && killed.elapsed() < BOUND / 4 {
                scope.spawn(|| {
                    let name = format!("after-{}", killed.elapsed().as_micros());
                    if (self.cycle)(&Api::new(self.follower()), &name).is_some() {
                        first_grant.get_or_init(|| killed.elapsed());
                    }
                });
                thread::sleep(Duration::from_millis(50));
            }
        });
        first_grant.into_inner().expect("a new leader")
    }
}

fn resident_mib(pid: u32) -> f64 {
    field(&format!("/proc/{pid}/status"), "VmRSS:", 0) / 1024.0
}

fn post(api: &Api, path: &str, body: &Value) -> Option<Value> {
    let (status, body) = api.try_send("POST", path, body)?;
    (status == 200).then_some(body)
}

/// Has all waiters take and release the same lock, and prints the replicated commands per grant.
/// Every command uses up a token, so the range of the tokens counts the commands.
fn contend(address: &str) {
    let start = Instant::now();
    let waiter = |number: usize| {
        let api = Api::new(address);
        let holder = format!("{HOLDER}-{number}");
        let grant = poll("the lock", || {
            post(
                &api,
                "/v1/locks/contended?wait=10s",
                &json!({"holder": holder}),
            )
        });
        let token = grant["token"].as_u64().expect("a token");
        thread::sleep(HOLD);
        let path = format!("/v1/locks/contended?holder={holder}&token={token}");
        api.send("DELETE", &path, &Value::Null);
        token
    };

    let mut tokens: Vec<u64> = thread::scope(|scope| {
        let threads: Vec<_> = (0..WAITERS)
            .map(|number| scope.spawn(move || waiter(number)))
            .collect();
        threads
            .into_iter()
            .map(|thread| thread.join().expect("a waiter panicked"))
            .collect()
    });

    tokens.sort_unstable();
    let commands = (tokens[WAITERS - 1] - tokens[0]) as f64 / (WAITERS - 1) as f64;
    let label = format!("{WAITERS} waiters for one lock");
    println!(
        "  {label:28}{commands:.2} commands per grant, {:.2?} in all",
        start.elapsed()
    );
}

fn measure_rumord(dir: &Dir) {
    let [agents @ .., non_voter] = Cluster::within(dir.clone(), &[]).voters(3).start::<4>();
    voters(&agents[0], &["init", "n1", "n2", "n3"]);
    for agent in &agents {
        Api::new(&agent.http).get("/v1/locks");
    }

    println!("rumord");
    Group {
        members: agents
            .iter()
            .map(|agent| Member {
                address: agent.http.clone(),
                pid: agent.pid(),
            })
            .collect(),
        leader: await_role(&agents[0], "leader"),
        cycle: |api, name| {
            let path = format!("/v1/locks/{name}");
            let grant = post(api, &path, &json!({"holder": HOLDER}))?;
            let path = format!("{path}?holder={HOLDER}&token={}", grant["token"]);
            let (status, _) = api.try_send("DELETE", &path, &Value::Null)?;
            (status == 204).then_some(())
        },
    }
    .report();

    println!(
        "  {:28}{:.1} MiB",
        "idle agent without --voter",
        resident_mib(non_voter.pid())
    );
    // Last, so that its connections do not count towards the memory above.
    contend(&non_voter.http);
}

fn measure_etcd(dir: &Dir) {
    let Ok(version) = Command::new("etcd").arg("--version").output() else {
        return println!("etcd is not on the PATH; install etcd-server for the comparison");
    };

    // Start three members, each with an address for clients and one for its peers.
    let [clients, peers] = [ETCD_CLIENT_PORT, ETCD_PEER_PORT]
        .map(|port| [(); 3].map(|()| format!("{}:{port}", own_address().ip())));
    let cluster = [0, 1, 2]
        .map(|index| format!("e{index}=http://{}", peers[index]))
        .join(",");
    let processes = [0, 1, 2].map(|index| {
        let client = &clients[index];
        let peer = &peers[index];
        let mut command = Command::new("etcd");
        command.stderr(Stdio::null()).args([
            format!("--name=e{index}"),
            format!("--data-dir={}/e{index}", dir.path("etcd")),
            format!("--listen-client-urls=http://{client}"),
            format!("--advertise-client-urls=http://{client}"),
            format!("--listen-peer-urls=http://{peer}"),
            format!("--initial-advertise-peer-urls=http://{peer}"),
            format!("--initial-cluster={cluster}"),
        ]);
        Process::spawn(&mut command)
    });

    // Wait for a leader, and create the lease.
    let is_leader = |address: &String| {
        post(&Api::new(address), "/v3/maintenance/status", &json!({}))
            .is_some_and(|status| status["leader"] == status["header"]["member_id"])
    };
    let leader = poll("an etcd leader", || clients.iter().position(is_leader));
    post(
        &Api::new(&clients[leader]),
        "/v3/lease/grant",
        &json!({"ID": ETCD_LEASE_ID, "TTL": 300}),
    )
    .expect("a lease");

    println!(
        "{}",
        String::from_utf8_lossy(&version.stdout)
            .lines()
            .next()
            .unwrap_or("etcd")
    );
    Group {
        members: clients
            .into_iter()
            .zip(&processes)
            .map(|(address, etcd)| Member {
                address,
                pid: etcd.id(),
            })
            .collect(),
        leader,
        cycle: |api, name| {
            let key = BASE64_STANDARD.encode(name);
            let create = json!({
                "compare": [{"key": key, "target": "CREATE", "create_revision": 0}],
                "success": [{"request_put": {"key": key, "lease": ETCD_LEASE_ID}}],
            });
            post(api, "/v3/kv/txn", &create).filter(|reply| reply["succeeded"] == true)?;
            post(api, "/v3/kv/deleterange", &json!({"key": key})).map(drop)
        },
    }
    .report();
}

fn main() {
    let dir = Dir::within(env!("CARGO_TARGET_TMPDIR"));
    measure_rumord(&dir);
    measure_etcd(&dir);
}
