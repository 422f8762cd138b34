//! The fallback to unreachable members in service discovery: its start and end, in virtual time.

use std::time::Duration;

use rumord::{FollowedService, Node, Selection, ServiceInstance, Status, TestNetwork};
use tokio::time::{sleep, timeout};

use super::followed_service::assert_stays;
use crate::library::fixtures::{SPREAD, await_ports, ports, wait_for};

const MINUTE: Duration = Duration::from_secs(60);
const TIMEOUT: Duration = Duration::from_secs(300);
/// Longer than a verdict takes, and than the 10 s in which a doubt ends after a healing.
const SETTLED: Duration = Duration::from_secs(15);
/// Longer than a verdict and the 30 s in which further failures belong to it.
const SEPARATE: Duration = Duration::from_secs(45);
/// Longer than the minute for which a dead member is missing without a doubt.
const NOT_RECENT: Duration = Duration::from_secs(70);

/// The members n1 and n2, and backends whose port is their number. n1 follows those.
struct Site {
    network: TestNetwork,
    hosts: Vec<String>,
    nodes: Vec<Node>,
    service: FollowedService,
}

fn web() -> Selection {
    Selection::all().with_service("web")
}

impl Site {
    async fn start(seed: u64, size: u16, timeout: Duration) -> Self {
        let network = TestNetwork::new(seed);
        let hosts = Vec::from_iter((1..=size).map(|number| format!("n{number}")));
        let mut nodes = Vec::new();
        for (host, number) in hosts.iter().zip(1..) {
            let mut builder = network.node(host).doubt_timeout(timeout).join(["n1"]);
            if number > 2 {
                builder = builder.service("web", number);
            }
            nodes.push(builder.spawn().await.unwrap());
        }

        let service = nodes[0].follow_service(&web());
        sleep(SPREAD).await;
        Site {
            network,
            hosts,
            nodes,
            service,
        }
    }

