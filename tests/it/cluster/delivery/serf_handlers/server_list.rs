//! The usual set-up: a join script appends a server to a list, and a leave script deletes it.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{fs, thread};

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use rustix::process::Signal;
use serde_json::json;
use support::{Agent, Dir, count, own_address, poll};

const JOIN: &str = r#"sleep "$1"; grep web | cut -f1 >> list; echo adding; test ! -e broken"#;
const LEAVE: &str =
    r#"sleep "$1"; cut -f1 | while read -r name; do sed -i "/^$name$/d" list; done"#;

/// A load balancer's agent, and the web servers that it lists.
struct Balancer {
    dir: Dir,
    flags: Vec<String>,
    agent: Agent,
    servers: BTreeMap<String, Agent>,
    /// The address of every server that has ever run.
    addresses: BTreeMap<String, String>,
}

impl Balancer {
    /// Each script takes `seconds`.
    fn start(seconds: f32) -> Self {
        let dir = Dir::new();
        dir.write("list", "");
        let script = |name, text| dir.write(name, &format!("cd {}\n{text}", dir.path("")));
        let (join, leave) = (script("join", JOIN), script("leave", LEAVE));
        let mut flags = vec![
            "--profile=local".into(),
            format!("--data-dir={}", dir.path("data")),
            format!("--event-handler=member-join=sh {join} {seconds}"),
            format!("--event-handler=member-leave,member-failed=sh {leave} {seconds}"),
            format!("--event-handler=user=cat > {}", dir.path("marker")),
        ];
        let agent = launch("lb", &flags);
        flags.extend(["--bind".into(), agent.gossip.clone()]);
        Balancer {
            dir,
            flags,
            agent,
            servers: BTreeMap::new(),
            addresses: BTreeMap::new(),
        }
    }

    /// Starts a server at its earlier address, and waits until the balancer knows this generation.
    fn add(&mut self, name: &str) {
        let address = self.addresses.remove(name);
        let bind = address.unwrap_or_else(|| own_address().to_string());
        let (seed, data) = (&self.agent.gossip, self.dir.path(name));
        let flags =
            format!("--profile=local --tag=role=web --bind {bind} --join {seed} --data-dir");
        let server = Agent::start(name, &Vec::from_iter(flags.split(' ').chain([&*data])));
        server.wait_for_status("/readyz", 200);
        self.addresses.insert(name.into(), server.gossip.clone());
        self.servers.insert(name.into(), server);
    }

    fn stop(&mut self, name: &str, signal: Signal) {
        let mut server = self.servers.remove(name).unwrap();
        server.signal(signal);
        server.wait_for_end();
    }

    /// Waits until the list is `expected` although the scripts have nothing left to do.
    #[track_caller]
    fn await_list(&self, expected: &[&str]) {
        poll(&format!("the list {expected:?}"), || {
            let list = self.list();
            println!("the list is {list:?}");
            (list == expected).then_some(())
        });
    }

    /// The sorted list, once the table is right and the scripts have handled it.
    fn list(&self) -> Vec<String> {
        let alive = self.servers.len() as u64 + 1;
        self.agent.wait_for("a settled table", |table| {
            (count(table, "alive"), count(table, "suspect")) == (alive, 0)
        });
        // A marker passes through the scripts' queue. Member events may take a moment to enter it.
        for _ in 0..3 {
            let marker = format!("{:?}\n", SystemTime::now());
            let body = json!({ "name": "mark", "payload": marker }).to_string();
            assert_eq!(self.agent.post("/v1/events", &body).unwrap().status, 201);
            poll("the marker", || {
                (fs::read_to_string(self.dir.path("marker")).ok()? == marker).then_some(())
            });
            thread::sleep(Duration::from_millis(100));
        }
        let list = fs::read_to_string(self.dir.path("list")).unwrap();
        let mut names: Vec<_> = list.lines().map(str::to_owned).collect();
        names.sort();
        names
    }
}

fn launch(name: &str, flags: &[String]) -> Agent {
    Agent::start(name, &Vec::from_iter(flags.iter().map(String::as_str)))
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_join_does_not_overtake_the_leave_before_it() {
    let mut balancer = Balancer::start(1.0);
    balancer.add("w1");
    balancer.add("w2");
    balancer.await_list(&["w1", "w2"]);
    for (name, left) in [("w1", 1), ("w2", 2)] {
        balancer.stop(name, Signal::TERM);
        let has_left = |table: &_| count(table, "left") == left;
        balancer.agent.wait_for("the leave", has_left);
        // Lets the leave become an event of its own.
        thread::sleep(Duration::from_millis(200));
    }
    balancer.add("w2");
    balancer.await_list(&["w2"]);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_failing_script_runs_once_and_is_named_with_its_output() {
    let mut balancer = Balancer::start(0.0);
    balancer.dir.write("broken", "");
    balancer.add("w1");
    balancer.await_list(&["w1"]);
    let outbox = balancer.agent.get("/v1/outbox").unwrap().body;
    let error = format!(
        "sh {} ...: exit status: 1: adding",
        balancer.dir.path("join")
    );
    assert!(outbox.contains(&error), "{outbox}");
    assert!(!outbox.contains(r#""attempts":2"#), "{outbox}");
    balancer.stop("w1", Signal::TERM);
    balancer.await_list(&[]);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_quick_restart_adds_no_second_line() {
    let mut balancer = Balancer::start(0.0);
    balancer.add("w1");
    balancer.await_list(&["w1"]);
    balancer.stop("w1", Signal::KILL);
    balancer.add("w1");
    balancer.await_list(&["w1"]);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_member_that_dies_during_the_agents_restart_is_reported_as_failed() {
    let mut balancer = Balancer::start(0.0);
    balancer.add("w1");
    balancer.add("w2");
    balancer.await_list(&["w1", "w2"]);
    balancer.agent.kill();
    balancer.stop("w1", Signal::KILL);
    balancer.agent = launch("lb", &balancer.flags);
    // As in Serf, each start reports the running members again.
    balancer.await_list(&["w2", "w2"]);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn the_list_equals_the_live_members_after_random_changes() {
    let clock = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    let given = std::env::var("LIST_SEED").map(|seed| seed.parse().unwrap());
    let seed = given.unwrap_or(clock.as_secs());
    println!("LIST_SEED={seed}");
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(seed);
    let mut balancer = Balancer::start(0.4);
    for _ in 0..15 {
        let name = format!("w{}", rng.random_range(1..=4));
        let was_running = balancer.servers.contains_key(&name);
        if was_running {
            let signal = [Signal::TERM, Signal::KILL][rng.random_range(0..2)];
            balancer.stop(&name, signal);
        }
        if !was_running || rng.random_bool(0.4) {
            balancer.add(&name);
        }
        thread::sleep(Duration::from_millis(rng.random_range(0..500)));
    }
    let live = Vec::from_iter(balancer.servers.keys().map(String::as_str));
    balancer.await_list(&live);
}
