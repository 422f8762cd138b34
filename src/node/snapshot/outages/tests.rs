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

async fn fail_for_a_minute(host: &Node) {
    set_health(host, Health::Critical).await;
    sleep(SETTLE).await;
}

async fn is_lost(observer: &Node) -> bool {
    sleep(SETTLE).await;
    let losses = observer.services.outages().losses();
    losses.iter().any(|it| it.service == "db")
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn slow_only_a_minute_of_failure_loses_a_service_however_its_instance_disappears() {
    for (health, seconds, expected) in [
        (Health::Passing, 120, false),
        (Health::Warning, 120, false),
        (Health::Critical, 2, false),
        (Health::Critical, 50, false),
        (Health::Critical, 60, true),
        (Health::Critical, 120, true),
    ] {
        for way in ["deregister", "leave", "restart", "replace"] {
            let network = TestNetwork::new(1);
            let [observer, _bystander, host] = cluster(&network).await;
            host.set_health("db", health, "").await.unwrap();
            sleep(Duration::from_secs(seconds)).await;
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
            assert_eq!(
                is_lost(&observer).await,
                expected,
                "{health} {seconds} {way}"
            );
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
    fail_for_a_minute(&host).await;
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
    fail_for_a_minute(&host).await;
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
    let [observer, bystander, host] = cluster(&TestNetwork::new(5)).await;
    let is_flapping = || observer.services.outages().flapping().contains_key("db");
    for expected in [false, false, true, true] {
        set_health(&host, Health::Critical).await;
        set_health(&host, Health::Passing).await;
        assert_eq!(is_flapping(), expected);
    }
    assert_eq!(observer.services.outages().flaps(), 2);
    // The wait is cheaper without probes.
    for node in [&observer, &bystander, &host] {
        node.stop().await;
    }
    assert!(is_flapping());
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

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn slow_a_recovery_or_maintenance_restarts_the_minute_but_new_output_does_not() {
    for interruption in ["recovery", "maintenance", "expiry", "output"] {
        let [observer, _bystander, host] = cluster(&TestNetwork::new(7)).await;
        fail_for_a_minute(&host).await;
        if interruption == "recovery" {
            set_health(&host, Health::Passing).await;
        } else if interruption == "maintenance" {
            host.begin_maintenance(SETTLE * 10, "").await.unwrap();
            sleep(SETTLE * 3).await;
            host.end_maintenance().await.unwrap();
        } else if interruption == "expiry" {
            host.begin_maintenance(SETTLE * 3, "").await.unwrap();
            sleep(SETTLE * 3 - Duration::from_secs(5)).await;
        }
        host.set_health("db", Health::Critical, "refused")
            .await
            .unwrap();
        sleep(SETTLE).await;
        host.deregister_instance("db").await.unwrap();
        assert_eq!(
            is_lost(&observer).await,
            interruption == "output",
            "{interruption}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_replacement_ends_a_loss_only_if_it_has_passed() {
    let [observer, _bystander, host] = cluster(&TestNetwork::new(8)).await;
    fail_for_a_minute(&host).await;
    host.deregister_instance("db").await.unwrap();
    assert!(is_lost(&observer).await);
    for has_passed in [false, true] {
        let starting = ServiceInstance::new("db", 1).with_health(Health::Critical, "");
        host.register_instance(starting).await.unwrap();
        sleep(SETTLE).await;
        if has_passed {
            set_health(&host, Health::Passing).await;
            set_health(&host, Health::Critical).await;
        }
        host.deregister_instance("db").await.unwrap();
        assert_eq!(is_lost(&observer).await, !has_passed);
    }
}

#[tokio::test(start_paused = true)]
async fn the_minute_of_an_instance_that_starts_critical_begins_with_its_node() {
    for (time, expected) in [(SETTLE, false), (SETTLE * 2, true)] {
        let starting = ServiceInstance::new("db", 1).with_health(Health::Critical, "");
        let host = TestNetwork::new(9)
            .node("n1")
            .instance(starting)
            .spawn()
            .await
            .unwrap();
        sleep(time).await;
        host.deregister_instance("db").await.unwrap();
        assert_eq!(is_lost(&host).await, expected);
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn slow_short_failures_add_up_in_a_crash_loop_but_not_between_runs_of_a_job() {
    for (passes, pause, expected) in [(false, 5, true), (true, 5, false), (false, 90, false)] {
        let [observer, _bystander, host] = cluster(&TestNetwork::new(10)).await;
        host.deregister_instance("db").await.unwrap();
        for id in ["a", "b", "c"] {
            let starting = ServiceInstance::new("db", 1)
                .with_id(id)
                .with_health(Health::Critical, "");
            host.register_instance(starting).await.unwrap();
            for health in [
                if passes {
                    Health::Passing
                } else {
                    Health::Critical
                },
                Health::Critical,
            ] {
                host.set_health(id, health, "").await.unwrap();
                sleep(SETTLE / 2).await;
            }
            host.deregister_instance(id).await.unwrap();
            sleep(Duration::from_secs(pause)).await;
        }
        assert_eq!(is_lost(&observer).await, expected, "{passes} {pause}");
    }
}
