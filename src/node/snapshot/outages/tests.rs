use tokio::time::sleep;

use super::*;
use crate::member::ServiceInstance;
use crate::node::{Node, TestNetwork};

/// Long enough for a change to spread, and for a verdict.
const SETTLE: Duration = Duration::from_secs(30);

/// An observer, a bystander and the host of `db`.
async fn cluster(network: &TestNetwork) -> [Node; 3] {
    let observer = network.node("n1").spawn().await.unwrap();
    let bystander = network.node("n2").join(["n1"]).spawn().await.unwrap();
    let host = network.node("n3").join(["n1"]).service("db", 1);
    let host = host.spawn().await.unwrap();
    sleep(SETTLE).await;
    [observer, bystander, host]
}

async fn set_health(host: &Node, health: Health) {
    host.set_health("db", health, "").await.unwrap();
    sleep(SETTLE).await;
}

async fn is_lost(observer: &Node) -> bool {
    sleep(SETTLE).await;
    let losses = observer.services.outages().losses();
    losses.iter().any(|it| it.service == "db")
}

#[tokio::test(start_paused = true)]
async fn the_last_state_of_an_instance_decides_however_it_disappears() {
    for health in [Health::Passing, Health::Warning, Health::Critical] {
        for way in ["deregister", "leave", "restart", "replace"] {
            let network = TestNetwork::new(1);
            let [observer, _bystander, host] = cluster(&network).await;
            set_health(&host, health).await;
            let mut _successor = None;
            match way {
                "deregister" => drop(host.deregister_instance("db").await.unwrap()),
                "leave" => drop(host.leave().await.unwrap()),
                "restart" => {
                    host.announce_restart().await.unwrap();
                    _successor = Some(network.node("n3").join(["n1"]).spawn().await.unwrap());
                }
                _ => {
                    let other = ServiceInstance::new("web", 1).with_id("db");
                    host.register_instance(other).await.unwrap();
                }
            }
            let expected = health == Health::Critical;
            assert_eq!(is_lost(&observer).await, expected, "{health} {way}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_host_loses_its_service_unless_it_was_in_maintenance() {
    for is_planned in [false, true] {
        for way in ["forget", "restart", "expire"] {
            let network = TestNetwork::new(2);
            let [observer, _bystander, host] = cluster(&network).await;
            if is_planned {
                host.begin_maintenance(SETTLE * 10, "").await.unwrap();
                sleep(SETTLE).await;
            }
            network.crash(&host).await;
            assert!(!is_lost(&observer).await, "the table still lists it");
            let mut _successor = None;
            match way {
                "forget" => drop(observer.forget("n3".parse().unwrap()).await.unwrap()),
                "restart" => {
                    _successor = Some(network.node("n3").join(["n1"]).spawn().await.unwrap())
                }
                _ => {
                    // The end of a retention has no event.
                    let listed = [observer.snapshot().local.clone()];
                    observer.services.retain(listed.iter());
                }
            }
            assert_eq!(is_lost(&observer).await, !is_planned, "{way}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_planned_removal_ends_an_earlier_loss_and_an_earlier_death_does_not_count() {
    let network = TestNetwork::new(3);
    let [observer, _bystander, host] = cluster(&network).await;
    set_health(&host, Health::Critical).await;
    host.deregister_instance("db").await.unwrap();
    assert!(is_lost(&observer).await);
    host.register_instance(ServiceInstance::new("db", 1))
        .await
        .unwrap();
    sleep(SETTLE).await;
    network.partition(&["n1", "n2"], &["n3"]);
    sleep(SETTLE).await;
    host.deregister_instance("db").await.unwrap();
    network.heal();
    sleep(SETTLE * 3).await;
    assert!(!is_lost(&observer).await);
}

#[tokio::test(start_paused = true)]
async fn a_loss_expires() {
    let [observer, bystander, host] = cluster(&TestNetwork::new(4)).await;
    set_health(&host, Health::Critical).await;
    host.leave().await.unwrap();
    assert!(is_lost(&observer).await);
    bystander.stop().await;
    observer.stop().await;
    sleep(LOSS_RETENTION - SETTLE * 3).await;
    assert!(is_lost(&observer).await);
    sleep(SETTLE).await;
    assert!(!is_lost(&observer).await);
}

#[tokio::test(start_paused = true)]
async fn an_instance_flaps_from_its_third_failure_until_it_is_steady() {
    let [observer, _bystander, host] = cluster(&TestNetwork::new(5)).await;
    let is_flapping = || observer.services.outages().flapping().contains_key("db");
    for expected in [false, false, true, true] {
        set_health(&host, Health::Critical).await;
        set_health(&host, Health::Passing).await;
        assert_eq!(is_flapping(), expected);
    }
    assert_eq!(observer.services.outages().flaps(), 2);
    sleep(FLAP_RETENTION).await;
    assert!(!is_flapping());
}

#[test]
fn a_full_map_keeps_its_newest_entries() {
    let start = Instant::now();
    let entry = |number: usize| (number, start + Duration::from_secs(number as u64));
    let mut map = BTreeMap::from_iter((0..=ENTRIES_MAX).map(entry));
    trim(&mut map, |at| Some(*at));
    assert!(map.keys().copied().eq(ENTRIES_MAX / 2..=ENTRIES_MAX));
}

#[tokio::test(start_paused = true)]
async fn a_leave_behind_a_partition_is_planned() {
    let network = TestNetwork::new(6);
    let [observer, _bystander, host] = cluster(&network).await;
    let _neighbour = network.node("n4").join(["n1"]).spawn().await.unwrap();
    sleep(SETTLE).await;
    network.partition(&["n1", "n2"], &["n3", "n4"]);
    sleep(SETTLE).await;
    host.leave().await.unwrap();
    network.heal();
    sleep(SETTLE * 3).await;
    assert_eq!(observer.snapshot().count(Status::Left), 1);
    assert!(!is_lost(&observer).await);
}
