//! `rumord join` reports the outcome of each address.

use std::net::TcpListener;

use support::{Agent, NOBODY, Run, binary, count};

/// `rumord join`: exit code, and the outcome printed for each address.
fn join(agent: &Agent, addresses: &[&str]) -> (Option<i32>, Vec<(String, String)>) {
    let output = binary::command()
        .arg("join")
        .args(addresses)
        .env("RUMORD_HTTP", format!("http://{}", agent.http))
        .run();
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    let rows = said.lines().filter_map(|line| {
        let mut words = line.split_whitespace().map(str::to_owned);
        Some((words.next()?, words.next()?))
    });
    (output.status.code(), rows.collect())
}

/// hashicorp/consul#1711, hashicorp/memberlist#58, grafana/dskit#195: only the first address was
/// tried, or a failure of one was reported as the failure of all.
#[test]
fn unreachable_addresses_do_not_hide_a_working_one() {
    let good = Agent::start("n1", &[]);
    let agent = Agent::start("n2", &[]);
    // The kernel accepts connections, but nothing responds.
    let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let silent = listeners
        .each_ref()
        .map(|listener| listener.local_addr().unwrap().to_string());
    let all = [
        NOBODY,
        &silent[0],
        &silent[1],
        &silent[2],
        &good.gossip,
        NOBODY,
    ];
    let (code, rows) = join(&agent, &all);
    assert_eq!(code, Some(0), "{rows:?}");
    let outcome = |address: &str| {
        let row = rows.iter().find(|(shown, _)| shown == address);
        row.map(|(_, outcome)| outcome.as_str())
    };
    assert_eq!(outcome(&good.gossip), Some("joined"));
    assert_eq!(outcome(NOBODY), Some("unreachable"));
    for address in &silent {
        assert_eq!(outcome(address), Some("unreachable"));
    }
    assert_eq!(rows.len(), 5, "one row for each address: {rows:?}");
    agent.wait_for("both alive", |table| count(table, "alive") == 2);
}

/// If no address answers, the command fails and gives each reason.
#[test]
fn a_join_that_nobody_answers_fails_and_says_why() {
    let agent = Agent::start("n1", &[]);
    let (code, rows) = join(&agent, &[NOBODY, "[::1]:7480"]);
    assert_eq!(code, Some(1), "{rows:?}");
    let outcomes: Vec<&str> = rows.iter().map(|(_, outcome)| outcome.as_str()).collect();
    assert_eq!(outcomes, ["unreachable", "unresolvable"]);
    for unfit in ["_rumord._tcp.invalid:1", "192.0.2.7:99999", "a b"] {
        let (code, rows) = join(&agent, &[NOBODY, unfit]);
        assert_eq!((code, rows.len()), (Some(2), 0), "{unfit}");
    }
}
