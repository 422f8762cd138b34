//! Tags, maintenance and name arguments in the embedding API.

use std::pin::pin;
use std::task::{Context, Waker};
use std::time::Duration;

use rumord::member::Status;
use rumord::node::{Builder, Node};
use support::{BOUND, own_address};
use tokio::task::JoinSet;
use tokio::time::timeout;

fn builder(name: &str) -> Builder {
    Node::builder().name(name).bind(own_address())
}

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
    let hour = Duration::from_secs(3600);
    assert!(node.begin_maintenance(25 * hour, "").await.is_err());
    node.begin_maintenance(hour, "upgrade").await.unwrap();
    assert!(node.members()[0].maintenance_until.is_some());
    node.end_maintenance().await.unwrap();
    assert_eq!(node.members()[0].maintenance_until, None);
}

#[tokio::test]
async fn names_are_accepted_as_text_or_as_node_names() {
    let first = builder("n1").spawn().await.unwrap();
    let second = builder("n2").join([first.snapshot().node.bound.to_string()]);
    let second = second.spawn().await.unwrap();
    let name = second.snapshot().local.clone();
    assert!(first.peer("n 2").is_err());
    let forgotten = async {
        first.wait_for(2).await?;
        second.wait_for(2).await?;
        second.leave().await?;
        first
            .wait_until(|snapshot| snapshot.count(Status::Left) == 1)
            .await?;
        first.peer("N2").unwrap().forget().await?;
        first
            .wait_until(|snapshot| snapshot.member(&name).is_none())
            .await
    };
    timeout(BOUND, forgotten)
        .await
        .expect("n2 must be forgotten")
        .unwrap();
}
