//! Measures embedded nodes that keep changing their keys, with rumord and with chitchat. A *key* is an
//! entry of a node's gossiped key-value state, which rumord calls a tag.
//!
//! `cargo bench -p rumord-bench-keys` runs all nodes on one runtime, in a private network namespace. Every
//! node follows the keys of all others.
//!
//! | Flag | Default | Meaning |
//! |---|---|---|
//! | `--nodes` | 20 | Cluster size |
//! | `--keys` | 200 | Keys per node |
//! | `--rate` | 3 | Changes per node and second |
//! | `--seconds` | 15 | How long keys keep changing |
//! | `--interval` | 100 | chitchat's gossip interval, in milliseconds |

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use chitchat::transport::UdpTransport;
use chitchat::{ChitchatConfig, ChitchatHandle, ChitchatId, ProtocolVersion, spawn_chitchat};
use rumord::node::Node;
use rustix::time::{ClockId, clock_gettime};
use support::flags::Flags;
use support::usage::loopback_bytes;
use support::{BOUND, namespace};
use tokio::runtime::Runtime;
use tokio::time::{interval, sleep};

const PREFIX: &str = "shard.";
/// Time for the cluster to form and go quiet.
const SETTLING: Duration = Duration::from_secs(8);

/// The values of the flags.
struct Plan {
    nodes: usize,
    keys: usize,
    rate: usize,
    seconds: usize,
    interval: Duration,
}

impl Plan {
    fn initial_keys(&self) -> impl Iterator<Item = (String, String)> {
        (0..self.keys).map(|number| (key(number), "unassigned".into()))
    }
}

fn key(number: usize) -> String {
    format!("{PREFIX}{number:04}")
}

fn address(index: usize) -> SocketAddr {
    ([127, 0, 0, 1], 10_000 + index as u16).into()
}

/// Collects the delays of changes. Each new value is a timestamp, so its receiver can tell its delay.
struct Delays {
    origin: Instant,
    samples: Mutex<Vec<Duration>>,
}

impl Delays {
    fn timestamp(&self) -> String {
        format!("{:010}", self.origin.elapsed().as_micros())
    }

    /// Records the delay of a received value. Initial values are not timestamps, and are skipped.
    fn observe(&self, value: &str) {
        if let Ok(set_at) = value.parse().map(Duration::from_micros) {
            self.samples
                .lock()
                .expect("no observer panics")
                .push(self.origin.elapsed() - set_at);
        }
    }

    fn count(&self) -> usize {
        self.samples.lock().expect("no observer panics").len()
    }

    fn percentile_ms(&self, percent: usize) -> f64 {
        let mut samples = self.samples.lock().expect("no observer panics");
        samples.sort();
        samples[samples.len() * percent / 100].as_secs_f64() * 1e3
    }
}

/// A node of one of the compared libraries.
trait Library {
    /// Starts a node that joins node 0 and reports the other nodes' values to `delays`.
    async fn start(index: usize, plan: &Plan, delays: Arc<Delays>) -> Self;
    async fn set(&self, key: String, value: String);
    async fn stop_node(self);
}

impl Library for Node {
    async fn start(index: usize, plan: &Plan, delays: Arc<Delays>) -> Self {
        let name = format!("n{index}");
        let seed = (index > 0).then(|| address(0).to_string());
        let builder = Node::builder().name(&name).bind(address(index)).join(seed);
        let builder = plan
            .initial_keys()
            .fold(builder, |builder, (key, value)| builder.tag(key, value));
        let node = builder.spawn().await.expect("the node starts");

        let mut changes = node.follow_tags(PREFIX);
        tokio::spawn(async move {
            while let Some(change) = changes.next().await {
                let is_own = change.member.as_str() == name;
                if !is_own && let Some(value) = change.value {
                    delays.observe(&value);
                }
            }
        });
        node
    }

    async fn set(&self, key: String, value: String) {
        self.set_tag(key, value).await.expect("the tag fits");
    }

    async fn stop_node(self) {
        self.stop().await;
    }
}

