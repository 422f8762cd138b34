//! Owners of keys, over HTTP.

use serde_json::{Value, json};

use super::api::Api;
use super::snapshot;
use crate::daemon::services::cluster_catalog::tests::{isolate, offering};
use crate::node::{Readiness, Selection};

fn names(body: &Value) -> Vec<&str> {
    let owners = body["owners"].as_array().expect("a list");
    let names = owners.iter().map(|owner| owner["name"].as_str());
    names.map(|name| name.expect("a name")).collect()
}

#[tokio::test]
async fn owners_are_those_of_the_ring_and_the_dead_own_nothing() {
    let api = Api::serve(snapshot()).await;
    for key in ["user/4711", "a b", "..", "%", "ü"] {
        let encoded: String = key.bytes().map(|byte| format!("%{byte:02x}")).collect();
        let answer = api.get(&format!("/v1/ring/{encoded}")).await;
        assert_eq!(answer.header("x-rumord-index"), Some("42"));
        let body = answer.json();
        let ring = snapshot().ring(&Selection::all());
        let owners: Vec<String> = ring
            .owners(key, 3)
            .iter()
            .map(ToString::to_string)
            .collect();
        assert_eq!(names(&body), owners);
        assert_eq!(owners.len(), 2, "n3 is dead");
        assert_eq!(body["key"], key);
        assert_eq!(body["members"], 2);
    }
    let one = api.get("/v1/ring/k?n=1").await.json();
    assert_eq!(names(&one).len(), 1);
}

#[tokio::test]
async fn service_and_tag_filters_select_the_owners() {
    let api = Api::serve(snapshot()).await;
    let body = api.get("/v1/ring/k?service=WEB").await.json();
    assert_eq!(
        body["owners"],
        json!([{"name": "n1", "address": "127.0.0.1:7480", "status": "alive", "zone": "a",
            "maintenance": null, "service_address": "127.0.0.1:8080"}])
    );
    let body = api.get("/v1/ring/k?tag=zone:b").await.json();
    assert_eq!(names(&body), ["n2"]);
    let body = api.get("/v1/ring/k?tag=zone:a&tag=zone:b").await.json();
    assert_eq!(body["owners"], json!([]));
}

#[tokio::test]
async fn invalid_parameters_are_named() {
    let api = Api::serve(snapshot()).await;
    let wrong = ["n=0", "n=1001", "n=x", "service=", "tag=:a", "index=1"];
    for query in wrong {
        let answer = api.get(&format!("/v1/ring/k?{query}")).await;
        assert_eq!(answer.status, 400, "{query}");
        let name = query.split('=').next().expect("a name");
        let detail = answer.json()["detail"].to_string();
        assert!(detail.contains(name), "{query}: {detail}");
    }
    let long = "x".repeat(1025);
    assert_eq!(api.get(&format!("/v1/ring/{long}")).await.status, 400);
}

/// Otherwise it would claim every key.
#[tokio::test]
async fn a_node_that_has_not_joined_returns_an_error() {
    let mut alone = snapshot();
    alone.node.readiness = Readiness::Joining;
    let api = Api::serve(alone).await;
    let answer = api.get("/v1/ring/k").await;
    assert_eq!(answer.status, 503);
    assert_eq!(answer.header("retry-after"), Some("1"));
}

#[tokio::test]
async fn isolation_moves_no_keys() {
    let api = Api::serve(offering()).await;
    let before = api.get("/v1/ring/k").await.json();
    api.change(isolate);
    assert_eq!(names(&api.get("/v1/ring/k").await.json()), names(&before));
}

#[tokio::test]
async fn a_restarted_node_names_no_owners_while_it_reconnects() {
    let api = Api::serve(snapshot()).await;
    api.change(|shown| shown.node.returning = true);
    api.get("/v1/ring/k").await.problem(503);
}
