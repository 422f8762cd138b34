//! Nearby selections of embedded nodes.

use rumord::node::DiscoveredInstance;
use rumord::{Health, Node, Selection, ServiceInstance, Status, TestNetwork};
use tokio::time::sleep;

use crate::library::fixtures::{SPREAD, cluster};

/// A client, and instances of `web` in its zone, in its region and elsewhere.
async fn sites(network: &TestNetwork) -> [Node; 4] {
    let nodes = cluster(network, ["n1", "n2", "n3", "n4"]).await;
    for (node, (region, zone)) in
        nodes
            .iter()
            .zip([("eu", "a"), ("eu", "a"), ("eu", "b"), ("us", "a")])
    {
        node.set_tag("region", region).await.unwrap();
        node.set_tag("zone", zone).await.unwrap();
    }
    for node in &nodes[1..] {
        node.register_instance(ServiceInstance::new("web", 80))
            .await
            .unwrap();
    }
    sleep(SPREAD).await;
    nodes
}

fn web() -> Selection {
    Selection::all().with_service("web")
}

fn members(found: &[DiscoveredInstance]) -> String {
    Vec::from_iter(found.iter().map(|it| it.member.as_str())).join(" ")
}

#[tokio::test(start_paused = true)]
async fn nearby_narrows_the_instances_but_not_the_ring() {
    let network = TestNetwork::new(1);
    let [client, local, _regional, _remote] = sites(&network).await;
    for (selection, expected) in [
        (web(), "n2 n3 n4"),
        (web().nearby(), "n2"),
        (web().nearby_at_least(0), "n2"),
        (web().nearby_at_least(2), "n2 n3"),
        (web().nearby().with_tag("region", "us"), "n4"),
    ] {
        assert_eq!(members(&client.instances(&selection)), expected);
    }
    let nearby = web().nearby();
    assert!(
        client
            .ring(&nearby)
            .members()
            .eq(client.ring(&web()).members())
    );

    let mut snapshot = (*client.snapshot()).clone();
    snapshot.members[1].status = Status::Suspect;
    assert_eq!(members(&snapshot.instances(&nearby)), "n3");
    assert_eq!(
        members(&snapshot.instances(&web().nearby().keeping_suspects())),
        "n2"
    );

    for (warning_weight, expected) in [(1, "n2"), (0, "n2 n3")] {
        let mut warning = ServiceInstance::new("web", 80).with_health(Health::Warning, "");
        warning.warning_weight = warning_weight;
        local.register_instance(warning).await.unwrap();
        sleep(SPREAD).await;
        assert_eq!(members(&client.instances(&nearby)), expected);
    }

    local.set_health("web", Health::Critical, "").await.unwrap();
    sleep(SPREAD).await;
    assert_eq!(members(&client.instances(&nearby)), "n3");
}

#[cfg(feature = "tower")]
#[tokio::test(start_paused = true)]
async fn a_balancer_follows_the_nearest_instances_that_it_can_use() {
    use std::future::poll_fn;
    use std::pin::Pin;

    use tokio::time::timeout;
    use tower::discover::{Change, Discover};

    let network = TestNetwork::new(1);
    let [client, local, _regional, _remote] = sites(&network).await;
    let mut endpoints = client.endpoints(web().nearby(), |_: &_| ());
    let mut changes = async || {
        let mut all = Vec::new();
        while let Ok(change) = timeout(
            SPREAD,
            poll_fn(|cx| Pin::new(&mut endpoints).poll_discover(cx)),
        )
        .await
        {
            all.push(match change.unwrap().unwrap() {
                Change::Insert(name, ()) => format!("+{name}"),
                Change::Remove(name) => format!("-{name}"),
            });
        }
        all
    };
    assert_eq!(changes().await, ["+n2"]);
    let named = ServiceInstance::new("web", 80).with_address("web.example");
    local.register_instance(named).await.unwrap();
    assert_eq!(changes().await, ["-n2", "+n3"]);
    client.set_tag("region", "us").await.unwrap();
    assert_eq!(changes().await, ["-n3", "+n4"]);
}
