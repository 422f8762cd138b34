//! Networks that block one direction or one transport.

use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;
use support::netns::{Host, status, v4};

use crate::cluster::{all_alive, cluster, nobody_dies};

/// Fault duration; several times the detection time.
const FAULT: Duration = Duration::from_secs(40);
/// One TCP probe of each peer, plus its timeout.
const SHOWN_WITHIN: Duration = Duration::from_secs(150);

/// hashicorp/consul#5928: one broken direction between two members must not kill either.
pub fn a_one_way_link_kills_nobody() {
    let lab = cluster(5);
    lab.hosts[0].filter(&format!("ip saddr {} drop", v4(2)));
    thread::sleep(FAULT);
    nobody_dies(&lab);
    lab.hosts[0].clear_filter();
    nobody_dies(&lab);
}

/// hashicorp/consul#5928, #5567, #6289: a node that could send but not receive declared the others
/// dead, and all of them flapped.
pub fn a_node_that_cannot_receive_kills_nobody_else() {
    let lab = cluster(8);
    let (deaf, others) = lab.hosts.split_last().unwrap();
    deaf.filter("iifname \"eth0\" drop");
    thread::sleep(FAULT);
    for host in others {
        host.wait_for("all others alive", |table| {
            (1..8).all(|number| status(table, &format!("n{number}")) == "alive")
        });
        assert!(host.events("member-dead") <= 1, "only n8 may be dead");
    }
    deaf.clear_filter();
    all_alive(&lab);
    for host in others {
        assert!(
            host.events("member-dead") <= 1,
            "only n8 may be declared dead"
        );
    }
}

/// hashicorp/serf#498: with TCP blocked, anti-entropy failed for hours without any report.
pub fn blocked_streams_show_and_kill_nobody() {
    let lab = cluster(3);
    for (host, other) in [(0, 2), (1, 1)] {
        let rules = format!("ip saddr {} meta l4proto tcp drop", v4(other));
        lab.hosts[host].filter(&rules);
    }
    let shown =
        |host: &Host| -> Value { serde_json::from_str(&host.get("/v1/self").body).unwrap() };
    let failed = |host: &Host| shown(host)["counters"]["streams_failed"].as_u64();
    let before: Vec<_> = lab.hosts[..2].iter().map(failed).collect();
    let blocked = Instant::now();
    // Each node probes one peer a minute over TCP.
    while lab
        .hosts
        .iter()
        .zip(&before)
        .any(|(host, before)| failed(host) <= *before)
    {
        assert!(blocked.elapsed() < SHOWN_WITHIN, "nothing shows");
        thread::sleep(Duration::from_secs(1));
    }
    println!(
        "blocked streams: shown by both after {:.0?}",
        blocked.elapsed()
    );
    nobody_dies(&lab);
    for host in &lab.hosts {
        let answered = shown(host)["stream_answered"].clone();
        assert!(answered.is_string(), "the third answers all: {answered}");
    }
    // The unaffected node reports no failure.
    assert_eq!(failed(&lab.hosts[2]), Some(0));
}
