//! Peers that write slowly or never read must not affect others.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rumord::internals::wire::{
    self, Ask, Carrier, ClusterTag, Digest, List, Message, MessageKind, Salt, Sender, Summary,
};
use rumord::member::{Generation, Status, Version};
use rumord::node::{Logged, Node};
use rumord::protocol::{EventKind, JoinOutcome};
use support::BOUND;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::fixtures::{node, wait_for};

/// More than the stream limit.
const SLOW: usize = 300;
/// The number of concurrent well-behaved streams.
const HONEST: usize = 100;

fn cluster() -> ClusterTag {
    ClusterTag::of("default")
}

/// A frame with its length: a digest of no records.
fn question() -> Vec<u8> {
    let name: rumord::member::NodeName = "stranger".parse().unwrap();
    let digest = Message::Digest(Digest {
        sender: Sender {
            member: name.hash(),
            generation: Generation(1_700_000_000),
            version: Version(1),
        },
        ask: Ask(7),
        cookie: None,
        salt: Salt(1),
        summary: Summary::Records(List::default()),
        extensions: List::default(),
    });
    let frame = wire::encode(cluster(), &digest);
    let length = u32::try_from(frame.len()).unwrap();
    [&length.to_be_bytes()[..], &frame].concat()
}

/// Sends a request over TCP and returns the response's kind.
async fn ask(to: SocketAddr) -> std::io::Result<MessageKind> {
    let mut stream = TcpStream::connect(to).await?;
    stream.write_all(&question()).await?;
    stream.shutdown().await?;

    let mut answer = Vec::new();
    if stream.read_to_end(&mut answer).await? == 0 {
        // An eviction resets the connection only if it has unread data.
        return Err(std::io::ErrorKind::UnexpectedEof.into());
    }

    let frame = answer.get(4..).unwrap_or_default();
    let message = wire::decode(cluster(), frame, Carrier::Stream);
    Ok(message.expect("the response must decode").kind())
}

/// Sends a byte a second for ever, on a new stream whenever one is `cut`.
async fn trickle(to: SocketAddr, cut: Arc<Notify>) {
    loop {
        if let Ok(mut stream) = TcpStream::connect(to).await {
            while stream.write_all(&[0]).await.is_ok() {
                sleep(Duration::from_secs(1)).await;
            }
            cut.notify_one();
        }
        sleep(Duration::from_millis(50)).await;
    }
}

/// Fills all stream slots and waits until one is evicted.
async fn attack(to: SocketAddr) -> JoinSet<()> {
    let (mut attackers, cut) = (JoinSet::new(), Arc::new(Notify::new()));
    for _ in 0..SLOW {
        attackers.spawn(trickle(to, Arc::clone(&cut)));
    }
    let taken = timeout(BOUND, cut.notified()).await;
    taken.expect("a slow stream must be evicted");
    attackers
}

/// hashicorp/memberlist#259, #229, grafana/alloy#2916: with too many slow syncs at once the node
/// became unresponsive and did not recover.
#[tokio::test(flavor = "multi_thread")]
async fn while_hundreds_send_slowly_others_are_served() {
    let first = node("n1", 1, &[]).await;
    let to = first.snapshot().node.bound;
    let attackers = attack(to).await;
    let mut honest = JoinSet::new();
    for _ in 0..HONEST {
        // An honest stream may be evicted too. It retries, as nodes do.
        honest.spawn(async move {
            loop {
                match ask(to).await {
                    Ok(kind) => return kind,
                    Err(_) => sleep(Duration::from_millis(100)).await,
                }
            }
        });
    }
    let all = timeout(BOUND, honest.join_all()).await;
    let kinds = all.expect("every well-behaved request must be served");
    let served = |kind: MessageKind| kinds.iter().filter(|&&it| it == kind).count();
    let (told, busy) = (served(MessageKind::Difference), served(MessageKind::Busy));
    assert_eq!(told + busy, HONEST, "{kinds:?}");
    assert!(told >= 8, "{told} were served, {busy} were redirected");
    let second = node("n2", 2, &[&first]).await;
    for node in [&first, &second] {
        wait_for(node, Status::Alive, 2).await;
    }
    drop(attackers);
    let third = node("n3", 3, &[&first]).await;
    for node in [&first, &second, &third] {
        wait_for(node, Status::Alive, 3).await;
    }
}

/// A peer that accepts streams and neither reads nor answers.
async fn black_hole() -> (SocketAddr, tokio::task::JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let holding = tokio::spawn(async move {
        let mut held = Vec::new();
        while let Ok((stream, _)) = listener.accept().await {
            held.push(stream);
        }
    });
    (address, holding)
}

/// Sends requests repeatedly without reading responses.
async fn ask_and_never_read(to: SocketAddr) {
    let mut held = Vec::new();
    loop {
        if let Ok(mut stream) = TcpStream::connect(to).await
            && stream.write_all(&question()).await.is_ok()
        {
            held.push(stream);
        }
        sleep(Duration::from_millis(20)).await;
    }
}

/// The number of probes by `node` that were acknowledged.
fn answered(node: &Node) -> u64 {
    let probes = &node.snapshot().node.stats.probes;
    let acked = |&((_, outcome), _): &((_, rumord::internals::protocol::ProbeOutcome), u64)| {
        outcome == rumord::internals::protocol::ProbeOutcome::Acked
    };
    probes.iter().filter(acked).map(|(_, count)| count).sum()
}

/// grafana/dskit#192, weaveworks/weave#445, #3795: a peer that never read blocked the only sender,
/// and with it joins, status and gossip.
#[tokio::test(flavor = "multi_thread")]
async fn a_peer_that_never_reads_blocks_nothing() {
    let first = node("n1", 1, &[]).await;
    let second = node("n2", 2, &[&first]).await;
    for node in [&first, &second] {
        wait_for(node, Status::Alive, 2).await;
    }
    let (hole, holding) = black_hole().await;
    let joining = {
        let first = first.clone();
        tokio::spawn(async move { first.join(vec![hole.to_string()]).await })
    };
    let mut asking = JoinSet::new();
    asking.spawn(ask_and_never_read(first.snapshot().node.bound));
    let before = answered(&first);
    let third = node("n3", 3, &[&first]).await;
    for node in [&first, &second, &third] {
        wait_for(node, Status::Alive, 3).await;
    }
    let mut changes = first.changes();
    let more = async {
        while answered(&first) < before + 3 {
            let _ = timeout(Duration::from_millis(100), changes.changed()).await;
        }
    };
    timeout(BOUND, more).await.expect("probes must continue");
    let joined = timeout(BOUND, joining)
        .await
        .expect("the join must time out");
    let results = joined.unwrap().unwrap();
    assert_eq!(results[0].outcome, Ok(JoinOutcome::Unreachable));
    // Enough time has passed for a false death to show.
    let died =
        first.events().read(0, 1000).entries.into_iter().any(
            |it| matches!(&it.what, Logged::Member(event) if event.kind == EventKind::MemberDead),
        );
    assert!(!died, "a reachable member was declared dead");
    wait_for(&first, Status::Alive, 3).await;
    holding.abort();
}
