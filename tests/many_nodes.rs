//! Fifty nodes in one process.
//!
//! Nodes that wait for the processor keep probing, so their CPU time grows with the machine's load.
//! Cargo runs one test binary at a time, which gives this test the machine to itself.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use rumord::node::Node;
use rumord::protocol::Config;
use rustix::time::{ClockId, clock_gettime};
use support::{BOUND, own_address, usage};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const NODES: usize = 50;
/// The CPU time in which all nodes must know each other.
const CONVERGENCE: Duration = Duration::from_secs(2);

async fn node(number: usize, seed: Option<String>) -> Node {
    let builder = Node::builder()
        .name(format!("n{number}"))
        .bind(own_address());
    let builder = builder.config(Config::local()).join(seed);
    soon("the node starts", builder.spawn())
        .await
        .expect("start the node")
}

async fn soon<T>(what: &str, future: impl Future<Output = T>) -> T {
    let outcome = timeout(BOUND, future).await;
    outcome.unwrap_or_else(|_| panic!("timed out waiting for: {what}"))
}

async fn until(what: &str, holds: impl Fn() -> bool) {
    let poll = async {
        while !holds() {
            sleep(Duration::from_millis(5)).await;
        }
    };
    soon(what, poll).await;
}

fn processor_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).expect("a positive time")
}

#[tokio::test(flavor = "multi_thread")]
async fn fifty_nodes_converge_in_one_process() {
    let (sockets, began) = (usage::open_sockets(), Instant::now());
    let first = node(0, None).await;
    let seed = first.snapshot().node.bound.to_string();
    let starting = JoinSet::from_iter((1..NODES).map(|number| node(number, Some(seed.clone()))));
    let mut nodes = starting.join_all().await;
    nodes.push(first);
    for node in &nodes {
        soon("all are alive", node.wait_for(NODES)).await.unwrap();
    }
    let (known, worked) = (began.elapsed(), processor_time());
    let snapshot = soon("all agree", nodes[0].wait_converged()).await.unwrap();
    let agreed = began.elapsed();
    assert_eq!(snapshot.agreement.agree, NODES);
    // A node starved of CPU may have refuted a suspicion in the meantime.
    let tables = || BTreeSet::from_iter(nodes.iter().map(|node| node.snapshot().fingerprint));
    until("all hold one table", || tables().len() == 1).await;
    println!(
        "{NODES} nodes: all known to all after {known:?} and {worked:?} of processor time, \
         known to agree after {agreed:?}"
    );
    assert!(worked < CONVERGENCE, "{worked:?}");

    for node in &nodes {
        soon("the node stops", node.stop()).await;
    }
    let metrics = Handle::current().metrics();
    until("no task is left", || metrics.num_alive_tasks() == 0).await;
    assert_eq!(usage::open_sockets(), sockets, "a socket is left");
}
