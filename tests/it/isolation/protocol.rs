//! The protocol's own thread.

use rumord::node::Node;
use rumord::protocol::Config;
use support::{Agent, count, own_address, poll};
use tokio::runtime;

#[test]
fn a_node_with_its_own_thread_answers_while_the_runtime_is_blocked() {
    // This runtime runs nothing outside `block_on`.
    let runtime = runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.unwrap();
    let builder = Node::builder().name("embedded").bind(own_address());
    let builder = builder.config(Config::local()).dedicated_thread(true);
    let node = runtime.block_on(builder.spawn()).unwrap();

    let address = node.snapshot().node.bound.to_string();
    let peer = Agent::start("peer", &["--probe-period=200ms", "--join", &address]);
    peer.wait_for("the embedded node", |table| count(table, "alive") == 2);
    poll("twenty acks", || {
        (peer.metric("rumord_probe_rtt_seconds_count", &[]) >= 20.0).then_some(())
    });
    peer.wait_for("both alive", |table| count(table, "alive") == 2);

    runtime.block_on(node.leave()).unwrap();
    peer.wait_for("the leave", |table| count(table, "left") == 1);
}
