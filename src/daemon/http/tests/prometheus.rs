//! Targets for Prometheus.

use std::sync::Arc;

use serde_json::{Value, json};

use super::api::Api;
use crate::daemon::services::cluster_catalog::tests::offering;
use crate::member::Status;
use crate::node::Readiness;

fn targets(list: &Value) -> Vec<&str> {
    let groups = list.as_array().expect("a list").iter();
    groups
        .map(|group| group["targets"][0].as_str().expect("a text"))
        .collect()
}

#[tokio::test]
async fn the_ready_instances_are_targets_with_all_labels_as_text() {
    let api = Api::serve(offering()).await;
    let answer = api.get("/v1/sd/prometheus?passing&service=WEB").await;
    assert_eq!(answer.status, 200);
    assert_eq!(answer.header("content-type"), Some("application/json"));
    let list = answer.json();
    let expected = ["10.0.0.1:8080", "10.0.0.2:8082", "[2001:db8::3]:8080"];
    assert_eq!(targets(&list), expected);
    assert_eq!(
        list[0],
        json!({"targets": ["10.0.0.1:8080"], "labels": {
            "__meta_rumord_cluster": "default",
            "__meta_rumord_member": "n1",
            "__meta_rumord_member_address": "10.0.0.1",
            "__meta_rumord_member_tag_canary": "",
            "__meta_rumord_member_tag_zone": "b",
            "__meta_rumord_member_tags": ",canary,zone=b,",
            "__meta_rumord_service": "web",
            "__meta_rumord_service_health": "passing",
            "__meta_rumord_service_id": "web",
            "__meta_rumord_service_meta_green": "",
            "__meta_rumord_service_meta_v": "2",
            "__meta_rumord_service_port": "8080",
            "__meta_rumord_service_tag_green": "",
            "__meta_rumord_service_tag_v": "2",
            "__meta_rumord_service_tags": ",green,v=2,",
        }})
    );
    let all = api.get("/v1/sd/prometheus?passing").await.json();
    assert_eq!(targets(&all).len(), 4, "db as well");
    let none = api.get("/v1/sd/prometheus?service=nothing").await;
    assert_eq!((none.status, none.body.as_str()), (200, "[]"));
}

/// A wrongly empty list would remove every target (prometheus/docs#1975,
/// prometheus/prometheus#2924).
#[tokio::test]
async fn an_unready_node_returns_an_error() {
    let api = Api::serve(offering()).await;
    for readiness in [Readiness::Joining, Readiness::Leaving] {
        api.change(|shown| shown.node.readiness = readiness);
        let answer = api.get("/v1/sd/prometheus?service=web").await;
        assert!(!answer.problem(503).is_empty(), "{readiness:?}");
    }
    api.change(|shown| shown.node.readiness = Readiness::Ready);
    assert_eq!(api.get("/v1/sd/prometheus?service=web").await.status, 200);
}

#[tokio::test]
async fn an_isolated_node_removes_no_targets() {
    let api = Api::serve(offering()).await;
    api.change(|shown| {
        shown.node.isolated = true;
        shown.members[1].status = Status::Dead;
        shown.members[1].isolated_verdict = true;
    });
    let answer = api.get("/v1/sd/prometheus?passing&service=web").await;
    assert!(answer.problem(503).contains("lost contact"));
    // Purely local services are unaffected.
    assert_eq!(
        api.get("/v1/sd/prometheus?passing&service=db").await.status,
        200
    );
    // A death confirmed by peers still removes the target.
    api.change(|shown| shown.members[1].isolated_verdict = false);
    let list = api
        .get("/v1/sd/prometheus?passing&service=web")
        .await
        .json();
    assert_eq!(targets(&list).len(), 2);
}

#[tokio::test]
async fn the_instances_of_members_that_have_not_left_stay_targets_by_default() {
    const PATH: &str = "/v1/sd/prometheus?service=web";
    const SECOND: &str = "10.0.0.2:8082";
    let api = Api::serve(offering()).await;
    let health_of_second = async || {
        let list = api.get(PATH).await.json();
        assert_eq!(api.get(&format!("{PATH}&all")).await.json(), list);
        let position = targets(&list).iter().position(|&target| target == SECOND)?;
        Some(list[position]["labels"]["__meta_rumord_service_health"].clone())
    };
    assert_eq!(health_of_second().await, Some("passing".into()));

    api.change(|shown| shown.members[1].status = Status::Dead);
    assert_eq!(health_of_second().await, Some("critical".into()));
    assert!(!targets(&api.get(&format!("{PATH}&passing")).await.json()).contains(&SECOND));

    // An isolated node loses no target from this list, so it need not refuse it.
    api.change(|shown| {
        shown.node.isolated = true;
        shown.members[1].isolated_verdict = true;
    });
    assert_eq!(health_of_second().await, Some("critical".into()));

    api.change(|shown| {
        shown.node.isolated = false;
        shown.members[1].isolated_verdict = false;
        shown.members[1].status = Status::Left;
    });
    assert_eq!(health_of_second().await, None);
}

#[tokio::test]
async fn odd_tags_become_good_labels() {
    let mut shown = offering();
    if let Some(metadata) = &mut shown.members[1].metadata {
        let metadata = Arc::make_mut(metadata);
        metadata.tags = [("a.b", "1"), ("a-b", "\u{fc}\n\""), ("a_b", "3")]
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into_iter()
            .collect();
    }
    let api = Api::serve(shown).await;
    let list = api.get("/v1/sd/prometheus?service=web").await.json();
    let labels = &list[1]["labels"];
    assert_eq!(labels["__meta_rumord_member_tag_a_b"], "3");
    assert_eq!(labels["__meta_rumord_member_tag_a_b_2"], "\u{fc}\n\"");
    assert_eq!(labels["__meta_rumord_member_tag_a_b_3"], "1");
    for (name, value) in labels.as_object().expect("labels") {
        let fits = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
        assert!(name.bytes().all(fits) && value.is_string(), "{name}");
    }
}

#[tokio::test]
async fn a_misspelt_or_empty_filter_is_refused() {
    let api = Api::serve(offering()).await;
    for query in [
        "services=web",
        "service=",
        "service=a&service=b",
        "all&passing",
    ] {
        let answer = api.get(&format!("/v1/sd/prometheus?{query}")).await;
        answer.problem(400);
    }
}
