//! Blocking queries.

use super::api::{Answer, Api, until};
use super::snapshot;

/// Waits until `count` readers are blocked.
async fn blocked(api: &Api, count: usize) {
    until(async || api.blocked_readers() >= count).await;
}

/// Runs a blocked read of index 42 and `act` once it is blocked.
async fn while_blocked(api: &Api, act: impl FnOnce()) -> Answer {
    let read = api.get("/v1/members?index=42&wait=10m");
    let acted = async {
        blocked(api, 1).await;
        act();
    };
    tokio::join!(read, acted).0
}

#[tokio::test]
async fn a_query_blocks_until_the_index_changes() {
    let api = Api::serve(snapshot()).await;
    let answer = while_blocked(&api, || {
        // A newer sample without a change of the index does not end the wait.
        api.change(|snapshot| snapshot.members[0].phi = 1.0);
        api.change(|snapshot| snapshot.index = 43);
    })
    .await;
    assert_eq!(answer.status, 200);
    assert_eq!(answer.json()["index"], 43);
    assert_eq!(answer.json()["members"][0]["phi"], 1.0);
}

#[tokio::test]
async fn any_index_but_the_current_one_returns_immediately() {
    let api = Api::serve(snapshot()).await;
    assert_eq!(
        api.get("/v1/members?index=0&wait=10m").await.json()["index"],
        42
    );
    assert_eq!(
        api.get("/v1/members?index=41&wait=10m").await.json()["index"],
        42
    );
    assert_eq!(api.get("/v1/members?wait=10m").await.json()["index"], 42);
    let foreign = api.get("/v1/members?index=43&wait=10m").await;
    assert_eq!(foreign.json()["index"], 42);
}

#[tokio::test]
async fn a_timed_out_query_returns_the_current_table() {
    let api = Api::serve(snapshot()).await;
    let answer = api.get("/v1/members?index=42&wait=20ms").await;
    assert_eq!(
        (answer.status, answer.json()["index"].as_u64()),
        (200, Some(42))
    );
    let tag = answer.header("etag").expect("etag").to_owned();
    let header = format!("If-None-Match: {tag}");
    let held = api
        .send("GET", "/v1/members?index=42&wait=20ms", &[&header], "")
        .await;
    assert_eq!(held.status, 304);
}

#[tokio::test]
async fn a_stopped_node_ends_the_wait() {
    let api = Api::serve(snapshot()).await;
    let answer = while_blocked(&api, || api.end_changes()).await;
    assert_eq!(
        (answer.status, answer.json()["index"].as_u64()),
        (200, Some(42))
    );
}

#[tokio::test]
async fn a_stopping_server_ends_the_wait_and_delivers_the_answer() {
    let api = Api::serve(snapshot()).await;
    let request = format!(
        "GET /v1/members?index=42&wait=10m HTTP/1.1\r\nHost: {}\r\n\r\n",
        api.address
    );
    let mut stream = tokio::net::TcpStream::connect(api.address)
        .await
        .expect("connects");
    tokio::io::AsyncWriteExt::write_all(&mut stream, request.as_bytes())
        .await
        .expect("sent");
    blocked(&api, 1).await;
    api.stop().await;
    let mut bytes = Vec::new();
    let outcome = tokio::io::AsyncReadExt::read_to_end(&mut stream, &mut bytes).await;
    support::stream::closed(outcome).expect("answered");
    let text = String::from_utf8_lossy(&bytes);
    assert!(text.starts_with("HTTP/1.1 200 OK"), "{text}");
}

/// Blocking queries must leave connections free for health checks.
#[tokio::test]
async fn the_blocking_query_limit_leaves_room_for_health_checks() {
    let api = Api::serve(snapshot()).await;
    // The test's server has eight connections.
    let places = 7;
    let request = b"GET /v1/members?index=42&wait=10m HTTP/1.1\r\nHost: localhost\r\n\r\n";
    let mut readers = Vec::new();
    for _ in 0..places {
        let mut stream = tokio::net::TcpStream::connect(api.address)
            .await
            .expect("connects");
        tokio::io::AsyncWriteExt::write_all(&mut stream, request)
            .await
            .expect("sent");
        readers.push(stream);
    }
    blocked(&api, places).await;
    let refused = api.get("/v1/members?index=42&wait=10m").await;
    assert_eq!(refused.status, 503, "{}", refused.body);
    assert_eq!(api.get("/livez").await.status, 200);
    assert_eq!(api.get("/v1/members").await.status, 200);
}

#[tokio::test]
async fn samples_are_taken_only_when_a_response_shows_them() {
    let api = Api::serve(snapshot()).await;
    let taken = || api.node.take_sample_requests();
    // The node has asked for its own first samples.
    taken();
    while_blocked(&api, || {
        assert_eq!(taken(), 0);
        api.change(|snapshot| snapshot.index = 43);
    })
    .await;
    assert_eq!(taken(), 1);
    for (path, expected) in [
        ("/livez", 0),
        ("/v1/services", 0),
        ("/v1/sd/prometheus", 0),
        ("/v1/health/service/web", 0),
        ("/v1/health/service/web?near=_agent", 1),
        ("/v1/members/n2", 1),
        ("/v1/members/n2/explain", 1),
        ("/v1/agreement", 1),
        ("/v1/self", 1),
        ("/metrics", 1),
    ] {
        assert_eq!(api.get(path).await.status, 200, "{path}");
        assert_eq!(taken(), expected, "{path}");
    }
}
