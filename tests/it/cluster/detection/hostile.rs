//! Aborted connections, floods and changes to a name's case.

use std::io::Write;
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

use support::flood::{AgentSnapshot, Flood, p99, poll_during};
use support::{Agent, count, cpu, member, poll, three};

use crate::payload;

/// Shorter than the agent's read timeout, to tell a prompt close from a timeout.
const BEFORE_PATIENCE_ENDS: Duration = Duration::from_secs(9);

/// Maximum HTTP latency during a flood, on a busy machine.
const ANSWERED_WITHIN: Duration = Duration::from_secs(10);

/// Sends `bytes`, shuts down the write side, and reads until the agent closes.
fn converse(agent: &Agent, bytes: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(&agent.gossip)?;
    stream.set_read_timeout(Some(BEFORE_PATIENCE_ENDS))?;
    stream.write_all(bytes)?;
    stream.shutdown(Shutdown::Write)?;
    support::stream::read_until_closed(stream)
}

/// A TCP health check of the port must not hold a stream slot.
#[test]
fn an_empty_or_invalid_stream_is_closed() {
    let agent = Agent::start("n1", &[]);
    let nothing = converse(&agent, b"").expect("the agent must close the stream");
    assert_eq!(nothing, b"");
    let garbage = converse(&agent, b"\0\0\0\x08garbage!").expect("the agent must close the stream");
    assert_eq!(garbage, b"");
    poll("the garbage counted", || {
        (agent.metric("rumord_rejected_total", &["reason=\"not-ours\""]) >= 1.0).then_some(())
    });
}

/// Peers must not keep the name's previous spelling.
#[test]
fn a_restart_changes_the_case_of_a_name_everywhere() {
    let first = Agent::start("n1", &[]);
    let mut second = Agent::start("N2", &["--join", &first.gossip]);
    first.wait_for("N2", |table| count(table, "alive") == 2);
    second.kill();
    let second = Agent::start("n2", &["--join", &first.gossip]);
    for agent in [&first, &second] {
        // The second lists itself before it has joined.
        let joined = |table: &serde_json::Value| count(table, "alive") == 2;
        let table = agent.wait_for("n2", |table| {
            joined(table) && !member(table, "n2").is_null()
        });
        assert_eq!(table["members"].as_array().map(Vec::len), Some(2));
    }
}

/// hashicorp/memberlist#236, hashicorp/consul#206, #3700: a short form of `cargo bench --bench
/// hostile`. Mutated messages come from many hosts, to stay below the per-host rate limit. Garbage
/// comes from one, to exceed it.
#[test]
#[ignore = "slow"]
fn slow_a_flood_changes_nothing_and_kills_nobody() {
    let _turn = cpu::heavy();
    let agents = three("lan");
    let to = agents[0].gossip.parse().unwrap();
    let flood = |payload, hosts| Flood {
        to,
        payload,
        packets: 50_000,
        per_second: 25_000,
        hosts,
    };
    let before = AgentSnapshot::of(&agents[0]);

    let mut mutated = flood(payload::mutations(&agents[0], None, 1), 250);
    let mut garbage = flood(payload::garbage(1), 1);
    // A starved agent loses packets in the kernel, so repeat until enough have arrived.
    let ((), lengths) = poll_during(&agents[0], || {
        poll("enough dropped packets", || {
            mutated.run();
            garbage.run();
            (AgentSnapshot::of(&agents[0]).dropped() > before.dropped() + 10_000).then_some(())
        });
    });
    let after = AgentSnapshot::of(&agents[0]);
    assert_eq!(after.members, before.members);
    for agent in &agents {
        assert_eq!(AgentSnapshot::of(agent).verdicts[1], 0, "nobody is dead");
    }

    for reason in [
        "not-ours",
        "malformed",
        "version",
        "cluster",
        "unknown-type",
        "limit",
    ] {
        assert!(after.rejected[reason] > before.rejected[reason], "{reason}");
    }
    let growth = after.resident_kib.saturating_sub(before.resident_kib);
    assert!(growth < 8192, "{growth} KiB more");
    let p99 = p99(&lengths);
    assert!(p99 < ANSWERED_WITHIN, "p99 {p99:?} of {}", lengths.len());
}
