//! All loads at once, on an agent that is configured as in production.

use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;
use support::http::Client;
use support::usage::field;
use support::{Agent, Dir, Starting, all_alive, cpu, key_file, keygen};

use super::{checks, http, lookups};

const LENGTH: Duration = Duration::from_secs(60);
/// An allowance for the code of a release build. That of a debug build is several times as large.
const CODE_KIB: u64 = 16 * 1024;
/// The part of the 500 MB response that one read takes.
const AMPLIFIED_BYTES: u64 = 16 << 20;

fn send_overflowing_duration(agent: &Agent) {
    let check = json!({"ttl": "18446744073709551615s 1000000000ns"});
    let body = json!({"port": 1, "checks": [check]}).to_string();
    let answer = agent.put("/v1/self/services/overflow", &body).unwrap();
    assert_eq!(answer.status, 400, "{answer:?}");
}

/// Repeats each load on a thread of its own for [`LENGTH`], and calls `observe` meanwhile.
fn apply(loads: &[&(dyn Fn() + Sync)], observe: impl Fn()) {
    let end = Instant::now() + LENGTH;
    thread::scope(|scope| {
        let repeat = |load: &'_ &(dyn Fn() + Sync)| {
            while Instant::now() < end {
                load();
                thread::sleep(Duration::from_millis(200));
            }
        };
        let threads = Vec::from_iter(loads.iter().map(|load| scope.spawn(move || repeat(load))));
        while !threads.iter().all(|thread| thread.is_finished()) {
            observe();
            thread::sleep(Duration::from_millis(100));
        }
    });
}

#[test]
#[ignore = "needs a release build; tests/run-slow --long runs it"]
fn all_loads_disturb_nothing_at_the_default_thread_priorities() {
    assert_undisturbed(|_| {});
}

/// Three hosts and all clients share these processors. Beside other tests, a protocol thread that had
/// to wait for the loaded agent's workers would send its acks late, and be rightly suspected.
#[test]
#[ignore = "slow, and needs namespaces and an optimised agent"]
fn slow_a_minute_of_all_loads_disturbs_nothing() {
    assert_undisturbed(cpu::background_workers);
}

fn assert_undisturbed(prepare: fn(&Agent)) {
    let _turn = cpu::exclusive();
    lookups::with_silent_resolver(|| {
        let dir = Dir::new();
        let (keys, data) = (key_file(&dir, "keys", &[&keygen()]), dir.path("data"));
        let limited = ["sh", "-c", r#"ulimit -S -n 1024 && exec "$@""#, "sh"];
        let flags = ["--profile=lan", "--key-file", &keys, "--data-dir", &data];
        let agent = Starting::spawn_by(&limited, "n1", &flags).ready();
        prepare(&agent);
        http::store_large_events(&agent);
        let flags = [
            "--profile=lan",
            "--key-file",
            &keys,
            "--join",
            &agent.gossip,
        ];
        let peers = ["n2", "n3"].map(|name| Agent::start(name, &flags));
        all_alive(peers.iter().chain([&agent]));
        cpu::background();

        http::register_instances(&peers[0], &agent);
        http::register_amplifier(&peers[1], &agent);
        let healthy = checks::Healthy::register(&agent);
        let _silent = checks::hang_checks(&agent);
        lookups::check_host_names(&agent);

        let loads: [&(dyn Fn() + Sync); 7] = [
            &|| http::read_with_wide_patterns(&agent),
            &|| http::read_with_an_ordinary_pattern(&agent),
            &|| http::watch_with_filters(&peers[0], &agent),
            &|| http::replay_large_events(&agent),
            &|| http::read_amplified_checks(&agent, AMPLIFIED_BYTES),
            &|| checks::register_oversized_check(&agent),
            &|| send_overflowing_duration(&agent),
        ];
        let runs = healthy.runs();
        apply(&loads, || {
            let client = Client::with_timeout(&agent.http, Duration::from_secs(10));
            assert_eq!(client.get("/livez").expect("an answer").status, 200);
        });

        for peer in &peers {
            let log = peer.json("/v1/events?kind=member-suspect,member-dead");
            assert_eq!(log["events"], json!([]));
        }
        assert!(healthy.runs() > runs + 30);
        let log = agent.json("/v1/events?kind=service-health&name=healthy");
        let mut changes = log["events"].as_array().unwrap().iter();
        assert!(changes.all(|change| change["health"] == "passing"));
        let mapped = field(&format!("/proc/{}/status", agent.pid()), "RssFile:", 0);
        let peak = agent.peak_kib() - mapped as u64 + CODE_KIB;
        println!("peak memory: {} MiB", peak / 1024);
        assert!(peak < http::MEMORY_KIB_MAX, "{peak} KiB");
    });
}
