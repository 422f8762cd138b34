//! Measures how long a member takes to catch up on 200,000 events, and the agents' peak memory.
//!
//! Run it with `cargo bench --bench catch_up`. The targets are 30 s and 64 MiB per agent.

#[path = "../tests/support/agent.rs"]
#[allow(dead_code, reason = "shared with the tests")]
mod agent;
#[path = "../tests/support/catch_up.rs"]
mod catch_up;

use std::path::Path;

const EVENTS: u64 = 200_000;
const PAYLOAD_BYTES: usize = 100;

fn main() {
    let name = format!("catch-up-{}", std::process::id());
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    let report = catch_up::run(&dir, EVENTS, PAYLOAD_BYTES);
    std::fs::remove_dir_all(&dir).expect("the agents have stopped");
    let [sender, bystander, member] = report.peak_mib;
    println!("{EVENTS} events of {PAYLOAD_BYTES} bytes");
    println!("catch-up     {:.1?}", report.catch_up);
    println!("peak memory  sender {sender} MiB, bystander {bystander} MiB, member {member} MiB");
}
