//! Packets that arrive during startup.

use std::net::UdpSocket;

use rumord::internals::protocol::Rejection;
use rumord::internals::wire::{
    self, ClusterTag, Gossip, Message, News, PeriodPhase, Ping, ProbeSeq, Sender, Target,
};
use rumord::member::{Generation, Status};

use crate::library::fixtures::{node, soon, wait_for};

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

/// grafana/pyroscope#2116: a packet that arrived during startup reached an uninitialised queue and
/// crashed the process.
#[tokio::test]
async fn packets_during_startup_are_harmless() {
    // The port is bound, but on this runtime the node's tasks first run when the test waits.
    let first = node("n1", 1, &[]).await;
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    for message in messages() {
        socket
            .send_to(&message, first.snapshot().node.bound)
            .unwrap();
    }

    let rejected = first.wait_until(|it| it.node.stats.rejected.get(Rejection::NotOurs) > 0);
    soon("a rejection", rejected).await.unwrap();
    let second = node("n2", 2, &[&first]).await;
    for node in [&first, &second] {
        wait_for(node, Status::Alive, 2).await;
    }
}
