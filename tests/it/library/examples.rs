//! The examples, run over real sockets.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use rumord::member::Status;
use rumord::node::Node;
use rumord::protocol::Config;
use support::{BOUND, own_address};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::examples::{self, members, shards};

async fn soon<T>(what: &str, future: impl Future<Output = T>) -> T {
    let outcome = timeout(BOUND, future).await;
    outcome.unwrap_or_else(|_| panic!("timed out waiting for: {what}"))
}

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
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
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
    let body = |answer: String| answer.rsplit("\r\n").next().map(str::to_owned);
    let owner = body(get(one, "/owner/user-4711").await);
    assert_eq!(owner, body(get(other, "/owner/user-4711").await));
    assert!(owner.is_some_and(|it| it == "w1" || it == "w2"));
}

async fn worker(name: &str, join: Option<&Node>) -> Node {
    let spawned = Node::builder()
        .name(name)
        .bind(own_address())
        .config(Config::local())
        .join(join.map(|node| node.snapshot().node.bound.to_string()))
        .service(shards::SERVICE, 1)
        .spawn()
        .await;
    spawned.unwrap()
}

/// Waits until every shard has exactly one owner, and returns each worker's shards.
async fn divided(nodes: &[Node]) -> Vec<BTreeSet<u32>> {
    let whole = async {
        loop {
            let held: Vec<BTreeSet<u32>> = nodes.iter().map(shards::owned).collect();
            let sum: usize = held.iter().map(BTreeSet::len).sum();
            let all: BTreeSet<u32> = held.iter().flatten().copied().collect();
            if sum == all.len() && all.len() == shards::SHARDS as usize {
                return held;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    soon("every shard is held once", whole).await
}

/// Adding or removing one of N instances moves at most 1/N + 10 % of the shards, all to or from
/// that instance.
#[tokio::test]
async fn shards_move_no_more_than_they_must() {
    let mut nodes = vec![worker("n0", None).await];
    for name in ["n1", "n2", "n3"] {
        let next = worker(name, nodes.first()).await;
        nodes.push(next);
    }
    for node in &nodes {
        soon("all members alive", node.wait_for(4)).await.unwrap();
    }
    let before = divided(&nodes).await;
    let mut watcher = shards::Worker::new(nodes[0].clone());
    let begun = soon("the first assignment", watcher.next()).await.unwrap();
    assert_eq!(begun.taken, before[0]);
    let newcomer = worker("n4", nodes.first()).await;
    nodes.push(newcomer);
    for node in &nodes {
        soon("all members alive", node.wait_for(5)).await.unwrap();
    }
    let after = divided(&nodes).await;
    let most = |instances: f64| (f64::from(shards::SHARDS) * (1.0 / instances + 0.1)) as usize;
    let moved = after[4].len();
    println!(
        "of {} shards {moved} moved to the fifth instance",
        shards::SHARDS
    );
    assert!(moved <= most(5.0), "{moved} moved");
    for (held, once) in after.iter().zip(&before) {
        assert!(
            held.is_subset(once),
            "a shard moved between existing instances"
        );
    }
    let moves = soon("the released shards", watcher.next()).await.unwrap();
    assert!(
        moves.taken.is_empty() && moves.given.is_subset(&after[4]),
        "{moves:?}"
    );
    let gone = nodes.remove(1);
    gone.stop().await;
    for node in &nodes {
        let dead = node.wait_until(|snapshot| snapshot.count(Status::Dead) == 1);
        soon("the death", dead).await.unwrap();
    }
    let last = divided(&nodes).await;
    assert!(after[1].len() <= most(5.0));
    let kept: Vec<&BTreeSet<u32>> = [0, 2, 3, 4].map(|place| &after[place]).into();
    for (held, once) in last.iter().zip(kept) {
        assert!(held.is_superset(once), "a surviving instance lost a shard");
    }
}

/// A retrying client loses no request when a backend is killed, and avoids the backend once its
/// node has detected the failure.
#[cfg(feature = "tower")]
#[tokio::test]
async fn a_balanced_client_survives_a_kill() {
    use crate::examples::balance::{Backend, Client};

    let first = Backend::start("b1", None).await.unwrap();
    let second = Backend::start("b2", Some(&first.node)).await.unwrap();
    let third = Backend::start("b3", Some(&first.node)).await.unwrap();
    let node = Node::builder()
        .name("client")
        .bind(own_address())
        .config(Config::local())
        .join([first.node.snapshot().node.bound.to_string()])
        .spawn()
        .await
        .unwrap();
    let offered = |snapshot: &rumord::node::Snapshot| {
        let web = rumord::node::Selection::all().with_service("web");
        snapshot.alive(&web).count() == 3
    };
    soon("three instances", node.wait_until(offered))
        .await
        .unwrap();
    let mut client = Client::new(&node);
    let mut answered = BTreeSet::new();
    while answered.len() < 3 {
        answered.insert(soon("an answer", client.get()).await.unwrap());
    }
    assert_eq!(client.failed_attempts, 0);
    second.kill().await;
    let killed = std::time::Instant::now();
    let mut seen_at = None;
    let mut after = 0;
    while after < 200 {
        let status = node.member("b2").map(|member| member.status);
        let seen = status != Some(Status::Alive);
        let failed = client.failed_attempts;
        let answer = soon("an answer", client.get()).await;
        assert!(answer.is_ok_and(|it| it != "b2"), "a request was lost");
        if seen {
            seen_at.get_or_insert(killed.elapsed());
            after += 1;
            assert_eq!(
                client.failed_attempts, failed,
                "a request went to a backend that is {status:?}"
            );
        }
        assert!(killed.elapsed() < BOUND, "the failure was never detected");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    println!(
        "seen {seen_at:?} after the kill, {} attempts failed",
        client.failed_attempts
    );
    drop((first, third));
}
