//! The examples.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use rumord::node::{Node, Selection, TestNetwork};
use support::{BOUND, own_address};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::fixtures::soon;
use crate::examples::{self, members, shards};

/// Hosts join over channels and detect a crash.
#[test]
fn the_core_runs_on_threads_and_channels() {
    let lines = examples::core::run_demo(BOUND).unwrap();
    for line in [
        "n1: n2 is alive",
        "n2: n3 is alive",
        "n1: n3 is dead",
        "n2: n3 is dead",
    ] {
        assert!(
            lines.iter().any(|change| change == line),
            "{line}: {lines:#?}"
        );
    }
}

async fn get(address: SocketAddr, path: &str) -> String {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = Vec::new();
    support::stream::closed(stream.read_to_end(&mut answer).await).unwrap();
    String::from_utf8(answer).unwrap()
}

#[tokio::test]
async fn a_web_service_knows_its_peers() {
    let (first, one) = members::serve("w1", own_address(), Vec::new())
        .await
        .unwrap();
    let join = vec![first.snapshot().node.bound.to_string()];
    let (second, other) = members::serve("w2", own_address(), join).await.unwrap();
    for node in [&first, &second] {
        soon("both members alive", node.wait_for(2)).await.unwrap();
    }
    let both = async {
        loop {
            let (seen, also) = (get(one, "/peers").await, get(other, "/peers").await);
            let all = [one, other].map(|address| address.to_string());
            if all.iter().all(|it| seen.contains(it) && also.contains(it)) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    soon("both list both", both).await;

    let body = |answer: String| answer.rsplit("\r\n").next().unwrap().to_owned();
    let owner = async |address| body(get(address, "/owner/user-4711").await);
    let agreed = async {
        loop {
            let name = owner(one).await;
            if ["w1", "w2"].contains(&&*name) && name == owner(other).await {
                return;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    soon("both name the same owner", agreed).await;
}

/// Lets the workers run. Returns the owner of each shard, and the members that have done each step.
async fn shards_later(node: &Node) -> (Vec<String>, BTreeMap<String, BTreeSet<String>>) {
    // This ends between two steps of every worker, so that no step is in transit.
    tokio::time::sleep(Duration::from_millis(15_100)).await;
    let (mut tags, mut steps) = (
        node.follow_tags("shard:"),
        BTreeMap::<_, BTreeSet<_>>::new(),
    );
    while let Some(tag) = tags.try_next() {
        let step = format!("{} {}", tag.key, tag.value.unwrap());
        steps
            .entry(step)
            .or_default()
            .insert(tag.member.to_string());
    }
    let ring = node.ring(&Selection::all().with_service(shards::SERVICE));
    let owner = |shard: u32| ring.owner(shard.to_be_bytes()).unwrap().to_string();
    ((0..shards::SHARDS).map(owner).collect(), steps)
}

async fn start_worker(network: &TestNetwork, host: &str) -> Node {
    let builder = network
        .node(host)
        .join(["n0", "n1"])
        .service(shards::SERVICE, 1);
    let node = builder.spawn().await.unwrap();
    let working = node.clone();
    tokio::spawn(async move { shards::work(&working).await.unwrap() });
    node
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn slow_shards_keep_their_progress_through_a_rolling_restart() {
    support::cpu::background();
    let (network, hosts) = (TestNetwork::new(1), ["n0", "n1", "n2"]);
    let mut nodes = Vec::new();
    for host in hosts {
        nodes.push(start_worker(&network, host).await);
    }
    tokio::time::sleep(Duration::from_secs(45)).await;
    let mut before = shards_later(&nodes[0]).await.1;
    for (node, host) in nodes.iter_mut().zip(hosts) {
        node.leave().await.unwrap();
        *node = start_worker(&network, host).await;
        let after = shards_later(node).await.1;
        assert!(before.keys().all(|step| after.contains_key(step)), "{host}");
        before = after;
    }
}

/// Adding or removing one of N instances moves at most 1/N + 10 % of the shards, all to or from
/// that instance.
#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn slow_shards_move_no_more_than_they_must_and_keep_their_progress() {
    support::cpu::background();
    let network = TestNetwork::new(1);
    let worker = |host| start_worker(&network, host);
    let nodes = [
        worker("n0").await,
        worker("n1").await,
        worker("n2").await,
        worker("n3").await,
    ];
    let before = shards_later(&nodes[0]).await;
    worker("n4").await;
    let grown = shards_later(&nodes[0]).await;
    network.crash(&nodes[1]).await;
    let shrunk = shards_later(&nodes[0]).await;
    for (old, new, cause) in [(&before, &grown, "n4"), (&grown, &shrunk, "n1")] {
        let moved: Vec<_> = old.0.iter().zip(&new.0).filter(|it| it.0 != it.1).collect();
        assert!((1..=300).contains(&moved.len()), "{} moved", moved.len());
        assert!(moved.iter().all(|it| it.0 == cause || it.1 == cause));
        assert!(new.1.values().any(|members| members.contains("n4")));
        assert!(old.1.keys().all(|step| new.1.contains_key(step)));
        // Each worker takes 30 steps in that time. A repeated step would add nothing.
        let workers = BTreeSet::from_iter(&new.0).len();
        let added = new.1.len() - old.1.len();
        assert_eq!(added, 30 * workers, "{workers} workers");
    }
}

/// A retrying client loses no request when a backend is killed, and avoids the backend once its
/// node has detected the failure.
#[cfg(feature = "tower")]
#[tokio::test]
async fn a_balanced_client_survives_a_kill() {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use rumord::member::Status;

    use super::fixtures::{builder, gossip_address};
    use crate::examples::balance::{Backend, Client};

    let first = Backend::start("b1", None).await.unwrap();
    let second = Backend::start("b2", Some(&first.node)).await.unwrap();
    let _third = Backend::start("b3", Some(&first.node)).await.unwrap();
    let node = builder("client").join([gossip_address(&first.node)]);
    let node = node.spawn().await.unwrap();

    let mut client = Client::new(&node);
    let mut answered = BTreeSet::new();
    let all_answer = async {
        while answered.len() < 3 {
            answered.insert(client.get().await.unwrap());
        }
    };
    soon("an answer from each backend", all_answer).await;

    // Holding the port keeps other tests off it, and tells the attempts on b2 from those that a stall fails.
    let address = node.member("b2").unwrap().service_address("web").unwrap();
    second.kill().await;
    let listener = support::poll("the port of b2", || {
        std::net::TcpListener::bind(address).ok()
    });
    listener.set_nonblocking(true).unwrap();
    let listener = tokio::net::TcpListener::from_std(listener).unwrap();
    let attempts = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&attempts);
    tokio::spawn(async move {
        while listener.accept().await.is_ok() {
            counter.fetch_add(1, Ordering::Relaxed);
        }
    });

    let detected = async {
        while node.member("b2").unwrap().status == Status::Alive {
            client.get().await.expect("no request is lost");
        }
    };
    soon("the detection of the failure", detected).await;

    let before = attempts.load(Ordering::Relaxed);
    for _ in 0..50 {
        client.get().await.expect("no request is lost");
    }
    assert_eq!(attempts.load(Ordering::Relaxed), before);
}