    /// Cuts the backends off, and waits until they are dead.
    async fn lose_backends(&self) {
        self.network.partition(&self.hosts[..2], &self.hosts[2..]);
        wait_for(&self.nodes[0], Status::Dead, self.hosts.len() - 2).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_pair_that_is_cut_off_keeps_all_backends_until_the_timeout() {
    let site = Site::start(1, 5, NOT_RECENT + SETTLED).await;
    site.lose_backends().await;
    await_ports(&site.service, &[3, 4, 5]).await;
    assert!(site.service.stale_reason().unwrap().contains("unreachable"));
    assert_eq!(site.nodes[0].instances(&web()), []);

    assert_stays(&site.service, &[3, 4, 5], NOT_RECENT).await;
    let index = site.nodes[0].snapshot().index;
    timeout(SETTLED + SPREAD, await_ports(&site.service, &[]))
        .await
        .unwrap();
    assert!(site.service.is_current());
    assert!(site.nodes[0].snapshot().index > index);
    assert_stays(&site.service, &[], SETTLED).await;
}

#[tokio::test(start_paused = true)]
async fn a_timeout_of_zero_holds_nobody_in_doubt() {
    let site = Site::start(1, 5, Duration::ZERO).await;
    site.lose_backends().await;
    await_ports(&site.service, &[]).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn slow_a_small_side_of_a_large_cluster_never_gives_up_a_backend() {
    for side in [1, 2, 4] {
        let site = Site::start(1, 30, TIMEOUT).await;
        sleep(MINUTE - SPREAD).await;

        let mut singles = Vec::new();
        for (node, host) in site.nodes.iter().zip(&site.hosts).skip(side) {
            node.register_instance(ServiceInstance::new(host, 1))
                .await
                .unwrap();
            singles.push(site.nodes[0].follow_service(&Selection::all().with_service(host)));
        }
        sleep(MINUTE / 6).await;

        site.network
            .partition(&site.hosts[..side], &site.hosts[side..]);
        for second in 0..40 {
            sleep(Duration::from_secs(1)).await;
            assert!(
                singles.iter().all(|single| single.pick().is_some()),
                "{side} at {second} s"
            );

            // The backends that are judged last must not get all the traffic.
            let offered = ports(&site.service);
            assert!(
                side > 2 || offered.len() >= 10,
                "{side} at {second} s: {offered:?}"
            );
        }
        assert_eq!(site.nodes[0].snapshot().count(Status::Alive), side);
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_stays_away_is_given_up_soon_after_the_others_have_returned() {
    let site = Site::start(1, 5, TIMEOUT).await;
    site.nodes[4]
        .register_instance(ServiceInstance::new("db", 9))
        .await
        .unwrap();
    let db = site.nodes[0].follow_service(&Selection::all().with_service("db"));
    await_ports(&db, &[9]).await;

    site.lose_backends().await;
    site.network.heal();
    site.network.partition(&site.hosts[..4], &site.hosts[4..]);
    wait_for(&site.nodes[0], Status::Alive, 4).await;
    assert_stays(&db, &[9], Duration::from_secs(7)).await;

    sleep(Duration::from_secs(5)).await;
    assert_eq!(db.pick(), None);
    assert_eq!(ports(&site.service), [3, 4]);
}

#[tokio::test(start_paused = true)]
async fn hosts_that_fail_one_by_one_are_not_offered() {
    let site = Site::start(1, 7, TIMEOUT).await;
    for node in &site.nodes[2..] {
        site.network.crash(node).await;
        sleep(Duration::from_secs(12)).await;
    }
    assert_stays(&site.service, &[], SETTLED).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_member_holds_no_earlier_death_in_doubt() {
    let site = Site::start(1, 7, TIMEOUT).await;
    site.lose_backends().await;

    site.network.partition(&["new"], &site.hosts[2..]);
    let new = site.network.node("new").join(["n1"]).spawn().await.unwrap();
    assert_stays(&new.follow_service(&web()), &[], SETTLED).await;
}

#[tokio::test(start_paused = true)]
async fn hosts_that_are_cut_off_one_by_one_add_up_only_within_a_minute() {
    for (interval, offered) in [(MINUTE / 6, &[3, 4, 5][..]), (MINUTE * 2 / 3, &[])] {
        let site = Site::start(1, 5, TIMEOUT).await;
        for host in &site.hosts[2..] {
            site.network.partition(&[host], &site.hosts);
            sleep(interval).await;
        }
        assert_stays(&site.service, offered, SETTLED).await;
    }
}

#[tokio::test(start_paused = true)]
async fn hosts_that_lose_power_together_are_not_offered_after_their_verdicts() {
    for (size, survivors) in [(5, 2), (12, 2)] {
        let site = Site::start(1, size, TIMEOUT).await;
        for node in &site.nodes[survivors..] {
            site.network.crash(node).await;
        }
        wait_for(&site.nodes[0], Status::Dead, site.nodes.len() - survivors).await;
        sleep(Duration::from_millis(100)).await;
        assert_stays(&site.service, &[], SETTLED).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_address_that_fails_behind_a_cut_is_offered_when_it_accepts_again() {
    for outage in [SETTLED, NOT_RECENT] {
        let site = Site::start(1, 5, TIMEOUT).await;
        site.lose_backends().await;
        site.network.crash(&site.nodes[4]).await;
        await_ports(&site.service, &[3, 4]).await;

        assert_stays(&site.service, &[3, 4], outage).await;
        let _successor = site.network.node("n5").name("other").spawn().await.unwrap();
        sleep(MINUTE / 6).await;
        assert_stays(&site.service, &[3, 4, 5], SETTLED).await;
    }
}

#[tokio::test(start_paused = true)]
async fn joins_end_a_doubt_only_when_they_have_replaced_all_missing_members() {
    let site = Site::start(1, 5, TIMEOUT).await;
    site.lose_backends().await;

    let mut newcomers = Vec::new();
    for (host, offered) in [("a", &[3, 4, 5][..]), ("b", &[3, 4, 5]), ("c", &[])] {
        site.network.partition(&[host], &site.hosts[2..]);
        newcomers.push(site.network.node(host).join(["n1"]).spawn().await.unwrap());
        sleep(SETTLED).await;
        assert_eq!(ports(&site.service), offered, "after {host}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_survivor_that_returns_from_a_stall_replaces_no_missing_member() {
    for stall in [Duration::from_secs(3), MINUTE / 4] {
        let site = Site::start(1, 5, TIMEOUT).await;
        site.lose_backends().await;
        sleep(SEPARATE).await;

        site.network.partition(&["n1"], &["n2"]);
        sleep(stall).await;
        site.network.heal();
        site.network.partition(&site.hosts[..2], &site.hosts[2..]);
        wait_for(&site.nodes[0], Status::Alive, 2).await;

        site.network.partition(&["a", "b"], &site.hosts[2..]);
        let _a = site.network.node("a").join(["n1"]).spawn().await.unwrap();
        let _b = site.network.node("b").join(["n1"]).spawn().await.unwrap();
        assert_stays(&site.service, &[3, 4, 5], SETTLED).await;
    }
}

#[tokio::test(start_paused = true)]
async fn forgetting_one_missing_member_keeps_the_others_in_doubt() {
    let site = Site::start(1, 5, TIMEOUT).await;
    site.lose_backends().await;

    let name = "n5".parse().unwrap();
    site.nodes[0].force_forget(name).await.unwrap();
    await_ports(&site.service, &[3, 4]).await;
    assert_stays(&site.service, &[3, 4], SETTLED).await;
}

#[tokio::test(start_paused = true)]
async fn a_reachable_host_that_fails_late_in_a_doubt_is_offered_only_after_another_mass_failure() {
    for (side, offered) in [
        (4, &[6, 7, 8, 9, 10, 11][..]),
        (2, &[3, 4, 5, 6, 7, 8, 9, 10, 11]),
    ] {
        let site = Site::start(1, 11, TIMEOUT).await;
        site.network.partition(&site.hosts[..5], &site.hosts[5..]);
        sleep(SEPARATE).await;

        site.network
            .partition(&site.hosts[..side], &site.hosts[side..]);
        // The remaining backends would be better than any in doubt.
        for node in &site.nodes[2..side] {
            node.deregister_instance("web").await.unwrap();
        }
        sleep(SETTLED).await;
        assert_stays(&site.service, offered, SETTLED).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_instance_that_cannot_be_tried_is_offered_without_evidence() {
    let site = Site::start(1, 5, TIMEOUT).await;
    let named = ServiceInstance::new("web", 3).with_address("web.example");
    site.nodes[2].register_instance(named).await.unwrap();
    let portless = ServiceInstance::new("web", 0);
    site.nodes[3].register_instance(portless).await.unwrap();
    await_ports(&site.service, &[0, 3, 5]).await;

    for node in &site.nodes[2..] {
        site.network.crash(node).await;
    }
    wait_for(&site.nodes[0], Status::Dead, 3).await;
    await_ports(&site.service, &[0, 3]).await;
    assert_stays(&site.service, &[0, 3], NOT_RECENT).await;
}

#[tokio::test(start_paused = true)]
async fn an_isolated_node_keeps_unreachable_instances_only_if_it_has_no_others() {
    for (survivors, offered) in [(3, &[3][..]), (2, &[3, 4, 5])] {
        let site = Site::start(1, 5, TIMEOUT).await;
        site.network.partition(&site.hosts[..1], &site.hosts[1..]);
        for node in &site.nodes[survivors..] {
            site.network.crash(node).await;
        }
        wait_for(&site.nodes[0], Status::Dead, 4).await;
        assert_stays(&site.service, offered, NOT_RECENT).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_second_loss_of_all_contact_keeps_the_instances_like_the_first() {
    for (size, pause) in [(4, 1), (4, 5), (4, 20), (10, 2)] {
        let site = Site::start(1, size, TIMEOUT).await;
        site.network.partition(&site.hosts[..1], &site.hosts[1..]);
        wait_for(&site.nodes[0], Status::Dead, site.nodes.len() - 1).await;
        site.network.heal();
        wait_for(&site.nodes[0], Status::Alive, site.nodes.len()).await;
        sleep(Duration::from_secs(pause)).await;

        // Unlike a partition of this network, crashes also fail the connections to the instances.
        for node in &site.nodes[1..] {
            site.network.crash(node).await;
        }
        let before_isolation = Duration::from_secs(9);
        assert_stays(&site.service, &Vec::from_iter(3..=size), before_isolation).await;
        for _ in 0..100 {
            sleep(Duration::from_millis(100)).await;
            assert!(site.service.pick().is_some(), "{size} members, {pause} s");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn members_that_exit_soon_after_an_isolation_are_not_offered() {
    let site = Site::start(1, 4, TIMEOUT).await;
    site.network.partition(&site.hosts[..1], &site.hosts[1..]);
    wait_for(&site.nodes[0], Status::Dead, 3).await;
    site.network.heal();
    wait_for(&site.nodes[0], Status::Alive, 4).await;
    sleep(Duration::from_secs(5)).await;

    for node in &site.nodes[1..] {
        node.stop().await;
    }
    await_ports(&site.service, &[]).await;
}

#[tokio::test(start_paused = true)]
async fn members_that_exit_are_not_offered() {
    for (seed, size, survivors) in [(1, 5, 2), (2, 5, 1), (4, 12, 1), (1, 12, 2), (2, 12, 2)] {
        let site = Site::start(seed, size, TIMEOUT).await;
        for node in &site.nodes[survivors..] {
            node.stop().await;
        }
        sleep(MINUTE / 2).await;
        assert_eq!(ports(&site.service), [0; 0], "{survivors} of {size}");
    }
}

#[tokio::test(start_paused = true)]
async fn members_that_do_not_return_from_a_restart_are_not_offered() {
    let site = Site::start(1, 5, TIMEOUT).await;
    for node in &site.nodes[2..] {
        node.announce_restart().await.unwrap();
    }
    site.lose_backends().await;
    await_ports(&site.service, &[]).await;
}

#[tokio::test(start_paused = true)]
async fn the_stall_of_a_survivor_does_not_revive_a_dead_minority() {
    let site = Site::start(1, 5, TIMEOUT).await;
    site.network.partition(&site.hosts[..3], &site.hosts[3..]);
    wait_for(&site.nodes[0], Status::Dead, 2).await;

    site.network.partition(&["n1", "n2"], &["n3"]);
    wait_for(&site.nodes[0], Status::Suspect, 1).await;
    assert_stays(&site.service, &[3], Duration::from_secs(2)).await;
}

#[tokio::test(start_paused = true)]
async fn the_doubt_ends_when_a_member_that_stalled_across_the_verdicts_responds() {
    let site = Site::start(1, 5, TIMEOUT).await;
    site.nodes[2].deregister_instance("web").await.unwrap();
    site.network.partition(&site.hosts[..3], &site.hosts[3..]);
    sleep(Duration::from_secs(3)).await;

    site.network.partition(&["n1", "n2"], &["n3"]);
    wait_for(&site.nodes[0], Status::Dead, 2).await;
    site.network.heal();
    site.network.partition(&site.hosts[..3], &site.hosts[3..]);
    await_ports(&site.service, &[4, 5]).await;

    sleep(MINUTE / 3).await;
    assert_stays(&site.service, &[], SETTLED).await;
}

#[tokio::test(start_paused = true)]
async fn the_doubt_ends_when_a_return_leaves_a_minority_missing() {
    for (size, offered) in [(5, &[][..]), (7, &[4, 5, 6, 7])] {
        let site = Site::start(1, size, TIMEOUT).await;
        site.nodes[2].deregister_instance("web").await.unwrap();
        await_ports(&site.service, &Vec::from_iter(4..=size)).await;
        site.lose_backends().await;

        site.network.heal();
        site.network.partition(&site.hosts[..3], &site.hosts[3..]);
        sleep(MINUTE / 2).await;
        assert_eq!(ports(&site.service), offered);
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_in_maintenance_counts_only_while_it_responds() {
    // Both are even splits.
    for (size, serviced) in [(4, 1), (5, 4)] {
        let site = Site::start(1, size, TIMEOUT).await;
        site.nodes[serviced]
            .begin_maintenance(TIMEOUT, "")
            .await
            .unwrap();
        sleep(Duration::from_secs(1)).await;

        site.network.partition(&site.hosts[..2], &site.hosts[2..]);
        sleep(SETTLED).await;
        assert_eq!(site.service.pick(), None, "{size} members");
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_whose_address_is_reused_leaves_doubt() {
    let site = Site::start(1, 7, TIMEOUT).await;
    site.lose_backends().await;
    site.network.crash(&site.nodes[2]).await;

    site.network.heal();
    site.network.partition(&site.hosts[..3], &site.hosts[3..]);
    let _successor = site
        .network
        .node("n3")
        .name("other")
        .join(["n1"])
        .spawn()
        .await
        .unwrap();
    await_ports(&site.service, &[4, 5, 6, 7]).await;
    assert_stays(&site.service, &[4, 5, 6, 7], SETTLED).await;
}

#[tokio::test(start_paused = true)]
async fn a_reachable_host_that_fails_long_after_a_mass_failure_is_not_offered() {
    let site = Site::start(1, 7, TIMEOUT).await;
    for node in &site.nodes[3..] {
        site.network.crash(node).await;
    }
    sleep(MINUTE * 3 / 2).await;

    site.network.partition(&site.hosts[..2], &["n3"]);
    wait_for(&site.nodes[0], Status::Dead, 5).await;
    await_ports(&site.service, &[]).await;
    assert_stays(&site.service, &[], SETTLED).await;
}

#[tokio::test(start_paused = true)]
async fn members_without_instances_stay_missing_with_one_that_is_reachable() {
    let site = Site::start(1, 7, TIMEOUT).await;
    for node in &site.nodes[3..] {
        node.deregister_instance("web").await.unwrap();
    }
    await_ports(&site.service, &[3]).await;

    site.lose_backends().await;
    assert_stays(&site.service, &[3], NOT_RECENT).await;
}

#[tokio::test(start_paused = true)]
async fn a_host_that_fails_during_a_doubt_is_not_offered() {
    let site = Site::start(1, 7, TIMEOUT).await;
    site.network.partition(&site.hosts[..3], &site.hosts[3..]);
    sleep(SEPARATE).await;

    site.network.crash(&site.nodes[2]).await;
    await_ports(&site.service, &[4, 5, 6, 7]).await;
}

#[tokio::test(start_paused = true)]
async fn a_member_that_restarts_behind_the_cut_is_in_doubt_like_the_others() {
    for side in [1, 2] {
        let site = Site::start(1, 6, TIMEOUT).await;
        site.nodes[5].announce_restart().await.unwrap();
        site.network
            .partition(&site.hosts[..side], &site.hosts[side..]);
        let successor = site.network.node("n6").service("web", 6).join(["n5"]);
        let _successor = successor.spawn().await.unwrap();
        sleep(MINUTE / 4).await;
        assert_stays(&site.service, &[3, 4, 5, 6], MINUTE).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_isolation_without_doubts_does_not_shrink_the_list_verdict_by_verdict() {
    let site = Site::start(1, 5, Duration::ZERO).await;
    site.network.partition(&site.hosts[..1], &site.hosts[1..]);
    assert_stays(&site.service, &[3, 4, 5], MINUTE / 2).await;
}

#[tokio::test(start_paused = true)]
async fn groups_that_are_cut_off_in_stages_add_up() {
    let site = Site::start(1, 7, TIMEOUT).await;
    site.network.partition(&site.hosts[..4], &site.hosts[4..]);
    sleep(Duration::from_secs(12)).await;

    site.lose_backends().await;
    await_ports(&site.service, &[3, 4, 5, 6, 7]).await;
}

#[tokio::test(start_paused = true)]
async fn one_exit_just_before_a_cut_does_not_prevent_the_doubt() {
    let site = Site::start(1, 6, TIMEOUT).await;
    site.nodes[5].stop().await;
    sleep(Duration::from_millis(500)).await;

    site.lose_backends().await;
    await_ports(&site.service, &[3, 4, 5]).await;
}
