//! Observes exit detection from outside an agent.

use std::collections::BTreeSet;
use std::net::SocketAddrV4;
use std::thread;
use std::time::Duration;

use serde_json::Value;

use crate::{Agent, poll};

/// The peer addresses of the watches that `agent` has accepted, in the kernel's notation.
pub fn accepted_watches(agent: &Agent) -> BTreeSet<String> {
    const ESTABLISHED: &str = "01";
    const EMPTY_QUEUES: &str = "00000000:00000000";
    const KEEPALIVE_TIMER: &str = "02:";
    let address: SocketAddrV4 = agent.gossip.parse().expect("an IPv4 address");
    let ip = u32::from_ne_bytes(address.ip().octets());
    let local = format!("{ip:08X}:{:04X}", address.port());
    let table = std::fs::read_to_string(format!("/proc/{}/net/tcp", agent.pid()));
    let peer = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, from, to, ESTABLISHED, EMPTY_QUEUES, timer, ..]
            if from == local && timer.starts_with(KEEPALIVE_TIMER) =>
        {
            Some(to.to_owned())
        }
        _ => None,
    };
    table
        .expect("read the socket table")
        .lines()
        .filter_map(peer)
        .collect()
}

/// Waits until the same `count` watches on `agent` have outlasted a probe period.
pub fn await_watches(agent: &Agent, count: usize) {
    poll("established watches", || {
        let before = accepted_watches(agent);
        thread::sleep(Duration::from_millis(if before.len() == count {
            1200
        } else {
            100
        }));
        (before.len() == count && accepted_watches(agent) == before).then_some(())
    });
}

/// The explanation of the status of `name`.
pub fn explain(agent: &Agent, name: &str) -> Value {
    let answer = agent.wait_for_status(&format!("/v1/members/{name}/explain"), 200);
    answer.json()
}

/// Whether `agent` currently believes that the process of `name` has exited.
pub fn knows_exit(agent: &Agent, name: &str) -> bool {
    explain(agent, name)["decision"]["cause"] == "exited"
}
