//! Requests in the forms that people ordinarily type.

use std::sync::Arc;

use serde_json::json;

use super::api::{Answer, Api};
use super::nodes::lone;
use super::snapshot;
use crate::daemon::services::cluster_catalog::tests::{LONG_NAME, give_long_name, offering};

const JSON: &str = "Content-Type: application/json";

async fn put(api: &Api, path: &str, body: &str) -> Answer {
    api.send("PUT", path, &[JSON], body).await
}

#[tokio::test]
async fn every_tag_filter_accepts_both_separators() {
    let api = Api::serve(offering()).await;
    for (route, value) in [
        ("members?tag=zone", "b"),
        ("ring/k?n=9&tag=zone", "b"),
        ("sd/prometheus?tag=zone", "b"),
        ("catalog/nodes?node-meta=zone", "b"),
        ("catalog/service/web?tag=v", "1"),
        ("health/service/web?tag=v", "1"),
        ("health/checks/web?tag=v", "1"),
        ("health/state/PASSING?node-meta=zone", "b"),
    ] {
        for separator in ["=", ":", "%3D"] {
            for (value, found) in [(value, true), ("other", false)] {
                let path = format!("/v1/{route}{separator}{value}");
                let answer = api.get(&path).await;
                assert_eq!(answer.status, 200, "{path}");
                assert_eq!(answer.body.contains("\"n2\""), found, "{path}");
            }
        }
    }
}

#[tokio::test]
async fn a_route_refuses_the_parameters_that_its_operation_lacks() {
    let api = Api::serve(lone()).await;
    let detail = api.get("/v1/members?staus=alive").await.problem(400);
    let expected = "expected one of status, tag, service, name, index, wait";
    assert!(
        detail.contains("staus") && detail.contains(expected),
        "{detail}"
    );

    let detail = api.post("/v1/leave?force", "{}").await.problem(400);
    assert!(detail.contains("has no query parameters"), "{detail}");

    let long = "x".repeat(2000);
    for path in ["/", "/page/app.js", "/metrics", "/openapi.json"] {
        let answer = api.get(&format!("{path}?x={long}")).await;
        assert_eq!(answer.status, 200, "{path}");
    }
    assert_eq!(api.get("/v1/agent/services?x=1").await.status, 200);
}

#[tokio::test]
async fn member_filters_accept_common_spellings() {
    let api = Api::serve(snapshot()).await;
    api.change(|shown| {
        let own = Arc::make_mut(shown.members[0].metadata.as_mut().unwrap());
        own.tags = [("url".into(), "h:1?a=b,c".into())].into_iter().collect();
    });
    for (query, names) in [
        ("status=ALIVE", &["n1", "n2"][..]),
        ("status=failed", &["n3"]),
        ("name=n1,N3", &["n1", "n3"]),
        ("name=n1&name=n2", &["n1", "n2"]),
        ("tag=url=h:1?a=b,c", &["n1"]),
        ("tag=url:h:1?a=b,c", &["n1"]),
    ] {
        let answer = api.get(&format!("/v1/members?{query}")).await;
        assert_eq!(answer.names(), names, "{query}");
    }
    assert_eq!(api.get("/v1/ring/k?tag=canary").await.json()["members"], 1);
}

