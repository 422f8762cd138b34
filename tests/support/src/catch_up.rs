//! A member catches up on events that were sent while it was down. Shared by the tests and the
//! `catch_up` benchmark.

use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::{Agent, Cluster, Dir, event_log, poll_with_progress};

/// Concurrent publishers, enough for the store to group its commits.
const CONNECTIONS: usize = 32;

/// The measurements of one run.
#[derive(Debug)]
pub struct Report {
    /// From the member's start until it has stored every event.
    pub catch_up: Duration,
    /// Peak resident memory of the sender, a bystander and the returning member.
    pub peak_mib: [u64; 3],
}

/// Runs three agents with default settings and data directories in `dir`. Panics unless the
/// returning member's log holds every event once and in order.
pub fn run(dir: Dir, events: u64, payload_bytes: usize) -> Report {
    let cluster = Cluster::within(dir, &[]).persistent();
    let [sender, bystander, mut member] = cluster.start();
    publish_many(&sender, 1, 0);
    wait_for_events(&member, 1);
    member.kill();
    publish_many(&sender, events, payload_bytes);

    let began = Instant::now();
    let member = cluster.launch(2, &["--join", &sender.gossip, "--bind", &member.gossip]);
    wait_for_events(&member, events);
    let report = Report {
        catch_up: began.elapsed(),
        peak_mib: [&sender, &bystander, &member].map(|agent| agent.peak_kib().div_ceil(1024)),
    };
    let mut seen = 0;
    for_each_entry(&member, payload_bytes, |entry| {
        seen += 1;
        assert_eq!(entry["sequence"], seen, "{entry}");
    });
    assert_eq!(seen, events + 1);
    report
}

/// Publishes `events` events, retrying on backpressure.
pub fn publish_many(agent: &Agent, events: u64, payload_bytes: usize) {
    let body = json!({ "name": "tick", "payload": "x".repeat(payload_bytes) }).to_string();
    let started = AtomicU64::new(0);
    let publisher = || {
        let client = agent.client();
        while started.fetch_add(1, Ordering::Relaxed) < events {
            // The other publishers may take every free place for a long time.
            let progress = || started.load(Ordering::Relaxed);
            poll_with_progress("an accepted event", progress, || {
                let answer = client.post("/v1/events", &body).expect("POST /v1/events");
                assert!(matches!(answer.status, 201 | 429), "{answer:?}");
                (answer.status == 201).then_some(())
            });
        }
    };
    thread::scope(|scope| {
        for _ in 0..CONNECTIONS {
            scope.spawn(publisher);
        }
    });
}

/// Visits the user events and gaps of the whole log, in pages sized for `payload_bytes`.
pub fn for_each_entry(agent: &Agent, payload_bytes: usize, mut visit: impl FnMut(&Value)) {
    let limit = (2_000_000 / payload_bytes.max(1)).min(1000);
    let mut after = json!(0);
    loop {
        let query = format!("kind=user,gap&limit={limit}&after={after}");
        let page = event_log::page(agent, &query);
        page["events"]
            .as_array()
            .expect("`events` is a list")
            .iter()
            .for_each(&mut visit);
        if page["next"] == page["head"] {
            return;
        }
        after = page["next"].clone();
    }
}

/// Waits, for as long as it makes progress, until this process has logged `events` events.
fn wait_for_events(agent: &Agent, events: u64) {
    let logged = || agent.metric("rumord_events_total", &["kind=\"user\""]) as u64;
    poll_with_progress(&format!("{events} events"), logged, || {
        (logged() >= events).then_some(())
    });
}
