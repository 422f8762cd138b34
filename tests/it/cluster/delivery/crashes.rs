//! Agents are killed at random moments while clients send and retry events.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use serde_json::json;
use support::event_log::user_events;
use support::http::Client;
use support::{Agent, BOUND, Cluster, SetOnDrop, poll, watchdog};

/// Concurrent clients.
const CLIENTS: u64 = 4;
/// Delay between a client's events, so that the logs retain all of them.
const PAUSE: Duration = Duration::from_millis(50);
/// Longest time between two kills, in milliseconds.
const LIFE_MS_MAX: u64 = 400;

#[test]
fn kills_neither_lose_nor_duplicate_accepted_events() {
    kill_repeatedly(4, 1);
}

#[test]
#[ignore = "takes minutes; the same as above with 200 kills"]
fn two_hundred_kills_lose_and_double_no_event() {
    kill_repeatedly(200, 2);
}

/// Kills one of three agents `kills` times, at moments drawn from `rng_seed`. After each restart,
/// every accepted event must be in every log exactly once.
fn kill_repeatedly(kills: usize, rng_seed: u64) {
    let cluster = Cluster::new(&[]).persistent();
    let [mut victim, others @ ..] = cluster.start::<3>();
    let (gossip, http) = (victim.gossip.clone(), victim.http.clone());
    let (over, answered) = (AtomicBool::new(false), Mutex::new(Vec::new()));
    let next = AtomicU64::new(0);
    thread::scope(|scope| {
        let _ending = SetOnDrop(&over);
        for _ in 0..CLIENTS {
            scope.spawn(|| send(&http, &over, &next, &answered));
        }
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(rng_seed);
        for kill in 0..kills {
            watchdog::report_progress();
            poll("an accepted event for each kill", || {
                (answered.lock().unwrap().len() > kill).then_some(())
            });
            let life = Duration::from_millis(rng.random_range(0..LIFE_MS_MAX));
            thread::sleep(life);
            victim.kill();
            victim = cluster.launch(0, &["--bind", &gossip, "--http", &http]);
            let answered = answered.lock().unwrap().clone();
            for agent in [&victim, &others[0], &others[1]] {
                check(agent, &answered);
            }
        }
    });
    let answered = answered.into_inner().unwrap();
    for agent in [&victim, &others[0], &others[1]] {
        let times = check(agent, &answered);
        assert_eq!(
            times,
            answered.len(),
            "the log has an event that was not sent"
        );
    }
}

/// Waits until the log has every accepted event, asserts that none is duplicated, and returns the
/// number of events.
fn check(agent: &Agent, answered: &[String]) -> usize {
    let times = until_all(agent, answered);
    let wrong: Vec<_> = times.iter().filter(|(_, times)| **times != 1).collect();
    assert!(wrong.is_empty(), "{}: {wrong:?}", agent.http);
    times.len()
}

/// Sends events until `over` is set, retrying each until it is accepted.
fn send(http: &str, over: &AtomicBool, next: &AtomicU64, answered: &Mutex<Vec<String>>) {
    let client = Client::with_timeout(http, Duration::from_secs(5));
    while !over.load(Ordering::Relaxed) {
        let key = format!("event-{}", next.fetch_add(1, Ordering::Relaxed));
        let body = json!({ "name": "charge", "payload": key }).to_string();
        poll("an answer", || {
            let status = client.post_once("/v1/events", &body, &key)?.status;
            // A retry after a timeout can overlap the first request, which gives 409.
            assert!(matches!(status, 200 | 201 | 409 | 429 | 503), "{status}");
            (status < 300).then_some(())
        });
        answered.lock().unwrap().push(key);
        thread::sleep(PAUSE);
    }
}

/// Waits until the log has every accepted event, and counts the occurrences of each.
fn until_all(agent: &Agent, answered: &[String]) -> BTreeMap<String, u32> {
    let began = Instant::now();
    loop {
        let times = times(agent);
        let missing: Vec<_> = answered
            .iter()
            .filter(|key| !times.contains_key(*key))
            .collect();
        if missing.is_empty() {
            return times;
        }
        assert!(
            began.elapsed() <= BOUND,
            "{missing:?} never reached {}",
            agent.http
        );
        thread::sleep(Duration::from_millis(50));
    }
}

/// How often each event is in the log.
fn times(agent: &Agent) -> BTreeMap<String, u32> {
    let mut times = BTreeMap::new();
    for event in user_events(agent) {
        let key = event["payload"].as_str().unwrap().to_owned();
        *times.entry(key).or_default() += 1;
    }
    times
}
