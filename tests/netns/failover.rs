//! The recipe of docs/recipes/database-failover.md, with a steady client. It is applied to a Redis that has Debian's
//! configuration, data and traffic.
//!
//! With `--nocapture`, each fault prints the figures of that page. `FAILOVER_TTL` replaces the lock's default TTL.

use std::io::{BufRead, BufReader, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use domain::base::iana::Rtype;
use domain::base::{Message, MessageBuilder, Name};
use domain::rdata::A;
use rustix::process::{Pid, Signal, kill_process};
use support::locks::{await_role, voters};
use support::netns::{Host, Lab, v4};
use support::process::children;
use support::recipes::{blocks, exec_start, install, packaged, relocate, shell};
use support::system::is_running;
use support::tools::{clean, require};
use support::{BOUND, Cluster, Dir, Process, Run, SetOnDrop, poll};

use crate::cluster::all_alive;

const PAGE: &str = "database-failover";
/// The line of the candidate's unit for which [`Database::restart`] stands in.
const RESTART_FOLLOWER: &str = "ExecStopPost=-systemctl --no-block try-restart redis-follower@%i";
/// The index of the client's host. The others are voters and run Redis.
const CLIENT: usize = 3;
/// Enables units. Each gets a file, with the number of keys that Redis had then.
const SYSTEMCTL: &str = "#!/bin/sh\nshift 2\nfor unit; do redis-cli dbsize >$unit; done\n";
/// The number of keys in the first host's snapshot. Their names are the numbers from 0.
const SAVED_KEYS: usize = 1000;
const LOCALHOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
const LOOKUP_INTERVAL: Duration = Duration::from_millis(5);
const WRITE_INTERVAL: Duration = Duration::from_millis(100);
/// The time for which a fault and its repair are observed after the failover.
const AFTERMATH: Duration = Duration::from_secs(2);

/// Redis and the two units of one host.
struct Database {
    redis: Option<Process>,
    candidate: Option<Process>,
    follower: Option<Process>,
    dir: Dir,
}

struct Site {
    databases: [Database; 3],
    lab: Lab,
    cluster: Cluster,
}

impl Site {
    fn start() -> Self {
        require("redis-server");
        require("jq");
        let mut site = Site {
            databases: [(); 3].map(|()| Database::new()),
            lab: Lab::new(4),
            cluster: Cluster::new(&["--profile=lan", "--doubt-timeout=1h"])
                .voters(3)
                .encrypted(),
        };
        (0..4).rev().for_each(|index| site.start_agent(index));
        site.lab.hosts[CLIENT].ask(|agent| voters(agent, &["init", "n1", "n2", "n3"]));

        for (index, database) in site.databases.iter_mut().enumerate() {
            database.restart(&site.lab.hosts[index], v4(index + 1));
        }
        site.follow_recipe();
        site
    }

    /// Follows the page, while an application on the first host adds keys to those of a snapshot.
    fn follow_recipe(&mut self) {
        let pairs = String::from_iter((0..SAVED_KEYS).map(|key| format!(" {key} value")));
        let is_done = |command: &str| ask(LOCALHOST, command, 1).is_some_and(|it| it == "+OK");
        let is_over = Arc::new(AtomicBool::new(false));
        let stop = SetOnDrop(&is_over);
        let application = self.lab.hosts[0].inside(|| {
            poll("the keys", || {
                is_done(&format!("MSET{pairs}")).then_some(())
            });
            clean(&shell(&self.databases[0].dir, "redis-cli -e save").run());
            let is_over = is_over.clone();
            thread::spawn(move || {
                let mut keys = SAVED_KEYS;
                while !is_over.load(Ordering::Relaxed) {
                    keys += usize::from(is_done(&format!("SET {keys} value")));
                    thread::sleep(WRITE_INTERVAL);
                }
                keys
            })
        });

        for (index, database) in self.databases.iter_mut().enumerate() {
            let (host, address) = (&self.lab.hosts[index], v4(index + 1));
            database.prepare(host, address);
            database.enable(host, address, index == 0);
        }
        drop(stop);
        let acknowledged = application.join().unwrap();
        assert!(acknowledged > SAVED_KEYS);
        let primary = self.repair();
        self.assert_keys(primary, acknowledged);

        let script = "stat -c %a backup/*.rdb && redis-check-rdb backup/*.rdb";
        let report = clean(&shell(&self.databases[0].dir, script).run());
        let keys = report.lines().find_map(|line| {
            let count = line.strip_prefix("[info] ")?.strip_suffix(" keys read")?;
            count.parse().ok()
        });
        assert!(
            report.starts_with("600\n") && keys >= Some(SAVED_KEYS),
            "{report}"
        );
    }

    /// Asserts that a host has the first `count` keys.
    #[track_caller]
    fn assert_keys(&self, index: usize, count: usize) {
        let keys = String::from_iter((0..count).map(|key| format!(" {key}")));
        let found: usize = self.lab.hosts[CLIENT].inside(|| {
            poll("the number of keys", || {
                let response = ask(v4(index + 1), &format!("EXISTS{keys}"), 1)?;
                response.strip_prefix(':')?.parse().ok()
            })
        });
        assert_eq!(found, count, "the keys on host {index}");
    }

    fn start_agent(&mut self, index: usize) {
        let line = format!(
            "--bind {} --http 127.0.0.1:7481 --dns 127.0.0.1:8600 --join {}",
            v4(index + 1),
            v4(CLIENT + 1)
        );
        self.lab.hosts[index].launch(&self.cluster, index, &Vec::from_iter(line.split(' ')));
    }

    /// Starts what is not running, as systemd would. Returns the primary once the others replicate it.
    fn repair(&mut self) -> usize {
        for index in 0..3 {
            self.lab.hosts[index].ip("link set eth0 up\n");
            if !self.lab.hosts[index].runs() {
                self.start_agent(index);
            }
        }
        all_alive(&self.lab);

        poll("a primary with two replicas", || {
            for (index, database) in self.databases.iter_mut().enumerate() {
                database.restart(&self.lab.hosts[index], v4(index + 1));
            }
            let client = &self.lab.hosts[CLIENT];
            let [primary] = client.inside(look_up)[..] else {
                return None;
            };
            let info = client.inside(|| ask(primary, "INFO replication", 6))?;
            (info.matches("state=online").count() == 2)
                .then(|| (0..3).position(|it| v4(it + 1) == primary))?
        })
    }

    /// Applies `fault` to the primary's host, awaits the failover, drops its result and repairs the host. The
    /// new primary must have the saved keys, and no lookup may return two primaries.
    fn survive<T>(&mut self, name: &str, fault: impl FnOnce(&mut Self, usize) -> T) {
        let former = self.repair();
        let led = self.lab.hosts[CLIENT].ask(|agent| await_role(agent, "leader")) == former;
        // The sockets and threads of the client stay in its namespace.
        let is_over = Arc::new(AtomicBool::new(false));
        let stop = SetOnDrop(&is_over);
        let (lookups, writes) = self.lab.hosts[CLIENT].inside(|| {
            let [first, second] = [(); 2].map(|()| is_over.clone());
            (
                thread::spawn(move || repeat(LOOKUP_INTERVAL, &first, || look_up().len() > 1)),
                thread::spawn(move || repeat(WRITE_INTERVAL, &second, || write().is_none())),
            )
        });

        let began = Instant::now();
        let applied = fault(self, former);
        self.lab.hosts[CLIENT].inside(|| {
            poll("a new primary", || {
                write().filter(|&primary| primary != v4(former + 1))
            });
        });
        let moved = began.elapsed();
        thread::sleep(AFTERMATH);
        drop(applied);
        let primary = self.repair();
        assert_ne!(primary, former);
        self.assert_keys(primary, SAVED_KEYS);
        thread::sleep(AFTERMATH);

        drop(stop);
        let twofold = lookups.join().unwrap();
        let failed = writes.join().unwrap();
        println!("{name} (led the voters: {led}): moved in {moved:.1?}, {failed} writes failed");
        assert_eq!(twofold, 0, "lookups with two primaries after {name}");
    }
}

impl Database {
    /// Installs the packaged configuration and the page's scripts.
    fn new() -> Self {
        let dir = Dir::new();
        let prefix = dir.path("");
        let settings = packaged(
            "/etc/redis/redis.conf",
            &[
                ("/var/lib/redis", &prefix),
                ("/run/redis/", &prefix),
                ("/var/log/redis/", &prefix),
                ("daemonize yes", "daemonize no"),
            ],
        );
        dir.write("redis.conf", &settings);
        install(&dir, "systemctl", SYSTEMCTL);
        for (name, script) in ["run-primary", "follow-primary"]
            .iter()
            .zip(blocks(PAGE, "sh"))
        {
            install(&dir, name, &script);
        }
        Database {
            redis: None,
            candidate: None,
            follower: None,
            dir,
        }
    }

    /// Follows "Prepare Redis".
    fn prepare(&mut self, host: &Host, address: IpAddr) {
        let backups = self.dir.path("backup");
        fs::create_dir(&backups).unwrap();
        let script = relocate(&blocks(PAGE, "sh")[2], "/var/backups", &backups);
        host.inside(|| {
            poll("Redis", || {
                ask(LOCALHOST, "PING", 1).filter(|it| it == "+PONG")
            });
            clean(&shell(&self.dir, &script).run());
        });

        let settings = fs::read_to_string(self.dir.path("redis.conf")).unwrap();
        let settings = relocate(&settings, "protected-mode yes", "protected-mode no");
        let settings = relocate(&settings, "\nbind ", &format!("\nbind {address} "));
        self.dir
            .write("redis.conf", &(settings + &blocks(PAGE, "conf")[0]));
        let redis = self.redis.as_mut().unwrap();
        redis.signal(Signal::TERM);
        assert!(redis.wait_for_end().success());
        self.restart(host, address);
    }

    /// Follows "Start the units".
    fn enable(&mut self, host: &Host, address: IpAddr, is_first: bool) {
        let (block, example) = if is_first {
            (3, "10.0.0.1")
        } else {
            (4, "10.0.0.2")
        };
        let script = relocate(&blocks(PAGE, "sh")[block], example, &address.to_string());
        let mut script =
            host.inside(|| Process::spawn_logged("operator", &mut shell(&self.dir, &script)));
        poll("the end of the page's commands", || {
            self.restart(host, address);
            (!script.is_running()).then_some(())
        });
        assert!(script.wait_for_end().success());

        if !is_first {
            let keys = fs::read_to_string(self.unit("candidate", address)).unwrap();
            let has_data = keys.trim().parse().is_ok_and(|it: usize| it >= SAVED_KEYS);
            assert!(
                has_data,
                "{address} became a candidate with these keys: {keys}"
            );
        }
    }

    /// The file that exists once a unit is enabled.
    fn unit(&self, name: &str, address: IpAddr) -> String {
        self.dir.path(&format!("redis-{name}@{address}"))
    }

    /// Starts Redis and the enabled units, unless they are running.
    fn restart(&mut self, host: &Host, address: IpAddr) {
        let [candidate, follower] = [0, 1].map(|index| {
            let unit = relocate(
                &blocks(PAGE, "ini")[index],
                "/usr/local/bin/",
                &self.dir.path(""),
            );
            relocate(exec_start(&unit), "%i", &address.to_string())
        });
        let restarts_follower = blocks(PAGE, "ini")[0].contains(RESTART_FOLLOWER);
        if restarts_follower && self.candidate.as_mut().is_some_and(|it| !it.is_running()) {
            self.follower = None;
        }

        let ttl = env::var("FAILOVER_TTL").map_or(String::new(), |ttl| format!(" --ttl {ttl}"));
        let [is_candidate, is_follower] =
            ["candidate", "follower"].map(|name| fs::exists(self.unit(name, address)).unwrap());
        for (is_enabled, process, line) in [
            (
                true,
                &mut self.redis,
                format!("redis-server {} >/dev/null", self.dir.path("redis.conf")),
            ),
            (
                is_candidate,
                &mut self.candidate,
                relocate(&candidate, " -- ", &format!("{ttl} -- ")) + " >/dev/null",
            ),
            (is_follower, &mut self.follower, follower + " >/dev/null"),
        ] {
            if is_enabled && !process.as_mut().is_some_and(Process::is_running) {
                let mut command = shell(&self.dir, &format!("exec {line}"));
                *process =
                    Some(host.inside(|| Process::spawn_logged(&address.to_string(), &mut command)));
            }
        }
    }
}

/// Counts how often `call` returns true.
fn repeat(interval: Duration, is_over: &AtomicBool, call: impl Fn() -> bool) -> u32 {
    let mut due = Instant::now();
    let mut count = 0;
    while !is_over.load(Ordering::Relaxed) {
        count += u32::from(call());
        due += interval;
        thread::sleep(due.saturating_duration_since(Instant::now()));
    }
    count
}

fn look_up() -> Vec<IpAddr> {
    let mut query = MessageBuilder::new_vec().question();
    query
        .push((
            Name::vec_from_str("db-primary.service.rumord").unwrap(),
            Rtype::A,
        ))
        .unwrap();
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_read_timeout(Some(BOUND)).unwrap();
    socket.send_to(query.as_slice(), "127.0.0.1:8600").unwrap();

    let mut bytes = [0; 512];
    let length = socket.recv(&mut bytes).unwrap();
    let response = Message::from_octets(&bytes[..length]).unwrap();
    let records = response.answer().unwrap().limit_to::<A>();
    records
        .map(|record| IpAddr::from(record.unwrap().data().addr().octets()))
        .collect()
}

/// Writes to the first address, and returns it if that has succeeded.
fn write() -> Option<IpAddr> {
    let primary = *look_up().first()?;
    (ask(primary, "SET key value", 1)?.trim() == "+OK").then_some(primary)
}

/// The first lines of Redis's response.
fn ask(host: IpAddr, command: &str, lines: usize) -> Option<String> {
    let timeout = WRITE_INTERVAL * 9 / 10;
    let mut stream = TcpStream::connect_timeout(&SocketAddr::new(host, 6379), timeout).ok()?;
    stream.set_read_timeout(Some(timeout)).unwrap();
    write!(stream, "{command}\r\n").ok()?;
    BufReader::new(stream)
        .lines()
        .take(lines)
        .collect::<Result<_, _>>()
        .ok()
}

/// Stops a process and all its descendants. They continue when this is dropped.
struct Paused(Vec<Pid>);

impl Paused {
    fn new(root: u32) -> Self {
        let mut all = Vec::from_iter(Pid::from_raw(root.cast_signed()));
        let mut index = 0;
        while let Some(&pid) = all.get(index) {
            // A short-lived child may have exited.
            let _ = kill_process(pid, Signal::STOP);
            all.extend(children(pid));
            index += 1;
        }
        Paused(all)
    }
}

impl Drop for Paused {
    fn drop(&mut self) {
        for &pid in &self.0 {
            let _ = kill_process(pid, Signal::CONT);
        }
    }
}

/// A paused `rumord lock` whose script resumes first. The script then ends before it can be killed, and detaches a
/// Redis that already follows the new primary.
struct PausedHolder(Paused);

impl Drop for PausedHolder {
    fn drop(&mut self) {
        if thread::panicking() {
            return;
        }
        let is_script = |pid: &Pid| {
            fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|it| it == "run-primary\n")
        };
        let Paused(all) = &mut self.0;
        let index = all.iter().position(is_script);
        let resumed = Paused(all.split_off(index.expect("the script")));
        let script = resumed.0[0];
        drop(resumed);
        poll("the script's exit", || (!is_running(&script)).then_some(()));
    }
}

pub fn no_lookup_returns_two_primaries() {
    let mut site = Site::start();
    site.survive("Redis is killed", |site, index| {
        site.databases[index].redis = None
    });
    site.survive("the power is cut", |site, index| {
        site.lab.hosts[index].ip("link set eth0 down\n");
        site.lab.hosts[index].kill();
        let database = &mut site.databases[index];
        (database.redis, database.candidate, database.follower) = (None, None, None);
    });
    site.survive("the holder is paused", |site, index| {
        let holder = site.databases[index].candidate.as_ref().unwrap();
        PausedHolder(Paused::new(holder.id()))
    });
    site.survive("the agent is killed", |site, index| {
        site.lab.hosts[index].kill()
    });
}

/// The former primary's agent can return from these faults before it has withdrawn its instance.
pub fn a_frozen_or_cut_off_agent_ends_with_one_primary() {
    let mut site = Site::start();
    site.survive("the agent is frozen", |site, index| {
        Paused::new(site.lab.hosts[index].ask(|agent| agent.pid()))
    });
    site.survive("the host is cut off", |site, index| {
        site.lab.hosts[index].ip("link set eth0 down\n")
    });
    assert_eq!(site.lab.hosts[CLIENT].inside(look_up).len(), 1);
}
