//! Packets that arrive before, during and after startup.

use std::net::{SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use rumord::internals::protocol::Rejection;
use rumord::internals::wire::{
    self, ClusterTag, Gossip, Message, News, PeriodPhase, Ping, ProbeSeq, Sender, Target,
};
use rumord::member::{Generation, NodeId, Status};
use rumord::node::{Node, StartError};
use support::BOUND;
use tokio::time::{Instant, sleep, timeout};

use crate::library::fixtures::{node, wait_for};

/// How often the node is started.
const TIMES: usize = 200;
const GENERATION: Generation = Generation(1_700_000_000);

/// Valid and invalid messages.
fn messages() -> Vec<Vec<u8>> {
    let name = |text: &str| text.parse::<rumord::member::NodeName>().unwrap();
    let sender = Sender {
        member: name("stranger").hash(),
        generation: GENERATION,
        version: rumord::member::Version(1),
    };
    let target = Target {
        member: name("n1").hash(),
        generation: GENERATION,
    };
    let ping = Message::Ping(Ping {
        sender,
        seq: ProbeSeq(1),
        target,
        period: PeriodPhase::default(),
        gossip: Gossip::default(),
    });
    let news = Message::News(News {
        sender,
        gossip: Gossip::default(),
    });
    let encode = |message: &Message| wire::encode(ClusterTag::of("default"), message);
    let mut messages = vec![encode(&ping), encode(&news), Vec::new()];
    messages.push(messages[0][..20].to_vec());
    messages
}

fn flood(to: SocketAddr, over: &AtomicBool, sent: &AtomicU64) {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let messages = messages();
    while !over.load(Ordering::Relaxed) {
        for message in &messages {
            // Nothing listens between two runs.
            let _ = socket.send_to(message, to);
            sent.fetch_add(1, Ordering::Relaxed);
        }
        std::thread::sleep(Duration::from_micros(50));
    }
}

/// Starts `n1` on `bind` once the previous run has released the port.
async fn start_on(bind: SocketAddr) -> Node {
    let began = Instant::now();
    loop {
        let builder = Node::builder().name("n1").identity(GENERATION, NodeId(1));
        match builder.bind(bind).spawn().await {
            Ok(node) => return node,
            Err(StartError::Bind { .. }) if began.elapsed() < BOUND => {
                sleep(Duration::from_millis(1)).await;
            }
            Err(error) => panic!("{error}"),
        }
    }
}

/// grafana/pyroscope#2116: a packet that arrived during startup reached an uninitialised queue and
/// crashed the process.
#[tokio::test(flavor = "multi_thread")]
async fn packets_during_startup_are_harmless() {
    let first = node("n1", 1, &[]).await;
    let bind = first.snapshot().node.bound;
    drop(first);
    let (over, sent) = (AtomicBool::new(false), AtomicU64::new(0));
    let (over, sent) = (&*Box::leak(Box::new(over)), &*Box::leak(Box::new(sent)));
    let flooding = std::thread::spawn(move || flood(bind, over, sent));
    for _ in 0..TIMES {
        let node = start_on(bind).await;
        let mut changes = node.changes();
        drop(node);
        let stopped = async { while changes.changed().await.is_ok() {} };
        timeout(BOUND, stopped).await.unwrap();
    }
    let last = start_on(bind).await;
    let mut changes = last.changes();
    let flooded = async {
        let rejected = |node: &Node| node.snapshot().node.stats.rejected.get(Rejection::NotOurs);
        while rejected(&last) == 0 {
            let _ = timeout(Duration::from_millis(50), changes.changed()).await;
        }
    };
    timeout(BOUND, flooded)
        .await
        .expect("the flood must reach the node");
    let second = node("n2", 2, &[&last]).await;
    for node in [&last, &second] {
        wait_for(node, Status::Alive, 2).await;
    }
    over.store(true, Ordering::Relaxed);
    flooding.join().unwrap();
    assert!(sent.load(Ordering::Relaxed) > 1000);
}
