//! Queries and coordinates between embedded nodes.

use rumord::internals::member::QUERY_BYTES_MAX;
use rumord::node::{Node, Query, QueryError, QueryOutcome, Selection, TestNetwork};
use support::BOUND;

use super::fixtures::cluster;

async fn pair() -> [Node; 2] {
    cluster(&TestNetwork::new(1), ["a", "b"]).await
}

async fn outcomes(node: &Node, query: Query) -> Vec<QueryOutcome> {
    let replies = node.query(query.with_timeout(BOUND)).await.unwrap();
    replies
        .all()
        .await
        .into_iter()
        .map(|reply| reply.outcome)
        .collect()
}

#[tokio::test(start_paused = true)]
async fn payloads_of_every_size_return_from_local_and_remote_responders() {
    let [a, b] = pair().await;
    for mut responder in [a.responder("echo"), b.responder("echo")] {
        tokio::spawn(async move {
            while let Some(query) = responder.next().await {
                assert_eq!(query.origin().as_str(), "a");
                let payload = query.payload().to_vec();
                query.respond(payload);
            }
        });
    }
    for bytes in [0, QUERY_BYTES_MAX]
        .into_iter()
        .chain((1260..1340).step_by(4))
    {
        let query = Query::new("echo").with_payload(vec![255; bytes]);
        assert_eq!(
            outcomes(&a, query).await,
            vec![QueryOutcome::Response(vec![255; bytes]); 2]
        );
    }
    assert!(
        a.events()
            .read(0, 100)
            .entries
            .iter()
            .all(|entry| entry.what.payload_bytes() == 0)
    );
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_cannot_respond_is_reported_with_the_reason() {
    let [a, b] = pair().await;
    let mut responder = b.responder_matching(|_| true);
    tokio::spawn(async move {
        while let Some(query) = responder.next().await {
            match query.name() {
                "fail" => query.fail("€".repeat(1000)),
                "huge" => query.respond(vec![0; QUERY_BYTES_MAX + 1]),
                _ => drop(query),
            }
        }
    });
    for (name, ending) in [
        ("fail", "€"),
        ("huge", "65536 bytes"),
        ("drop", "without responding"),
    ] {
        match &outcomes(&a, Query::new(name)).await[..] {
            [QueryOutcome::NoHandler, QueryOutcome::Failed(reason)] if reason.ends_with(ending) => {
            }
            other => panic!("{name}: {other:?}"),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_oldest_responder_wins_and_stopping_ends_everything() {
    let a = TestNetwork::new(1).node("a").spawn().await.unwrap();
    let [dropped, mut first, mut second] = ["load"; 3].map(|name| a.responder(name));
    drop(dropped);
    let replies = a
        .query(Query::new("load").with_timeout(BOUND))
        .await
        .unwrap();
    let _unanswered = first.next().await.unwrap();
    a.stop().await;
    assert!(second.next().await.is_none());
    assert_eq!(replies.all().await[0].outcome, QueryOutcome::Unreachable);
    assert_eq!(
        a.query(Query::new("load")).await.unwrap_err(),
        QueryError::Stopped
    );
}

#[tokio::test(start_paused = true)]
async fn the_nearest_member_is_the_node_itself() {
    let [_a, b] = pair().await;
    let nearest = b.nearest(&Selection::all()).await;
    assert_eq!(nearest[0].name.as_str(), "b");
}
