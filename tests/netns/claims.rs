//! A member that answers outranks what the cluster has recorded about it.

use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use support::netns::{Lab, on_all, status, v4};
use support::tools::clean;
use support::{BOUND, Dir, count, member};

use crate::cluster::{all_alive, cluster};

/// Recovery deadline on a busy machine. A node that has lost its name retries only after 30 s.
const BACK_WITHIN: Duration = Duration::from_secs(12);
/// How long a member is observed after it has come back.
const STEADY_FOR: Duration = Duration::from_secs(2);

pub fn members_forgotten_across_a_partition_come_back_and_keep_serving() {
    let lab = cluster(6);
    let (large, small) = lab.hosts.split_at(4);
    on_all(large, |host| {
        clean(&host.client(&["service", "add", "web", "--port", "80"]));
        host.filter(&format!("ip saddr {{ {}, {} }} drop", v4(5), v4(6)));
    });
    on_all(small, |host| {
        host.filter(&format!("ip saddr {}-{} drop", v4(1), v4(4)));
    });
    for (side, dead) in [(large, 2), (small, 4)] {
        on_all(side, |host| {
            host.wait_for("the other side dead", |table| count(table, "dead") == dead)
        });
    }
    let said = clean(&small[0].client(&["forget", "--status", "dead", "--wait"]));
    assert!(said.contains("4 members forgotten"), "{said}");

    lab.on_all(|host| host.clear_filter());
    let healed = Instant::now();
    on_all(large, |host| {
        let mut whole_since = None;
        while whole_since.is_none_or(|since: Instant| since.elapsed() < STEADY_FOR) {
            let ready = host.get("/readyz?verbose");
            assert_eq!(ready.status, 200, "{}", ready.body);
            let catalog = host.get("/v1/services?passing");
            let instances = catalog.json()["instances"].as_array().map(Vec::len);
            assert_eq!(instances, Some(4), "{catalog:?}");
            let table = host.table();
            assert!(healed.elapsed() < BOUND, "{table:#}");
            if count(&table, "alive") == 6 {
                whole_since.get_or_insert_with(Instant::now);
            }
            thread::sleep(Duration::from_millis(20));
        }
    });
    all_alive(&lab);
    lab.on_all(|host| host.ask(|agent| agent.wait_for_status("/readyz", 200)));
}

/// Hosts 3 and 4 play one machine. The stopped agent on host 3 is the snapshot, and host 4 runs the
/// generation that followed it.
fn revert(later_generation_dies_first: bool) {
    let (mut lab, dir) = (Lab::new(4), Dir::new());
    let (seed, address) = (v4(1).to_string(), v4(3).to_string());
    lab.hosts[3].ip(&format!(
        "link set eth0 down\naddr flush dev eth0\naddr add {address}/24 dev eth0\n"
    ));
    for host in &lab.hosts[2..] {
        host.ip("link set eth0 address 02:00:00:00:00:03\n");
    }
    let flags = |data| ["--join", &seed, "--bind", &address, "--data-dir", data];
    let data = dir.path("snapshot");
    lab.hosts[0].start("n1", &[]);
    lab.hosts[1].start("n2", &["--join", &seed]);
    lab.hosts[2].start("n3", &flags(&data));
    all_alive(&lab);
    let generation = |table: &serde_json::Value| member(table, "n3")["generation"].as_u64();
    let first = generation(&lab.hosts[0].table());

    lab.hosts[2].ask(|agent| agent.signal(Signal::STOP));
    lab.hosts[2].ip("link set eth0 down\n");
    lab.hosts[3].ip("link set eth0 up\n");
    let copy = dir.copy_private(&data, "later");
    lab.hosts[3].start("n3", &flags(&copy));
    let tables = on_all(&lab.hosts[..2], |host| {
        host.wait_for("the restart", |table| generation(table) > first)
    });
    let later = generation(&tables[0]);

    lab.hosts[3].ip("link set eth0 down\n");
    lab.hosts[3].kill();
    if later_generation_dies_first {
        lab.hosts[0].wait_for("n3 dead", |table| status(table, "n3") == "dead");
    }
    lab.hosts[2].ip("link set eth0 up\n");
    lab.hosts[2].ask(|agent| agent.signal(Signal::CONT));
    let reverted = Instant::now();
    on_all(&lab.hosts[..3], |host| {
        host.wait_for("a generation above the lost one", |table| {
            generation(table) > later && count(table, "alive") == 3
        })
    });
    lab.hosts[2].ask(|agent| agent.wait_for_status("/readyz", 200));
    let took = reverted.elapsed();
    assert!(took < BACK_WITHIN, "back after {took:?}");
    assert_eq!(lab.hosts[2].events("conflict"), 0);
}

pub fn a_machine_reverted_to_a_snapshot_is_back_within_seconds() {
    revert(false);
}

pub fn a_machine_reverted_after_it_was_declared_dead_is_back_within_seconds() {
    revert(true);
}
