//! Tags, maintenance and name arguments in the embedding API.

use std::pin::pin;
use std::task::{Context, Waker};
use std::time::Duration;

use rumord::member::{Health, ServiceInstance, Status, Tags};
use rumord::node::{Node, TestNetwork};
use support::BOUND;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::fixtures::{builder, cluster, soon};

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_tag_changes_are_all_applied() {
    let node = builder("n1")
        .tag("zone", "a")
        .tag("old", "")
        .spawn()
        .await
        .unwrap();
    let mut tasks = JoinSet::new();
    for number in 0..200 {
        let node = node.clone();
        tasks.spawn(async move { node.set_tag(format!("k{number}"), "v").await.unwrap() });
    }
    node.remove_tag("old").await.unwrap();
    tasks.join_all().await;
    assert!(node.set_tag("", "v").await.is_err());
    let member = node.member("n1").unwrap();
    assert!((0..200).all(|number| member.tag(&format!("k{number}")) == Some("v")));
    assert_eq!((member.tag("zone"), member.tag("old")), (Some("a"), None));
}

/// Each call is polled once, so none of them can retry.
#[tokio::test]
async fn setting_or_removing_a_tag_is_a_single_command() {
    let node = builder("n1").tag("old", "").spawn().await.unwrap();
    let context = &mut Context::from_waker(Waker::noop());
    for key in ["a", "b"] {
        assert!(pin!(node.set_tag(key, "")).poll(context).is_pending());
    }
    assert!(pin!(node.remove_tag("old")).poll(context).is_pending());
    node.set_tag("c", "").await.unwrap();
    let tags = node.members()[0].metadata.as_ref().unwrap().user_tags();
    assert_eq!(Vec::from_iter(tags.keys()), ["a", "b", "c"]);
}

#[tokio::test]
async fn maintenance_begins_and_ends() {
    let node = builder("n1").spawn().await.unwrap();
    let hour = Duration::from_hours(1);
    assert!(node.begin_maintenance(25 * hour, "").await.is_err());
    node.begin_maintenance(hour, "upgrade").await.unwrap();
    assert!(node.members()[0].maintenance_until.is_some());
    node.end_maintenance().await.unwrap();
    assert_eq!(node.members()[0].maintenance_until, None);
}

#[tokio::test(start_paused = true)]
async fn names_are_accepted_as_text_or_as_node_names() {
    let [first, second] = cluster(&TestNetwork::new(1), ["n1", "n2"]).await;
    let name = second.snapshot().local.clone();
    let forgotten = async {
        second.leave().await?;
        first
            .wait_until(|snapshot| snapshot.count(Status::Left) == 1)
            .await?;
        first.forget("N2".parse().unwrap()).await?;
        first
            .wait_until(|snapshot| snapshot.member(&name).is_none())
            .await
    };
    timeout(BOUND, forgotten)
        .await
        .expect("n2 must be forgotten")
        .unwrap();
}

async fn node_in_memory() -> Node {
    let [node] = cluster(&TestNetwork::new(1), ["n1"]).await;
    node.register_instance(ServiceInstance::new("web", 80))
        .await
        .unwrap();
    node
}

fn own_tags(node: &Node) -> Tags {
    node.members()[0].metadata.as_ref().unwrap().user_tags()
}

fn increment(tags: &mut Tags) {
    let count: u32 = tags.get("count").map_or(0, |it| it.parse().unwrap());
    tags.insert("count".into(), (count + 1).to_string());
}

#[tokio::test(start_paused = true)]
async fn each_update_runs_once_beside_other_writers() {
    let (node, mut tasks) = (node_in_memory().await, JoinSet::new());
    let busy = node.clone();
    let others = tokio::spawn(async move {
        for load in (0..u32::MAX).map(|it| it.to_string()) {
            busy.set_tag("load", &load).await.unwrap();
            busy.set_health("web", Health::Warning, &load)
                .await
                .unwrap();
            assert_eq!(own_tags(&busy)["load"], load);
        }
    });
    for _ in 0..100 {
        let node = node.clone();
        tasks.spawn(async move {
            let mut attempts = 0;
            node.update_tags(|tags| {
                attempts += 1;
                increment(tags);
            })
            .await
            .unwrap();
            attempts
        });
    }
    assert_eq!(tasks.join_all().await, [1; 100]);
    assert_eq!(own_tags(&node)["count"], "100");
    assert!(!others.is_finished());
}

