//! Peers that write slowly or never read must not affect others.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rumord::internals::wire::{
    self, Ask, Carrier, ClusterTag, Digest, List, Message, MessageKind, Salt, Sender, Summary,
};
use rumord::member::{Generation, Status, Version};
use rumord::node::{Node, TestNetwork};
use rumord::protocol::JoinOutcome;
use support::BOUND;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::fixtures::{self, node, soon, wait_for};

/// More than the stream limit.
const SLOW: usize = 300;
/// The number of concurrent well-behaved streams.
const HONEST: usize = 100;
/// The number of streams whose responses are never read.
const UNREAD: usize = 20;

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
    let (mut told, busy) = (served(MessageKind::Difference), served(MessageKind::Busy));
    assert_eq!(told + busy, HONEST, "{kinds:?}");

    // A redirection alone would be no service.
    let answers = async {
        while told < 8 {
            match ask(to).await {
                Ok(MessageKind::Difference) => told += 1,
                _ => sleep(Duration::from_millis(100)).await,
            }
        }
    };
    soon("eight answers", answers).await;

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
#[tokio::test]
async fn a_peer_that_never_reads_blocks_nothing() {
    let first = node("n1", 1, &[]).await;
    let mut unread = Vec::new();
    for _ in 0..UNREAD {
        let mut stream = TcpStream::connect(first.snapshot().node.bound)
            .await
            .unwrap();
        stream.write_all(&question()).await.unwrap();
        unread.push(stream);
    }

    let silent = TcpListener::bind(support::own_address()).await.unwrap();
    let (joiner, address) = (first.clone(), silent.local_addr().unwrap());
    let joining = tokio::spawn(async move { joiner.join(vec![address.to_string()]).await });
    let join_stream = soon("the join", silent.accept()).await.unwrap();

    let second = node("n2", 2, &[&first]).await;
    for node in [&first, &second] {
        wait_for(node, Status::Alive, 2).await;
    }
    let probed = first.wait_until(|_| answered(&first) > 0);
    soon("an acknowledged probe", probed).await.unwrap();

    drop((join_stream, silent));
    let results = soon("the end of the join", joining).await.unwrap().unwrap();
    assert_eq!(results[0].outcome, Ok(JoinOutcome::Unreachable));
}

#[tokio::test(start_paused = true)]
async fn a_join_that_gets_no_response_times_out_and_delays_no_ack() {
    let network = TestNetwork::new(1);
    let [first, second] = fixtures::cluster(&network, ["n1", "n2"]).await;
    network.partition(&["n1"], &["silent"]);
    let logged = second.events().read(0, 100).next;

    let joining = first.join(vec!["silent".into()]);
    let results = soon("the timeout", joining).await.unwrap();
    assert_eq!(results[0].outcome, Ok(JoinOutcome::Unreachable));
    assert!(answered(&second) > 1);
    assert!(second.events().read(logged, 100).entries.is_empty());
}
