//! Failure detection under process pauses and heavy packet loss.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::Value;
use support::count;
use support::netns::{Host, Lab, status};

use crate::chaos::outages::TOLERATED;
use crate::cluster::{calm, cluster};

const AGENTS: usize = 20;
/// Pauses of each length.
const PAUSES: usize = 6;
/// Interval between pauses.
const BETWEEN: Duration = Duration::from_secs(3);
/// Duration of the packet loss.
const LOSSY: Duration = Duration::from_secs(60);
/// Maximum total suspicions during that time.
const SUSPICIONS_MAX: f64 = 10.0;
/// Deadline for detecting a killed agent under loss.
const DEAD_WITHIN: Duration = Duration::from_secs(20);

/// Suspicions that all agents raised.
fn suspicions(lab: &Lab) -> f64 {
    let raised = |host: &Host| {
        host.ask(|agent| agent.metric("rumord_suspicions_total", &["outcome=\"raised\""]))
    };
    lab.hosts
        .iter()
        .filter(|host| host.runs())
        .map(raised)
        .sum()
}

/// hashicorp/consul#1212, #916: a process paused for a few seconds was declared dead.
pub fn pauses_of_two_and_of_four_and_a_half_seconds_kill_nobody() {
    let lab = cluster(AGENTS);
    // Agents that were paused for too long because the test itself stalled.
    let mut excused = BTreeSet::new();
    for length in [Duration::from_secs(2), Duration::from_millis(4500)] {
        for pause in 0..PAUSES {
            let place = (pause * 7 + 3) % AGENTS;
            let (host, begun) = (&lab.hosts[place], Instant::now());
            host.ask(|agent| agent.signal(Signal::STOP));
            thread::sleep(length);
            host.ask(|agent| agent.signal(Signal::CONT));
            if begun.elapsed() > TOLERATED {
                excused.insert(format!("n{}", place + 1));
            }
            thread::sleep(BETWEEN);
        }
    }
    println!("{} suspicions in twelve pauses", suspicions(&lab));
    calm(&lab);
    let dead: BTreeSet<String> = lab.hosts.iter().flat_map(died).collect();
    assert!(
        dead.is_subset(&excused),
        "{dead:?} died, not only {excused:?}"
    );
    assert!(
        excused.len() < PAUSES,
        "the machine is too busy: {excused:?}"
    );
}

/// The members that this host's agent has ever declared dead.
fn died(host: &Host) -> Vec<String> {
    let log: Value = serde_json::from_str(&host.get("/v1/events?limit=1000").body).unwrap();
    let events = log["events"].as_array().unwrap().iter();
    let deaths = events.filter(|event| event["kind"] == "member-dead");
    let name = |event: &Value| event["member"].as_str().unwrap().to_owned();
    deaths.map(name).collect()
}

/// hashicorp/memberlist#145: members flapped for as long as packet loss lasted.
pub fn a_third_of_all_packets_lost_kills_nobody_and_hides_no_death() {
    let mut lab = cluster(AGENTS);
    let lossy = "iifname \"eth0\" meta l4proto { udp, tcp } numgen random mod 100 < 30 drop";
    lab.on_all(|host| host.filter(lossy));
    let begun = Instant::now();
    thread::sleep(LOSSY);
    let raised = suspicions(&lab);
    println!(
        "{raised} suspicions in {:.0?} of 30 % loss",
        begun.elapsed()
    );
    let dead: Vec<u64> = lab.on_all(|host| host.events("member-dead"));
    assert_eq!(dead, [0; AGENTS], "deaths");
    assert!(raised < SUSPICIONS_MAX, "{raised} suspicions");
    let killed = Instant::now();
    lab.hosts[AGENTS - 1].kill();
    let name = format!("n{AGENTS}");
    let longest = lab.on_all(|host| {
        if host.runs() {
            host.wait_for("the death", |table| status(table, &name) == "dead");
        }
        killed.elapsed()
    });
    let longest = longest.into_iter().max().unwrap();
    println!("killed under 30 % loss: dead in every table after {longest:.2?}");
    assert!(longest <= DEAD_WITHIN, "{longest:?}");
    for host in &lab.hosts[..AGENTS - 1] {
        host.wait_for("all others alive", |table| {
            count(table, "alive") == AGENTS as u64 - 1
        });
    }
}
