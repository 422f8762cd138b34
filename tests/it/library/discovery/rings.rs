//! Key ownership as a service sees it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use rumord::member::{Health, ServiceInstance};
use rumord::protocol::ClusterView;
use rumord::{Config, Node, Readiness, Selection, TestNetwork};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::library::fixtures::{SPREAD, cluster, soon};

const MINUTE: Duration = Duration::from_secs(60);

/// Tracks which of 256 shards `node` holds, only from what it gains and loses.
fn hold_shards(node: &Node) -> watch::Receiver<BTreeSet<u8>> {
    let (held, receiver) = watch::channel(BTreeSet::new());
    let mut rings = node.follow_ring(&Selection::all());
    tokio::spawn(async move {
        while let Some(change) = rings.next().await {
            held.send_modify(|held| {
                held.retain(|&shard| !change.lost([shard]));
                held.extend((0..=u8::MAX).filter(|&shard| change.gained([shard])));
            });
        }
    });
    receiver
}

#[tokio::test(start_paused = true)]
async fn a_node_owns_nothing_until_it_is_ready() {
    for (name, readiness) in [("n3", Readiness::Joining), ("n2", Readiness::Conflict)] {
        let network = TestNetwork::new(1);
        let [_first, second] = cluster(&network, ["n1", "n2"]).await;
        if readiness == Readiness::Joining {
            network.partition(&["n3"], &["n1", "n2"]);
        }
        let node = network
            .node("n3")
            .name(name)
            .join(["n1"])
            .spawn()
            .await
            .unwrap();
        let mut held = hold_shards(&node);
        let woken = node.wait_until(|it| it.node.readiness == readiness);
        soon("the readiness", woken).await.unwrap();
        assert!(timeout(MINUTE / 2, node.wait_ready()).await.is_err());
        assert!(!held.has_changed().unwrap() && node.ring(&Selection::all()).is_empty());

        second.leave().await.unwrap();
        network.heal();
        timeout(MINUTE, node.wait_ready()).await.unwrap().unwrap();
        soon("the first shards", held.changed()).await.unwrap();
        assert!((1..200).contains(&held.borrow().len()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_wait_ends_for_a_value_outside_the_table() {
    let [node, _peer] = cluster(&TestNetwork::new(1), ["n1", "n2"]).await;
    sleep(SPREAD).await;
    let before = node.snapshot();
    let later = node.wait_until(|it| it.members[1].version > before.members[1].version);
    assert_eq!(
        soon("a heartbeat", later).await.unwrap().index,
        before.index
    );
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn slow_every_shard_ends_with_one_owner_after_joins_leaves_and_crashes() {
    support::cpu::background();
    const HOSTS: [&str; 6] = ["n1", "n2", "n3", "n4", "n5", "n6"];
    for seed in 0..20 {
        let (network, mut rng) = (
            TestNetwork::new(seed),
            Xoshiro256PlusPlus::seed_from_u64(seed),
        );
        network.set_loss(0.02);
        let (mut running, mut holdings) = (BTreeMap::<_, Node>::new(), Vec::new());
        for _ in 0..20 {
            let host = HOSTS[rng.random_range(0..HOSTS.len())];
            if !running.contains_key(host) {
                let padding = "x".repeat(rng.random_range(0..600));
                let builder = network.node(host).join(HOSTS).tag("padding", padding);
                let weight = rng.random_range(1..4).to_string();
                let node = builder.tag("weight", weight).spawn().await.unwrap();
                holdings.push(hold_shards(&node));
                running.insert(host, node);
            // A lone survivor cannot tell crashes from its own isolation.
            } else if running.len() > 2 {
                let node = running.remove(host).unwrap();
                match rng.random_range(0..3) {
                    0 => _ = node.leave().await.unwrap(),
                    1 => network.crash(&node).await,
                    _ => node.stop().await,
                }
            }
            sleep(Duration::from_millis(1 << rng.random_range(0..14))).await;
        }
        sleep(MINUTE).await;
        let mut held: Vec<u8> = holdings.iter().flat_map(|it| it.borrow().clone()).collect();
        held.sort_unstable();
        assert_eq!(held, Vec::from_iter(0..=u8::MAX), "seed {seed}");
    }
}

/// The reply to a join only announces metadata with this many tags.
#[tokio::test(start_paused = true)]
async fn the_first_ring_has_the_members_whose_metadata_must_be_fetched() {
    let network = TestNetwork::new(1);
    let nodes = cluster(&network, ["n1", "n2", "n3"]).await;
    for node in &nodes {
        let tags = (0..1000).map(|it| (format!("shard:{it}"), "0".into()));
        node.set_tags(tags.collect()).await.unwrap();
    }
    sleep(SPREAD).await;
    let node = network.node("n4").join(["n1"]).spawn().await.unwrap();
    let first = soon("a ring", node.follow_ring(&Selection::all()).next()).await;
    assert_eq!(first.unwrap().current.len(), 4);
}

/// Starts two members with large metadata, and n3, which has joined but not fetched it yet.
async fn join_without_metadata(network: &TestNetwork, config: Config) -> ([Node; 2], Node) {
    let nodes = cluster(network, ["n1", "n2"]).await;
    for node in &nodes {
        let tags = (0..1000).map(|it| (format!("shard:{it}"), "0".into()));
        node.set_tags(tags.collect()).await.unwrap();
    }
    sleep(SPREAD).await;
    let node = network
        .node("n3")
        .config(config)
        .join(["n1"])
        .spawn()
        .await
        .unwrap();
    let joined = node.wait_until(|it| it.node.readiness == Readiness::Ready);
    assert!(!soon("the join", joined).await.unwrap().is_complete());
    (nodes, node)
}

#[tokio::test(start_paused = true)]
async fn a_joiner_whose_fetches_fail_does_not_claim_every_key() {
    for is_cut_off in [false, true] {
        let network = TestNetwork::new(1);
        let (nodes, node) = join_without_metadata(&network, Config::default()).await;
        let mut rings = node.follow_ring(&Selection::all());
        if is_cut_off {
            network.partition(&["n3"], &["n1", "n2"]);
            assert!(timeout(2 * MINUTE, rings.next()).await.is_err());
            network.heal();
        } else {
            network.crash(&nodes[0]).await;
        }
        let first = soon("a ring", rings.next()).await.unwrap();
        assert!(first.current.members().count() >= 2, "{is_cut_off}");
    }
}

#[tokio::test(start_paused = true)]
async fn members_count_only_while_the_node_knows_the_owners() {
    let (_nodes, node) = join_without_metadata(&TestNetwork::new(1), Config::default()).await;
    assert!(
        soon("a peer", node.wait_for(2))
            .await
            .unwrap()
            .is_complete()
    );
    node.stop().await;
    assert!(node.wait_for(2).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_steady_writer_leaves_its_last_accepted_value() {
    let [first, second] = cluster(&TestNetwork::new(1), ["n1", "n2"]).await;
    second.set_tag("large", "x".repeat(2000)).await.unwrap();
    second.set_tag("step", "0").await.unwrap();
    let write = async {
        let mut last = 0;
        while second.set_tag("step", (last + 1).to_string()).await.is_ok() {
            last += 1;
            sleep(Duration::from_millis(20)).await;
        }
        last.to_string()
    };
    let (last, left) = soon("the leave", async { tokio::join!(write, second.leave()) }).await;
    left.unwrap();
    assert_eq!(
        first.member("n2").unwrap().metadata.unwrap().tags["step"],
        last
    );
}

#[tokio::test(start_paused = true)]
async fn the_wait_for_unobtainable_metadata_ends_with_a_new_index() {
    // This tolerance keeps the node from counting as isolated.
    let config = Config {
        pause_tolerance: MINUTE,
        ..Config::default()
    };
    let network = TestNetwork::new(1);
    let (_nodes, node) = join_without_metadata(&network, config).await;
    network.partition(&["n3"], &["n1", "n2"]);
    let mut indexes = Vec::new();
    let ended = node.wait_until(|it| {
        indexes.push(it.index);
        it.view() == ClusterView::Alone
    });
    timeout(MINUTE, ended).await.unwrap().unwrap();
    assert!(node.ring(&Selection::all()).is_empty());
    assert!(indexes.pop() > indexes.pop());
    assert!(node.snapshot().is_serving());
    assert!(timeout(MINUTE, node.wait_ready()).await.is_err());
    network.heal();
    timeout(MINUTE, node.wait_ready()).await.unwrap().unwrap();
    assert!(!node.ring(&Selection::all()).is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_leaving_node_keeps_its_shards_until_peers_take_them() {
    let nodes = cluster(&TestNetwork::new(1), ["n1", "n2"]).await;
    let holdings = nodes.each_ref().map(hold_shards);
    nodes[1].set_tag("state", "last").await.unwrap();
    assert!(
        timeout(Duration::from_millis(500), nodes[1].leave())
            .await
            .is_err()
    );
    let counts = || holdings.each_ref().map(|it| it.borrow().len());
    assert!(counts()[1] > 0 && counts()[0] + counts()[1] == 256);
    sleep(Duration::from_secs(1)).await;
    assert_eq!(counts(), [256, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_quick_restart_moves_no_shards_whatever_the_size_of_its_tags() {
    for bytes in [100, 400, 100_000] {
        let network = TestNetwork::new(1);
        let nodes = cluster(&network, ["n1", "n2", "n3"]).await;
        let start = || {
            network
                .node("n4")
                .tag("load", "x".repeat(bytes))
                .join(["n1"])
                .spawn()
        };
        let node = start().await.unwrap();
        let mut holdings = nodes.each_ref().map(hold_shards);
        sleep(SPREAD).await;
        holdings
            .iter_mut()
            .for_each(watch::Receiver::mark_unchanged);
        network.crash(&node).await;
        sleep(Duration::from_millis(200)).await;
        let _back = start().await.unwrap();
        sleep(MINUTE / 4).await;
        assert!(
            holdings.iter().all(|it| !it.has_changed().unwrap()),
            "{bytes}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_ring_is_current_and_is_reused_while_it_is_unchanged() {
    let (network, mut rng) = (TestNetwork::new(1), Xoshiro256PlusPlus::seed_from_u64(1));
    let hosts = ["n1", "n2", "n3", "n4"];
    let mut nodes = cluster(&network, hosts).await;
    let all = Selection::all;
    let selections = [
        all(),
        all().with_service("web"),
        all().with_tag("zone", "1"),
    ];
    let mut rings = selections.each_ref().map(|it| nodes[0].ring(it));
    let mut reuses = 0;
    for _ in 0..100 {
        let at = rng.random_range(1..hosts.len());
        let (node, number) = (&nodes[at], rng.random_range(0..3));
        let web = ServiceInstance::new("web", 80)
            .with_health([Health::Passing, Health::Critical][number % 2], "");
        match rng.random_range(0..5) {
            _ if node.stop_cause().is_some() => {
                nodes[at] = network.node(hosts[at]).join(["n1"]).spawn().await.unwrap();
            }
            0 => drop(node.leave().await.unwrap()),
            1 => drop(node.register_instance(web).await.unwrap()),
            key => drop(
                node.set_tag(["zone", "weight", "load"][key - 2], number.to_string())
                    .await
                    .unwrap(),
            ),
        }
        sleep(Duration::from_millis(rng.random_range(0..700))).await;
        let at = rng.random_range(0..selections.len());
        let ring = nodes[0].ring(&selections[at]);
        assert_eq!(ring, nodes[0].snapshot().ring(&selections[at]));
        if ring == rings[at] && !ring.is_empty() {
            let [old, new] = [&rings[at], &ring].map(|it| it.members().next().unwrap());
            assert!(std::ptr::eq(old, new));
            reuses += 1;
        }
        rings[at] = ring;
    }
    assert!(reuses > 10, "{reuses}");
    nodes[0].stop().await;
    assert!(nodes[0].ring(&all()).is_empty());
}
