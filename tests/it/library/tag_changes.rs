//! Following the tags under a prefix.

use rumord::member::{Health, ServiceInstance};
use rumord::node::{Logged, TagChanges, TestNetwork};
use support::BOUND;
use tokio::time::timeout;

use super::fixtures::{cluster, node};

/// The next change as `MEMBER KEY VALUE`, or `end`.
async fn next(changes: &mut TagChanges) -> String {
    let change = timeout(BOUND, changes.next()).await.expect("a change");
    change.map_or("end".into(), |it| {
        format!(
            "{} {} {}",
            it.member,
            it.key,
            it.value.as_deref().unwrap_or("removed")
        )
    })
}

#[tokio::test(start_paused = true)]
async fn values_are_followed_until_their_members_leave_or_die() {
    let network = TestNetwork::new(1);
    let node = async |host| network.node(host).join(["n1"]).spawn().await.unwrap();
    let first = node("n1").await;
    first.set_tag("shard:1", "a").await.unwrap();
    let changes = &mut first.follow_tags("shard:");
    assert_eq!(next(changes).await, "n1 shard:1 a");

    // These names sort before and after the first.
    let (leaving, dying) = (node("m").await, node("o").await);
    let _witness = node("p").await;
    for (name, member) in [("m", &leaving), ("o", &dying)] {
        member.set_tag("other", "x".repeat(300)).await.unwrap();
        for value in ["b", "", "c=d"] {
            member.set_tag("shard:2", value).await.unwrap();
            assert_eq!(next(changes).await, format!("{name} shard:2 {value}"));
        }
    }
    first.remove_tag("shard:1").await.unwrap();
    assert_eq!(next(changes).await, "n1 shard:1 removed");
    leaving.leave().await.unwrap();
    assert_eq!(next(changes).await, "m shard:2 removed");
    drop(dying);
    assert_eq!(next(changes).await, "o shard:2 removed");
    drop(first);
    assert_eq!(next(changes).await, "end");
}

#[tokio::test]
async fn a_slow_reader_gets_the_latest_values_and_no_attributes() {
    let node = node("n1", 1, &[]).await;
    let changes = &mut node.follow_tags("");
    let instance = ServiceInstance::new("web", 80).with_health(Health::Critical, "");
    node.register_instance(instance).await.unwrap();
    for key in ["a", "b", "c"] {
        node.set_tag(key, "old").await.unwrap();
    }
    assert_eq!(next(changes).await, "n1 a old");
    node.remove_tag("b").await.unwrap();
    for number in 1..=200 {
        node.set_tag("c", number.to_string()).await.unwrap();
    }
    assert_eq!(next(changes).await, "n1 c 200");
    assert_eq!(changes.try_next(), None);
}

#[tokio::test]
async fn the_log_names_changed_keys_on_request() {
    let node = node("n1", 1, &[]).await;
    let last = || node.events().read(0, 100).entries.pop().unwrap();
    node.set_tag("a:b", "1").await.unwrap();
    std::assert_matches!(last().what, Logged::Member(_));
    node.log_changed_keys().await;
    node.set_tag("a:b", "2").await.unwrap();
    let json = serde_json::to_value(&*last()).unwrap();
    assert_eq!(
        (&json["kind"], &json["keys"]),
        (&"member-updated".into(), &["tag:a:b"].into())
    );
    let read: rumord::node::LogEntry = serde_json::from_value(json).unwrap();
    std::assert_matches!(read.what, Logged::Member(_));
}

#[tokio::test(start_paused = true)]
async fn the_wait_for_convergence_ends_while_tags_keep_changing() {
    let [first, second] = cluster(&TestNetwork::new(1), ["n1", "n2"]).await;
    for number in 0..300 {
        first.set_tag(format!("k{number}"), "v").await.unwrap();
    }
    let churn = async {
        for count in 0..u64::MAX {
            for node in [&first, &second] {
                node.set_tag("count", count.to_string()).await.unwrap();
            }
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    };
    tokio::select! {
        () = churn => unreachable!(),
        converged = timeout(BOUND, first.wait_converged()) => converged.unwrap().unwrap(),
    };
    let copy = second.snapshot().members[0].metadata.clone().unwrap();
    assert_eq!(copy.tag("k299"), Some("v"));
}