#[tokio::test(start_paused = true)]
async fn a_health_report_overtakes_queued_tags() {
    let (node, mut tasks) = (node_in_memory().await, JoinSet::new());
    for number in 0..500 {
        let node = node.clone();
        tasks.spawn(async move { node.set_tag(format!("k{number}"), "").await.unwrap() });
    }
    tasks.join_next().await;
    let before = own_tags(&node).len();
    node.set_health("web", Health::Critical, "").await.unwrap();
    let after = own_tags(&node).len();
    assert!(after <= before + 4 && after < 250, "{before}, {after}");
    tasks.join_all().await;
    assert_eq!(own_tags(&node).len(), 500);
}

#[tokio::test(start_paused = true)]
async fn a_suspended_update_loses_its_turn_only_to_another_writer() {
    for has_rival in [false, true] {
        let (node, mut attempts) = (node_in_memory().await, 0);
        let mut update = Box::pin(node.update_tags(|tags| {
            attempts += 1;
            increment(tags);
        }));
        let context = &mut Context::from_waker(Waker::noop());
        assert!(update.as_mut().poll(context).is_pending());
        if has_rival {
            soon("the rival", node.set_tag("count", "5")).await.unwrap();
        }
        tokio::time::sleep(Duration::from_secs(60)).await;
        update.await.unwrap();
        let expected = if has_rival { (2, "6") } else { (1, "1") };
        assert_eq!((attempts, &*own_tags(&node)["count"]), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_update_delays_nobody() {
    let (node, start) = (node_in_memory().await, tokio::time::Instant::now());
    let context = &mut Context::from_waker(Waker::noop());
    assert!(pin!(node.update_tags(increment)).poll(context).is_pending());
    node.update_tags(increment).await.unwrap();
    assert_eq!(
        (start.elapsed(), &*own_tags(&node)["count"]),
        (Duration::ZERO, "1")
    );
    node.stop().await;
    assert!(node.update_tags(increment).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_leave_follows_the_tags_that_are_queued() {
    let [node, peer] = cluster(&TestNetwork::new(1), ["n1", "n2"]).await;
    let set = |key| node.set_tag(key, "");
    tokio::try_join!(set("a"), set("b"), set("c"), async {
        Ok(node.leave().await?)
    })
    .unwrap();
    assert_eq!(peer.member("n1").unwrap().tag("c"), Some(""));
}

#[tokio::test(start_paused = true)]
async fn a_leave_follows_an_update_that_holds_its_turn() {
    let [node, peer] = cluster(&TestNetwork::new(1), ["n1", "n2"]).await;
    let mut update = pin!(node.update_tags(increment));
    let context = &mut Context::from_waker(Waker::noop());
    assert!(update.as_mut().poll(context).is_pending());
    // The driver has now read the tags, and awaits the write.
    node.turn().await.unwrap();
    let mut leave = pin!(node.leave());
    assert!(leave.as_mut().poll(context).is_pending());
    node.turn().await.unwrap();
    update.await.unwrap();
    leave.await.unwrap();
    assert_eq!(peer.member("n1").unwrap().tag("count"), Some("1"));
}

#[tokio::test(start_paused = true)]
async fn a_leave_overtakes_no_request() {
    let [node, peer] = cluster(&TestNetwork::new(1), ["n1", "n2"]).await;
    let mut tasks = JoinSet::new();
    for port in 1..=100 {
        let (node, instance) = (node.clone(), ServiceInstance::new(format!("s{port}"), port));
        tasks.spawn(async move { node.register_instance(instance).await.map(drop).unwrap() });
    }
    let tagger = node.clone();
    tasks.spawn(async move { tagger.set_tag("last", "yes").await.map(drop).unwrap() });
    tasks.spawn(async move { node.leave().await.map(drop).unwrap() });
    tasks.join_all().await;
    let member = peer.member("n1").unwrap();
    assert_eq!(member.tag("last"), Some("yes"));
    // The leaver had to wait for these changes to spread, so it withdrew the instances again.
    assert!(
        member
            .metadata
            .unwrap()
            .service_set()
            .instances()
            .is_empty()
    );
}