#[tokio::test]
async fn numbers_and_booleans_become_tag_values_as_written() {
    let api = Api::serve(lone()).await;
    let expected = json!({"rack": "7", "v": "1.10", "ssd": "true"});
    for byte_order_mark in ["", "\u{feff}"] {
        let body = format!(r#"{byte_order_mark}{{"rack":7, "v": 1.10 , "ssd": true}}"#);
        assert_eq!(put(&api, "/v1/self/tags", &body).await.json(), expected);
        assert_eq!(api.get("/v1/self/tags").await.json(), expected);
    }
}

#[tokio::test]
async fn a_service_accepts_a_quoted_port_and_a_tag_list() {
    let api = Api::serve(lone()).await;
    for (tags, expected) in [
        (r#"["primary", "v=2"]"#, json!({"primary": "", "v": "2"})),
        (r#"{"v": 2}"#, json!({"v": "2"})),
        ("null", json!({})),
    ] {
        let body = format!(r#"{{"port": "81", "tags": {tags}}}"#);
        let service = put(&api, "/v1/self/services/db", &body).await.json();
        assert_eq!(service, json!({"name": "db", "port": 81, "tags": expected}));
    }
}

#[tokio::test]
async fn put_accepts_the_body_that_get_returned() {
    let api = Api::serve(lone()).await;
    let tagged = r#"{"port": 8080, "tags": {"v": "2"}}"#;
    put(&api, "/v1/self/services/web", tagged).await;
    for path in ["/v1/self/tags", "/v1/self/services/web"] {
        let body = api.get(path).await.body;
        let answer = put(&api, path, &body).await;
        assert_eq!((answer.status, answer.body), (200, body));
    }
    let mut web = api.get("/v1/self/services/WEB").await.json();
    web["id"] = "web".into();
    let web = web.to_string();
    let detail = put(&api, "/v1/self/services/db", &web).await.problem(400);
    assert!(detail.contains(r#"the path has "db""#), "{detail}");
}

#[tokio::test]
async fn a_json_payload_is_delivered_as_written() {
    let api = Api::serve(lone()).await;
    let object = r#"{"z": 1.10, "a": [123456789012345678901234567890]}"#;
    for (fields, payload) in [
        (format!(r#""payload": {object}"#).as_str(), object),
        (r#""payload": [1,2]"#, "[1,2]"),
        (r#""payload": 7, "delivery": "AT_MOST_ONCE""#, "7"),
        (r#""payload": null"#, ""),
        // The base64 command wraps long lines.
        (r#""payload_base64": "aGVs\nbG8=\n""#, "hello"),
    ] {
        let body = format!(r#"{{"name": "deploy", {fields}}}"#);
        let created = api.post("/v1/events", &body).await;
        let event = api.get(created.header("location").expect(fields)).await;
        assert_eq!(event.json()["payload"], payload);
    }
}

#[tokio::test]
async fn join_addresses_may_be_one_string() {
    let api = Api::serve(lone()).await;
    let list = api.post("/v1/join", r#"{"addresses": ["a", "b"]}"#).await;
    let string = api.post("/v1/join", r#"{"addresses": "a, b"}"#).await;
    assert!(string.join_results().keys().eq(["a", "b"]), "{string:?}");
    assert_eq!(string.join_results(), list.join_results());
}

#[tokio::test]
async fn a_duration_without_a_unit_gets_an_example() {
    let api = Api::serve(lone()).await;
    let answer = api.post("/v1/maintenance", r#"{"for": 60}"#).await;
    assert!(answer.problem(400).contains("60s"));
}

#[tokio::test]
async fn a_trailing_slash_reaches_the_same_route_and_the_same_checks() {
    let api = Api::serve(snapshot()).await;
    for path in [
        "/v1/members",
        "/v1/members/n1",
        "/v1/catalog/nodes",
        "/readyz",
    ] {
        let answer = api.get(&format!("{path}/")).await;
        assert_eq!(
            (answer.status, answer.body),
            (200, api.get(path).await.body)
        );
    }
    let (path, event) = ("/v1/events/", r#"{"name": "a"}"#);
    assert_eq!(api.post(path, event).await.status, 201);
    let cross_site = [JSON, "Origin: http://other.example"];
    api.send("POST", path, &cross_site, event)
        .await
        .problem(403);
    let form = ["Content-Type: application/x-www-form-urlencoded"];
    api.send("POST", path, &form, event).await.problem(415);
}

#[tokio::test]
async fn repeated_slashes_are_redirected_only_within_the_api() {
    let api = Api::serve(snapshot()).await;
    for (method, target, status, location) in [
        ("GET", "//v1/catalog/services", 301, "/v1/catalog/services"),
        (
            "GET",
            "/v1//catalog/services?a=//",
            301,
            "/v1/catalog/services?a=//",
        ),
        (
            "HEAD",
            "/v1/catalog///services",
            301,
            "/v1/catalog/services",
        ),
        (
            "GET",
            "/v1/health/service//web",
            301,
            "/v1/health/service/web",
        ),
        (
            "PUT",
            "/v1/agent/service//register",
            307,
            "/v1/agent/service/register",
        ),
        ("GET", "//v1/ring/a//b", 301, "/v1/ring/a//b"),
        (
            "PUT",
            "//v1/agent/check/pass/a//b",
            307,
            "/v1/agent/check/pass/a//b",
        ),
    ] {
        let answer = api.send(method, target, &[], "").await;
        assert_eq!(answer.status, status, "{target}");
        assert_eq!(answer.header("location"), Some(location));
    }
    for target in [
        "//other.example/v1/",
        "///other.example",
        "//\\other.example",
        "//",
    ] {
        api.get(target).await.problem(404);
    }
    let foreign = ["Host: other.example"];
    api.send("GET", "//v1/members", &foreign, "")
        .await
        .problem(403);
}

#[tokio::test]
async fn a_false_flag_is_applied_or_refused() {
    let api = Api::serve(snapshot()).await;
    for path in ["/livez", "/readyz"] {
        assert_eq!(api.get(&format!("{path}?verbose=false")).await.body, "ok\n");
        for flag in ["verbose", "verbose=1", "verbose=yes"] {
            let answer = api.get(&format!("{path}?{flag}")).await;
            assert!(answer.body.contains("check passed"), "{answer:?}");
        }
    }

    let refusal = api.get("/v1/sd/prometheus?all=false").await.problem(400);
    assert!(refusal.contains("use passing"), "{refusal}");
    let healthy = api.get("/v1/sd/prometheus?all=false&passing").await;
    assert_eq!(healthy.status, 200);
}

#[tokio::test]
async fn a_ring_key_may_contain_slashes() {
    let api = Api::serve(snapshot()).await;
    for key in ["user/4711", "photos/", "a//b", "/root"] {
        let plain = api.get(&format!("/v1/ring/{key}")).await.json();
        assert_eq!(plain["key"], key);
        let encoded = format!("/v1/ring/{}", key.replace('/', "%2F"));
        assert_eq!(api.get(&encoded).await.json(), plain);
    }
}

#[tokio::test]
async fn a_shortened_member_is_found_by_its_full_name() {
    let mut table = snapshot();
    give_long_name(&mut table.members[0]);
    // n2 claims the same full name.
    table.members[1].metadata = table.members[0].metadata.clone();
    let short = table.members[0].name.to_string();
    let api = Api::serve(table).await;
    for route in [
        "members/NAME",
        "members/NAME/explain",
        "members?name=NAME",
        "catalog/node/NAME",
        "health/node/NAME",
    ] {
        let path = format!("/v1/{}", route.replace("NAME", &LONG_NAME.to_uppercase()));
        let answer = api.get(&path).await;
        assert!(answer.body.contains(&short), "{path}: {answer:?}");
    }
    for path in ["/v1/self", &format!("/v1/members/{short}")] {
        let member = api.get(path).await.json();
        assert_eq!(member["full_name"], LONG_NAME);
        assert_eq!(member["tags"], json!({"zone": "a"}));
    }
    assert_eq!(api.get("/v1/self/tags").await.json(), json!({"zone": "a"}));
    assert_eq!(
        api.get("/v1/members/n2").await.json().get("full_name"),
        None
    );
}
