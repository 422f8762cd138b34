//! Sending user events.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tokio::time::timeout;

use super::api::{Api, SOON, until};
use super::nodes::{join, lone, n1, patient};
use super::snapshot;
use crate::node::{BACKLOG_EVENTS_MAX, Logged, Notice, TestNetwork};

const PATH: &str = "/v1/events";

#[tokio::test]
async fn an_event_is_answered_once_it_is_in_the_log() {
    let network = TestNetwork::new(1);
    let api = Api::serve(n1(&network)).await;
    let n2 = join(&api.node, patient(&network, "n2")).await;
    let mut received = n2.subscribe();
    let head = api.node.events().head();

    let answer = api
        .post(PATH, r#"{"name": "deploy", "payload": "v1"}"#)
        .await;
    assert_eq!(answer.status, 201);
    let id = head + 1;
    assert_eq!(answer.header("location"), Some(&*format!("{PATH}/{id}")));
    let expected = format!(
        r#"{{"uid":"n1/1764516000/1","id":{id},"origin":"n1","origin_generation":1764516000,"sequence":1}}"#
    );
    assert_eq!(answer.body, expected);
    let bytes = r#"{"name": "bin", "payload_base64": "AJ+Slg==", "delivery": "at-most-once"}"#;
    let most = api.post(PATH, bytes).await.json();
    // Each delivery mode has its own sequence.
    assert_eq!(
        (&most["id"], &most["sequence"]),
        (&json!(id + 1), &json!(1))
    );
    assert_eq!(most["uid"], "n1/1764516000/m1");
    let empty = api.post(PATH, r#"{"name": "tick"}"#).await.json();
    assert_eq!(
        (&empty["id"], &empty["sequence"]),
        (&json!(id + 2), &json!(2))
    );
    let page = api.get(&format!("{PATH}?after={head}")).await.json();
    let event = &page["events"][0];
    assert_eq!(event["kind"], "user");
    assert_eq!(
        (&event["name"], &event["payload"], &event["delivery"]),
        (&json!("deploy"), &json!("v1"), &json!("at-least-once"))
    );
    assert_eq!(page["events"][1]["payload_base64"], "AJ+Slg==");
    assert_eq!(page["events"][2]["payload"], "");

    let mut names = BTreeSet::new();
    while names.len() < 3 {
        let notice = timeout(SOON, received.next()).await.expect("in time");
        if let Notice::Event(entry) = notice.expect("n2 runs")
            && let Logged::User(event) = &entry.what
        {
            names.insert(event.name.to_string());
        }
    }
    assert!(names.iter().eq(["bin", "deploy", "tick"]), "{names:?}");
}

#[tokio::test]
async fn invalid_events_are_explained() {
    let api = Api::serve(lone()).await;
    let long = format!(r#"{{"name": "{}"}}"#, "n".repeat(129));
    let large = format!(r#"{{"name": "a", "payload": "{}"}}"#, "x".repeat(65_537));
    let huge = format!(r#"{{"name": "a", "payload": "{}"}}"#, "x".repeat(600_000));
    for (body, status, reason) in [
        ("", 400, "is empty"),
        ("{", 400, "EOF"),
        ("{}", 400, "missing field `name`"),
        (r#"{"name": ""}"#, 400, "cannot be empty"),
        (r#"{"name": "a\nb"}"#, 400, "control character"),
        (r#"{"name": "a", "paylod": "v1"}"#, 400, "paylod"),
        (
            r#"{"name": "a", "name": "b"}"#,
            400,
            "duplicate field `name`",
        ),
        (
            r#"{"name": "a", "delivery": "twice"}"#,
            400,
            "at-least-once",
        ),
        (
            r#"{"name": "a", "payload": "b", "payload_base64": "AA=="}"#,
            400,
            "keep one",
        ),
        (
            r#"{"name": "a", "payload_base64": "?"}"#,
            400,
            "not valid base64",
        ),
        (long.as_str(), 400, "at most 128"),
        (large.as_str(), 413, "at most 65536"),
        (huge.as_str(), 413, "524288"),
    ] {
        let detail = api.post(PATH, body).await.problem(status);
        assert!(detail.contains(reason), "{detail}");
    }
    let plain = api.send("POST", PATH, &[], r#"{"name": "a"}"#).await;
    plain.problem(415);
    let detail = api
        .post("/v1/events?x=1", r#"{"name": "a"}"#)
        .await
        .problem(400);
    assert!(detail.contains("\"x\""), "{detail}");
    assert_eq!(api.user_events().await, 0, "nothing of it is in the log");
    // JSON escaping can make a payload six times longer.
    let spelt = format!(
        r#"{{"name": "a", "payload": "{}"}}"#,
        "\\u0001".repeat(65_536)
    );
    assert_eq!(api.post(PATH, &spelt).await.status, 201);
}

#[tokio::test]
async fn an_unready_or_overloaded_node_stores_nothing() {
    let joining = Api::serve(lone().join(["nowhere"])).await;
    let detail = joining.post(PATH, r#"{"name": "a"}"#).await.problem(503);
    assert!(detail.contains("/readyz"), "{detail}");
    assert_eq!(joining.user_events().await, 0);

    let api = Api::serve(lone()).await;
    let places: Vec<_> = (0..BACKLOG_EVENTS_MAX)
        .map(|_| api.node.backlog().enter(1))
        .collect();
    let answer = api.post(PATH, r#"{"name": "a"}"#).await;
    answer.problem(429);
    assert_eq!(answer.header("retry-after"), Some("1"));
    assert_eq!(api.user_events().await, 0);
    drop(places);
    assert_eq!(api.post(PATH, r#"{"name": "a"}"#).await.status, 201);
}

#[tokio::test]
async fn an_event_shows_its_delivery_state() {
    let network = TestNetwork::new(1);
    let api = Api::serve(n1(&network)).await;
    let _n2 = join(&api.node, patient(&network, "n2")).await;
    let n3 = join(&api.node, patient(&network, "n3")).await;
    network.crash(&n3).await;

    let created = api.post(PATH, r#"{"name": "a"}"#).await;
    let read = async || api.get(created.header("location").unwrap()).await.json();
    until(async || read().await["delivered"] == json!(["n1", "n2"])).await;
    let one = read().await;
    assert_eq!(
        (&one["owed"], &one["complete"]),
        (&json!(["n3"]), &json!(false))
    );
    assert_eq!(one["name"], "a");

    api.node.stop().await;
    let one = read().await;
    assert_eq!(one["name"], "a");
    assert!(one.get("delivered").is_none(), "the node does not know");
}

#[tokio::test]
async fn filters_by_kind_and_name_advance_the_cursor() {
    let api = Api::serve(snapshot()).await;
    for name in ["a", "b", "a"] {
        api.post(PATH, &json!({ "name": name }).to_string()).await;
        super::events::append(&api, 1);
    }
    let ids = |page: &Value| -> Vec<u64> {
        let events = page["events"].as_array().expect("a list");
        events
            .iter()
            .filter_map(|event| event["id"].as_u64())
            .collect()
    };
    for (query, found, next) in [
        ("kind=user", vec![1, 3, 5], 6),
        ("kind=member-dead", vec![2, 4, 6], 6),
        ("kind=user,member-dead", vec![1, 2, 3, 4, 5, 6], 6),
        ("kind=user&limit=2", vec![1, 3], 3),
        ("name=a", vec![1, 5], 6),
        ("name=a&after=1", vec![5], 6),
        ("name=none", vec![], 6),
    ] {
        let page = api.get(&format!("/v1/events?{query}")).await.json();
        assert_eq!(
            (ids(&page), page["next"].as_u64()),
            (found, Some(next)),
            "{query}"
        );
    }
    let detail = api.get("/v1/events?kind=userr").await.problem(400);
    assert!(detail.contains("member-up"), "{detail}");
    // An event that does not match the filter does not end the wait.
    let read = api.get("/v1/events?name=c&after=6&wait=10m");
    let act = async {
        super::events::append(&api, 3);
        api.post(PATH, r#"{"name": "c"}"#).await;
    };
    let (answer, ()) = tokio::join!(read, act);
    assert_eq!(ids(&answer.json()), [10]);
}
