//! The order of a member's notices and its metadata.

use std::time::Duration;

use rumord::{EventKind, Logged, MemberView, Node, Notice, Selection, TestNetwork};
use tokio::task::JoinHandle;

use super::fixtures::{cluster, soon};

fn jittery(seed: u64) -> TestNetwork {
    let network = TestNetwork::new(seed);
    network.set_delay(Duration::from_millis(1)..=Duration::from_millis(15));
    network
}

/// The member of the next event of `kind`, as `node` lists it at that moment.
fn member_at(node: &Node, kind: EventKind) -> JoinHandle<MemberView> {
    let (mut notices, node) = (node.subscribe(), node.clone());
    tokio::spawn(soon(kind.as_str(), async move {
        loop {
            if let Notice::Event(entry) = notices.next().await.unwrap()
                && let Logged::Member(event) = &entry.what
                && event.kind == kind
            {
                return node.member(&event.member).unwrap();
            }
        }
    }))
}

#[tokio::test(start_paused = true)]
async fn a_member_appears_only_with_its_metadata() {
    for seed in 0..10 {
        let network = jittery(seed);
        let nodes = cluster(&network, ["n1", "n2", "n3"]).await;
        let joins = nodes
            .each_ref()
            .map(|it| member_at(it, EventKind::MemberUp));
        let builder = network.node("idle").join(["n1"]).tag("weight", "0");
        let _idle = builder
            .tag("padding", "x".repeat(300))
            .spawn()
            .await
            .unwrap();

        let listed = nodes[2].wait_until(|it| it.member("idle").is_some());
        let ring = soon("the new member", listed)
            .await
            .unwrap()
            .ring(&Selection::all());
        assert!((0..100).all(|key| ring.owner([key]).unwrap().as_str() != "idle"));
        let Some(Notice::Table(table)) = nodes[2].subscribe().next().await else {
            panic!("the table must come first");
        };
        assert!(table.members.iter().all(|it| it.metadata.is_some()));
        for join in joins {
            assert_eq!(join.await.unwrap().tag("weight"), Some("0"), "seed {seed}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_leave_follows_the_last_values() {
    for (seed, bytes) in (0..9).zip([1, 300, 3000].into_iter().cycle()) {
        let [leaver, others @ ..] = cluster(&jittery(seed), ["n1", "n2", "n3", "n4"]).await;
        let leaves = others
            .each_ref()
            .map(|it| member_at(it, EventKind::MemberLeft));
        for digit in 0..10 {
            leaver
                .set_tag("state", digit.to_string().repeat(bytes))
                .await
                .unwrap();
        }
        leaver.leave().await.unwrap();
        for leave in leaves {
            assert_eq!(
                leave.await.unwrap().tag("state"),
                Some(&*"9".repeat(bytes)),
                "seed {seed}"
            );
        }
    }
}
