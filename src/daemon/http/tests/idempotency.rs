//! `Idempotency-Key` with repeated, concurrent and conflicting requests.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::api::{Answer, Api, SOON};
use super::nodes::{lone, n1, patient};
use crate::daemon::http::Writes;
use crate::daemon::http::server::connection::Listener;
use crate::node::{IncomingQuery, Responder, TestNetwork};

const JSON: &str = "Content-Type: application/json";
const EVENT: &str = r#"{"name": "charge", "payload": "5"}"#;

async fn keyed(api: &Api, method: &str, path: &str, key: &str, body: &str) -> Answer {
    let key = format!("Idempotency-Key: {key}");
    api.send(method, path, &[JSON, &key], body).await
}

/// The request for this query runs until the test responds to it.
const QUERY: &str = r#"{"name": "work", "timeout": "50s"}"#;

async fn next_query(responder: &mut Responder) -> IncomingQuery {
    let query = timeout(SOON, responder.next()).await.expect("in time");
    query.expect("the node runs")
}

/// Fails if a query has arrived that the test has not taken. Those arrive in order.
async fn assert_no_query_waits(api: &Api, responder: &mut Responder) {
    let marker = api.post("/v1/queries", r#"{"name": "work", "payload": "marker"}"#);
    let answer = async { assert_eq!(next_query(responder).await.payload(), b"marker") };
    tokio::join!(marker, answer);
}

/// fullstackhero/dotnet-starter-kit PR#1333, granit-fx/granit-dotnet PR#1151: a replay lost its
/// status, its body or its headers.
#[tokio::test]
async fn a_retry_gets_the_stored_response() {
    let api = Api::serve(lone()).await;
    let first = keyed(&api, "POST", "/v1/events", "k", EVENT).await;
    assert_eq!(
        (first.status, first.header("idempotency-replayed")),
        (201, None)
    );
    for key in ["k", "\"k\""] {
        let again = keyed(&api, "POST", "/v1/events", key, EVENT).await;
        assert_eq!((again.status, &again.body), (200, &first.body));
        assert_eq!(again.header("idempotency-replayed"), Some("true"));
        for header in ["location", "content-type"] {
            assert_eq!(again.header(header), first.header(header), "{header}");
        }
    }
    assert_eq!(api.user_events().await, 1, "one event");
    let version = || api.node.member("n1").unwrap().metadata.unwrap().version;
    let first_version = version();
    // Location, ETag, 204 without a body, and an error.
    let path = "/v1/self/services/api";
    let added = keyed(&api, "PUT", path, "s", r#"{"port": 81}"#).await;
    let again = keyed(&api, "PUT", path, "s", r#"{"port": 81}"#).await;
    assert_eq!((added.status, again.status), (201, 200));
    assert_eq!(again.body, added.body);
    for header in ["etag", "location"] {
        assert_eq!(again.header(header), added.header(header), "{header}");
    }
    let removed = keyed(&api, "DELETE", path, "r", "").await;
    let again = keyed(&api, "DELETE", path, "r", "").await;
    assert_eq!(
        (removed.status, again.status, again.body.as_str()),
        (204, 204, "")
    );
    assert_eq!(again.header("idempotency-replayed"), Some("true"));
    let wrong = keyed(&api, "PUT", path, "w", r#"{"port": 0}"#).await;
    let again = keyed(&api, "PUT", path, "w", r#"{"port": 0}"#).await;
    assert_eq!((wrong.status, again.status), (400, 400));
    assert_eq!(again.body, wrong.body);
    assert_eq!(version(), first_version + 2);
    let text = api.get("/metrics").await.body;
    for line in [
        "rumord_idempotency_total{outcome=\"executed\"} 4",
        "rumord_idempotency_total{outcome=\"replayed\"} 5",
        "rumord_events_total{kind=\"user\"} 1",
    ] {
        assert!(text.lines().any(|held| held == line), "{line} in\n{text}");
    }
}

#[tokio::test]
async fn requests_without_a_key_are_independent() {
    let api = Api::serve(lone()).await;
    let head = api.node.events().head();
    for id in head + 1..=head + 3 {
        assert_eq!(api.post("/v1/events", EVENT).await.json()["id"], id);
    }
}

/// idempot-dev/idempot-js PR#186, PR#191: the loser of a race got 503, and another payload got 409
/// while the first request ran.
#[tokio::test]
async fn a_retry_waits_for_the_original_but_a_conflict_does_not() {
    let api = Api::serve(lone()).await;
    let mut responder = api.node.responder("work");
    let path = "/v1/queries";
    let first = keyed(&api, "POST", path, "k", QUERY);
    let others = async {
        let query = next_query(&mut responder).await;
        let detail = keyed(&api, "DELETE", "/v1/members/n2", "k", "")
            .await
            .problem(422);
        assert!(detail.contains("another request"), "{detail}");
        // Longer than a retry waits.
        let running = keyed(&api, "POST", path, "k", QUERY).await;
        running.problem(409);
        assert_eq!(running.header("retry-after"), Some("1"));
        // A retry that times out is told to try again.
        let waiting = async {
            loop {
                let answer = keyed(&api, "POST", path, "k", QUERY).await;
                if answer.status != 409 {
                    return answer;
                }
            }
        };
        let release = async {
            tokio::time::sleep(Duration::from_millis(50)).await;
            query.respond("done");
        };
        tokio::join!(waiting, release).0
    };
    let (first, waited) = tokio::join!(first, others);
    assert_eq!((first.status, waited.status), (200, 200));
    assert_eq!(waited.body, first.body);
    assert_eq!(waited.header("idempotency-replayed"), Some("true"));
    keyed(&api, "DELETE", "/v1/members/n2", "k", "")
        .await
        .problem(422);
    keyed(&api, "POST", path, "k", "{}").await.problem(422);
    assert_no_query_waits(&api, &mut responder).await;
    // An event's key is completed immediately.
    keyed(&api, "POST", "/v1/events", "e", EVENT).await;
    let other = r#"{"name": "charge", "payload": "6"}"#;
    keyed(&api, "POST", "/v1/events", "e", other)
        .await
        .problem(422);
    keyed(&api, "POST", "/v1/events?x=1", "e", EVENT)
        .await
        .problem(422);
}

/// A temporary failure must not be replayed (LabsCrypt/remitlend#1329,
/// ietf-wg-httpapi/idempotency#41).
#[tokio::test]
async fn a_temporary_failure_is_retried() {
    let network = TestNetwork::new(1);
    let api = Api::serve(n1(&network).join(["n2"])).await;
    keyed(&api, "POST", "/v1/events", "k", EVENT)
        .await
        .problem(503);
    keyed(&api, "POST", "/v1/queries", "q", QUERY)
        .await
        .problem(503);

    let _n2 = patient(&network, "n2").spawn().await.unwrap();
    api.node.join(vec!["n2".into()]).await.unwrap();
    timeout(SOON, api.node.wait_ready()).await.unwrap().unwrap();
    assert_eq!(
        keyed(&api, "POST", "/v1/events", "k", EVENT).await.status,
        201
    );
    let retried = keyed(&api, "POST", "/v1/queries", "q", QUERY).await;
    assert_eq!(
        (retried.status, retried.header("idempotency-replayed")),
        (200, None)
    );
    let places: Vec<_> = std::iter::from_fn(|| api.node.backlog().enter(1)).collect();
    keyed(&api, "POST", "/v1/events", "full", EVENT)
        .await
        .problem(429);
    let replayed = keyed(&api, "POST", "/v1/events", "k", EVENT).await;
    assert_eq!(replayed.status, 200, "a repeat needs no place");
    drop(places);
    assert_eq!(
        keyed(&api, "POST", "/v1/events", "full", EVENT)
            .await
            .status,
        201
    );
    // A validation error is replayed.
    let wrong = r#"{"name": ""}"#;
    let first = keyed(&api, "POST", "/v1/events", "w", wrong).await;
    let again = keyed(&api, "POST", "/v1/events", "w", wrong).await;
    assert_eq!((first.status, again.status), (400, 400));
    assert_eq!(again.header("idempotency-replayed"), Some("true"));
    keyed(&api, "POST", "/v1/events", "w", EVENT)
        .await
        .problem(422);
    // A forbidden write does not claim its key.
    let closed = Api::serve_with(lone(), Writes::Off, |listener| listener).await;
    keyed(&closed, "POST", "/v1/events", "k", EVENT)
        .await
        .problem(403);
}

/// caura-ai/caura PR#1629: the client hung up after the effect and before the record, and the
/// retry had the effect again.
#[tokio::test]
async fn a_disconnect_does_not_cancel_the_request() {
    let api = Api::serve(lone()).await;
    let mut responder = api.node.responder("work");
    for n in 0..10_u64 {
        let key = format!("k{n}");
        let request = format!(
            "POST /v1/queries HTTP/1.1\r\nHost: localhost\r\nIdempotency-Key: {key}\r\n\
             {JSON}\r\nContent-Length: {}\r\n\r\n{QUERY}",
            QUERY.len()
        );
        let mut stream = TcpStream::connect(api.address).await.expect("connects");
        stream.write_all(request.as_bytes()).await.expect("sent");
        let begun = match n % 2 {
            0 => Some(next_query(&mut responder).await),
            _ => None,
        };
        tokio::time::sleep(Duration::from_millis(n)).await;
        drop(stream);

        let respond = async {
            match begun {
                Some(query) => query.respond("done"),
                None => next_query(&mut responder).await.respond("done"),
            }
        };
        let (again, ()) = tokio::join!(keyed(&api, "POST", "/v1/queries", &key, QUERY), respond);
        assert_eq!(again.status, 200);
        assert!(again.body.contains("done"), "{again:?}");
        assert_no_query_waits(&api, &mut responder).await;
    }
}

/// ietf-wg-httpapi/idempotency PR#10, grimurrash/test-task2#73, alphagov/pay-connector PR#4414:
/// blank, long and doubled headers were ignored, or made a third key.
#[tokio::test]
async fn a_malformed_key_is_refused_before_anything_is_done() {
    let api = Api::serve(lone()).await;
    let long = "k".repeat(256);
    for key in ["", "   ", &long, "é", "a b", "a, b"] {
        let detail = keyed(&api, "POST", "/v1/events", key, EVENT)
            .await
            .problem(400);
        assert!(detail.contains("Idempotency-Key"), "{detail}");
    }
    let two = |a: &str, b: &str| [a, b].map(|key| format!("Idempotency-Key: {key}"));
    let [a, b] = two("a", "b");
    let answer = api.send("POST", "/v1/events", &[JSON, &a, &b], EVENT).await;
    answer.problem(400);
    assert_eq!(api.user_events().await, 0);
    let [a, b] = two("a", "\"a\"");
    let answer = api.send("POST", "/v1/events", &[JSON, &a, &b], EVENT).await;
    assert_eq!(answer.status, 201);
    assert_eq!(
        keyed(&api, "POST", "/v1/events", "a", EVENT).await.status,
        200
    );
    let read = keyed(&api, "GET", "/v1/events", "   ", "").await;
    assert_eq!(read.status, 200, "ignored where nothing is changed");
    let fits = "k".repeat(255);
    assert_eq!(
        keyed(&api, "POST", "/v1/events", &fits, EVENT).await.status,
        201
    );
}

/// Checking and claiming a key must be atomic.
#[tokio::test]
async fn exactly_one_concurrent_request_executes() {
    let places = |bounded| Listener {
        connections_max: 64,
        ..bounded
    };
    let api = Api::serve_with(lone(), Writes::On, places).await;
    let api = Arc::new(api);
    let requests: Vec<_> = (0..40)
        .map(|_| {
            let api = Arc::clone(&api);
            tokio::spawn(async move { keyed(&api, "POST", "/v1/events", "k", EVENT).await })
        })
        .collect();
    let (mut first, mut bodies) = (0, BTreeSet::new());
    for request in requests {
        let answer = request.await.expect("no panic");
        assert!(matches!(answer.status, 200 | 201), "{answer:?}");
        first += u32::from(answer.status == 201);
        bodies.insert(answer.body);
    }
    assert_eq!((first, bodies.len(), api.user_events().await), (1, 1, 1));
}

#[tokio::test]
async fn body_limits_apply_to_requests_with_a_key() {
    let api = Api::serve(lone()).await;
    let tags = json!({ "k": "v".repeat(70_000) }).to_string();
    let answer = keyed(&api, "PUT", "/v1/self/tags", "t", &tags).await;
    assert_eq!(answer.status, 200, "this route has a larger limit");
    let huge = "x".repeat(600_000);
    keyed(&api, "PUT", "/v1/self/tags", "h", &huge)
        .await
        .problem(413);
    keyed(&api, "POST", "/v1/join", "j", &huge[..70_000])
        .await
        .problem(413);
}
