//! Measures how long fifty nodes in one process take to find each other.
//!
//! Run it with `cargo bench --bench many_nodes`.

use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

#[path = "many_nodes/cluster.rs"]
mod cluster;

#[tokio::main]
async fn main() {
    let start_time = Instant::now();
    let nodes = cluster::start().await;
    let cpu_time =
        Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).expect("a positive time");
    println!("{} nodes", nodes.len());
    println!(
        "all known to all  {:.1?}, with {cpu_time:.1?} of CPU time",
        start_time.elapsed()
    );

    cluster::soon("all agree", nodes[0].wait_converged())
        .await
        .expect("the node runs");
    println!("known to agree    {:.1?}", start_time.elapsed());
}
