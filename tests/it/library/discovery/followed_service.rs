//! A service that a member follows, in virtual time.

use std::time::Duration;

use rumord::{
    Config, FollowedService, Health, Node, Selection, ServiceInstance, Status, TestNetwork,
};
use tokio::time::{sleep, timeout};

use crate::library::fixtures::{SPREAD, await_ports, await_state, cluster, ports, wait_for};

const BACKENDS: [&str; 3] = ["n1", "n2", "n3"];
const MINUTE: Duration = Duration::from_secs(60);
/// The time in which an isolated node declares all others dead, or finds them again.
const VERDICTS: Duration = Duration::from_secs(20);

fn web() -> Selection {
    Selection::all().with_service("web")
}

/// Starts a client, and backends with the ports 1 to 3.
async fn start(network: &TestNetwork) -> (Node, FollowedService, [Node; 3]) {
    let [backends @ .., client] = cluster(network, ["n1", "n2", "n3", "client"]).await;
    for (backend, port) in backends.iter().zip(1..) {
        backend
            .register_instance(ServiceInstance::new("web", port))
            .await
            .unwrap();
    }

    let service = client.follow_service(&web());
    await_ports(&service, &[1, 2, 3]).await;
    sleep(SPREAD).await;
    (client, service, backends)
}

pub async fn assert_stays(service: &FollowedService, wanted: &[u16], duration: Duration) {
    let mut service = service.clone();
    let differs = async {
        while ports(&service) == wanted {
            service.changed().await.unwrap();
        }
    };
    assert!(timeout(duration, differs).await.is_err(), "{service:?}");
}

