//! Network partitions and their healing.

use std::thread;
use std::time::{Duration, Instant};

use support::event_log::user_events;
use support::netns::{on_all, status, v4};
use support::{count, poll, tools};

use crate::cluster::{all_alive, cluster};

/// Recovery deadline on a busy machine; far shorter than the partitions.
const HEALED_WITHIN: Duration = Duration::from_secs(10);

/// Splits ten hosts in half for `length`. Each side must declare exactly the other side dead, and
/// all must be alive soon after the partition heals.
fn cut_in_halves(length: Duration) {
    let lab = cluster(10);
    let (left, right) = lab.hosts.split_at(5);
    let list = |numbers: std::ops::RangeInclusive<usize>| {
        let addresses: Vec<_> = numbers.map(|number| v4(number).to_string()).collect();
        format!("ip saddr {{ {} }} drop", addresses.join(", "))
    };
    let (from_left, from_right) = (list(1..=5), list(6..=10));
    let cut = Instant::now();
    on_all(left, |host| host.filter(&from_right));
    on_all(right, |host| host.filter(&from_left));
    for (half, others) in [(left, 6..=10), (right, 1..=5)] {
        on_all(half, |host| {
            host.wait_for("the other half dead", |table| {
                others
                    .clone()
                    .all(|number| status(table, &format!("n{number}")) == "dead")
                    && count(table, "alive") == 5
            })
        });
    }
    let dead_after = cut.elapsed();
    thread::sleep(length.saturating_sub(cut.elapsed()));
    let deaths = lab.on_all(|host| host.events("member-dead"));
    assert_eq!(
        deaths, [5; 10],
        "the other half, once each, and nobody else"
    );
    lab.on_all(|host| host.clear_filter());
    let healing = Instant::now();
    all_alive(&lab);
    let healed_after = healing.elapsed();
    println!(
        "cut for {length:?}: all of the other half dead after {dead_after:.2?}, \
         all alive {healed_after:.2?} after the healing"
    );
    // Allow stale death reports from the other side to arrive.
    thread::sleep(Duration::from_secs(8));
    all_alive(&lab);
    let deaths = lab.on_all(|host| host.events("member-dead"));
    assert_eq!(deaths, [5; 10], "only the other half was ever dead");
    assert!(healed_after <= HEALED_WITHIN, "{healed_after:?}");
}

/// caio/foca#15, uber-node/ringpop-node#42: the halves never found each other again.
pub fn a_partition_of_30_s_heals() {
    cut_in_halves(Duration::from_secs(30));
}

/// antrea-io/antrea#4491: no recovery from a partition that outlasted all retries.
pub fn a_partition_of_120_s_heals() {
    cut_in_halves(Duration::from_secs(120));
}

pub fn an_event_outlives_a_leave_that_begins_during_an_outage() {
    let lab = cluster(3);
    let (origin, others) = lab.hosts.split_first().unwrap();
    let from_origin = format!("ip saddr {} drop", v4(1));
    on_all(others, |host| host.filter(&from_origin));
    tools::clean(&origin.client(&["event", "deploy", "last"]));
    thread::scope(|scope| {
        let leave = scope.spawn(|| origin.client(&["leave"]));
        thread::sleep(Duration::from_millis(700));
        on_all(others, |host| host.clear_filter());
        assert!(tools::clean(&leave.join().unwrap()).contains("acknowledged by 2 of 2"));
    });
    on_all(others, |host| {
        host.ask(|agent| poll("the event", || user_events(agent).pop()))
    });
}
