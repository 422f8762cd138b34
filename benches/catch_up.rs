//! Measures how long a member takes to catch up on 200,000 events, and the agents' peak memory.
//!
//! Run it with `cargo bench --bench catch_up`. The targets are 30 s and 64 MiB per agent.

use support::{Dir, catch_up};

const EVENTS: u64 = 200_000;
const PAYLOAD_BYTES: usize = 100;

fn main() {
    let dir = Dir::within(env!("CARGO_TARGET_TMPDIR"));
    let report = catch_up::run(dir, EVENTS, PAYLOAD_BYTES);
    let [sender, bystander, member] = report.peak_mib;
    println!("{EVENTS} events of {PAYLOAD_BYTES} bytes");
    println!("catch-up     {:.1?}", report.catch_up);
    println!("peak memory  sender {sender} MiB, bystander {bystander} MiB, member {member} MiB");
}