#[tokio::test(start_paused = true)]
async fn crashes_drains_and_leaves_remove_instances() {
    let network = TestNetwork::new(1);
    let (_client, service, [crashed, drained, left]) = start(&network).await;

    network.crash(&crashed).await;
    await_ports(&service, &[2, 3]).await;
    drained
        .set_health("web", Health::Critical, "")
        .await
        .unwrap();
    await_ports(&service, &[3]).await;
    left.leave().await.unwrap();
    await_ports(&service, &[]).await;

    assert!(service.is_current());
    assert_eq!(service.pick(), None);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn slow_an_isolation_and_its_end_remove_nothing() {
    for seed in 1..=5 {
        let network = TestNetwork::new(seed);
        let (client, service, _backends) = start(&network).await;

        network.partition(&["client"], &BACKENDS);
        assert_stays(&service, &[1, 2, 3], MINUTE).await;
        assert!(!service.is_current());
        assert_eq!(client.instances(&web()), []);
        assert_eq!(ports(&client.follow_service(&web())), [1, 2, 3]);

        network.heal();
        assert_stays(&service, &[1, 2, 3], MINUTE).await;
        assert!(service.is_current());
    }
}

#[tokio::test(start_paused = true)]
async fn an_isolation_may_outlast_the_rows_of_the_backends() {
    let network = TestNetwork::new(1);
    let config = Config {
        dead_retention: MINUTE,
        ..Config::default()
    };
    let mut nodes = Vec::new();
    for (host, port) in BACKENDS.into_iter().zip(1..) {
        let builder = network
            .node(host)
            .config(config.clone())
            .service("web", port);
        nodes.push(builder.join(["n1"]).spawn().await.unwrap());
    }
    let client = network
        .node("client")
        .config(config.clone())
        .join(["n1"])
        .spawn()
        .await
        .unwrap();
    let service = client.follow_service(&web());
    sleep(SPREAD).await;

    network.partition(&["client"], &BACKENDS);
    assert_stays(&service, &[1, 2, 3], 2 * config.dead_retention).await;

    // The backends are confirmed one at a time.
    network.heal();
    let is_whole = |service: &FollowedService| {
        assert!(service.pick().is_some());
        service.is_current() && ports(service) == [1, 2, 3]
    };
    await_state(&service, "the healing", is_whole).await;
    assert_stays(&service, &[1, 2, 3], VERDICTS).await;
    assert!(service.is_current());
}

#[tokio::test(start_paused = true)]
async fn an_isolation_revives_no_instance_and_delays_no_local_change() {
    let network = TestNetwork::new(1);
    let (client, service, backends) = start(&network).await;
    network.crash(&backends[0]).await;
    wait_for(&client, Status::Dead, 1).await;
    // A more recent death could be the first sign of the isolation.
    sleep(Duration::from_secs(3)).await;

    network.partition(&["client"], &BACKENDS);
    assert_stays(&service, &[2, 3], VERDICTS).await;
    client
        .register_instance(ServiceInstance::new("web", 4))
        .await
        .unwrap();
    await_ports(&service, &[4]).await;
    client.deregister_instance("web").await.unwrap();
    await_ports(&service, &[2, 3]).await;

    backends[1].leave().await.unwrap();
    network.heal();
    await_ports(&service, &[3]).await;
}

#[tokio::test(start_paused = true)]
async fn a_forgotten_member_is_removed_while_the_isolation_lasts() {
    let network = TestNetwork::new(1);
    let (client, service, _backends) = start(&network).await;
    network.partition(&["client"], &BACKENDS);
    sleep(VERDICTS).await;

    client.force_forget("n2".parse().unwrap()).await.unwrap();
    await_ports(&service, &[1, 3]).await;
    assert!(!service.is_current());
}

#[cfg(feature = "tower")]
#[tokio::test(start_paused = true)]
async fn endpoints_outlast_an_isolation_but_not_a_leave() {
    use std::future::poll_fn;
    use std::pin::Pin;

    use rumord::node::Endpoint;
    use tower::discover::{Change, Discover};

    for uses_handle in [false, true] {
        let network = TestNetwork::new(1);
        let (client, service, backends) = start(&network).await;
        let make = |endpoint: &Endpoint| endpoint.address;
        let mut endpoints = match uses_handle {
            true => service.endpoints(make),
            false => client.endpoints(web(), make),
        };
        drop(service);
        let mut next = async || {
            let change = poll_fn(|context| Pin::new(&mut endpoints).poll_discover(context));
            Some(timeout(VERDICTS, change).await.ok()?.unwrap().unwrap())
        };

        for _ in BACKENDS {
            std::assert_matches!(next().await, Some(Change::Insert(..)));
        }
        network.partition(&["client"], &BACKENDS);
        assert!(next().await.is_none());
        network.heal();
        assert!(next().await.is_none());

        backends[0].leave().await.unwrap();
        std::assert_matches!(next().await, Some(Change::Remove(key)) if key.as_str() == "n1");
    }
}

#[tokio::test(start_paused = true)]
async fn picks_follow_the_weights() {
    for (weights, shares) in [([1, 0, 3], [300, 0, 900]), ([0; 3], [400; 3])] {
        let mut builder = TestNetwork::new(1).node("n1");
        for (weight, port) in weights.into_iter().zip(1..) {
            let mut instance = ServiceInstance::new("web", port).with_id(format!("web-{port}"));
            instance.warning_weight = weight;
            builder = builder.instance(instance.with_health(Health::Warning, ""));
        }
        let service = builder.spawn().await.unwrap().follow_service(&web());

        let mut counts = [0_u32; 3];
        for _ in 0..1200 {
            counts[usize::from(service.pick().unwrap().instance.port) - 1] += 1;
        }
        for (count, share) in counts.into_iter().zip(shares) {
            assert!(count.abs_diff(share) <= share / 50, "{counts:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn other_services_signal_no_change_and_a_stop_keeps_the_list() {
    let network = TestNetwork::new(1);
    let (client, _, backends) = start(&network).await;
    let mut service = client.follow_service(&web());

    backends[0]
        .register_instance(ServiceInstance::new("db", 9))
        .await
        .unwrap();
    assert!(timeout(SPREAD, service.changed()).await.is_err());

    drop(client);
    await_state(&service, "the stop", |service| !service.is_current()).await;
    assert_eq!(ports(&service), [1, 2, 3]);
    assert!(service.wait_for(4).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_selection_without_a_service_is_explained() {
    let [node] = cluster(&TestNetwork::new(1), ["n1"]).await;
    let reason = node.follow_service(&Selection::all()).stale_reason();
    assert!(reason.unwrap().contains("with_service"));
}

#[tokio::test(start_paused = true)]
async fn retries_spread_over_the_instances_that_were_not_tried() {
    let network = TestNetwork::new(1);
    let (_client, service, backends) = start(&network).await;

    let mut retries = [0; 3];
    for first in (0..900)
        .filter_map(|_| service.pick())
        .filter(|found| found.instance.port == 1)
    {
        retries[usize::from(service.pick_except(&[first]).unwrap().instance.port) - 1] += 1;
    }
    assert!(matches!(retries, [0, 140..160, 140..160]), "{retries:?}");

    // A change of health makes no new instance, but another port does.
    let tried = service.instances();
    backends[0]
        .set_health("web", Health::Warning, "slow")
        .await
        .unwrap();
    sleep(SPREAD).await;
    assert_eq!(service.pick_except(&tried), None);

    backends[0]
        .register_instance(ServiceInstance::new("web", 9))
        .await
        .unwrap();
    sleep(SPREAD).await;
    assert_eq!(service.pick_except(&tried).unwrap().instance.port, 9);
}

#[tokio::test(start_paused = true)]
async fn a_selection_finds_an_instance_by_its_own_tags_and_metadata() {
    let network = TestNetwork::new(1);
    let (client, _, backends) = start(&network).await;
    let canary = ServiceInstance::new("web", 9)
        .with_id("next")
        .with_tag("canary")
        .with_tag("v=2")
        .with_meta("build", "7");
    backends[1].register_instance(canary).await.unwrap();
    backends[2].set_tag("canary", "").await.unwrap();
    sleep(SPREAD).await;

    for (selection, wanted) in [
        (web().with_instance_tag("canary"), &[9][..]),
        (
            web()
                .with_instance_tag("v")
                .with_instance_meta("build", "7"),
            &[9],
        ),
        (
            web().with_instance_tag("canary").with_instance_tag("v=3"),
            &[],
        ),
        (web().with_instance_meta("build", "8"), &[]),
        (Selection::all().with_instance_tag("canary"), &[]),
    ] {
        assert_eq!(ports(&client.follow_service(&selection)), wanted);
        assert_eq!(client.ring(&selection).len(), wanted.len());
    }

    // Other instances of the service do not displace a suspect canary.
    let service = client.follow_service(&web().with_instance_tag("canary"));
    network.crash(&backends[1]).await;
    assert_stays(&service, &[9], Duration::from_secs(4)).await;
    await_ports(&service, &[]).await;
}