impl Library for ChitchatHandle {
    async fn start(index: usize, plan: &Plan, delays: Arc<Delays>) -> Self {
        let generation = 1;
        let id = ChitchatId::new(format!("n{index}"), generation, address(index));
        let config = ChitchatConfig {
            chitchat_id: id.clone(),
            cluster_id: "keys".into(),
            gossip_interval: plan.interval,
            listen_addr: address(index),
            seed_nodes: vec![address(0).to_string()],
            failure_detector_config: Default::default(),
            marked_for_deletion_grace_period: Duration::from_hours(1),
            catchup_callback: None,
            extra_liveness_predicate: None,
            protocol_version: ProtocolVersion::V1,
        };
        let node = spawn_chitchat(config, plan.initial_keys().collect(), &UdpTransport);
        let node = node.await.expect("the node starts");

        let listener = node
            .chitchat()
            .lock()
            .await
            .subscribe_event(PREFIX, move |change| {
                if *change.node != id {
                    delays.observe(change.value);
                }
            });
        listener.forever();
        node
    }

    async fn set(&self, key: String, value: String) {
        self.chitchat()
            .lock()
            .await
            .self_node_state()
            .set(key, value);
    }

    async fn stop_node(self) {
        self.shutdown().await.expect("the node stops");
    }
}

fn main() {
    let flags = Flags::given();
    namespace::enter(&flags);
    let plan = Plan {
        nodes: flags.number("--nodes", 20).max(2),
        keys: flags.number("--keys", 200).max(1),
        rate: flags.number("--rate", 3).max(1),
        seconds: flags.number("--seconds", 15).max(1),
        interval: Duration::from_millis(flags.number("--interval", 100).max(1)),
    };

    println!("| Library | Changes seen | Delay, median (p99), ms | CPU, ms/s | Traffic, kB/s |");
    println!("|---|--:|--:|--:|--:|");
    let runtime = Runtime::new().expect("the runtime starts");
    runtime.block_on(measure::<Node>("rumord", &plan));
    runtime.block_on(measure::<ChitchatHandle>("chitchat", &plan));
}

/// Prints one row, with the CPU time and traffic per node.
async fn measure<L: Library>(title: &str, plan: &Plan) {
    let delays = Arc::new(Delays {
        origin: Instant::now(),
        samples: Mutex::default(),
    });
    let mut nodes = Vec::new();
    for index in 0..plan.nodes {
        nodes.push(L::start(index, plan, Arc::clone(&delays)).await);
    }
    sleep(SETTLING).await;

    let changes = plan.nodes * plan.rate * plan.seconds;
    let mut ticks = interval(Duration::from_secs(1) / (plan.nodes * plan.rate) as u32);
    let start = Instant::now();
    let earlier_cpu = cpu_ms();
    let earlier_bytes = loopback_bytes();
    for change in 0..changes {
        ticks.tick().await;
        // The nodes take turns, and each goes through its keys in order.
        let key = key(change / plan.nodes % plan.keys);
        nodes[change % plan.nodes]
            .set(key, delays.timestamp())
            .await;
    }

    let node_seconds = plan.nodes as f64 * start.elapsed().as_secs_f64();
    let cpu = (cpu_ms() - earlier_cpu) / node_seconds;
    let traffic = (loopback_bytes() - earlier_bytes) / 1e3 / node_seconds;

    // Every other node should see each change.
    let expected = changes * (plan.nodes - 1);
    let deadline = Instant::now() + BOUND;
    while delays.count() < expected && Instant::now() < deadline {
        sleep(Duration::from_millis(10)).await;
    }

    let [median, tail] = [50, 99].map(|percent| delays.percentile_ms(percent));
    let seen = delays.count();
    println!(
        "| {title} | {seen} of {expected} | {median:.1} ({tail:.1}) | {cpu:.1} | {traffic:.1} |"
    );

    for node in nodes {
        node.stop_node().await;
    }
}

fn cpu_ms() -> f64 {
    let time = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime));
    time.expect("a positive time").as_secs_f64() * 1e3
}
