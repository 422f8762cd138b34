//! Join, leave and forget, and their access checks.

use std::time::Duration;

use serde_json::json;

use super::api::{Api, until};
use super::nodes::{join, lone, n1, patient};
use crate::daemon::http::Writes;
use crate::node::TestNetwork;

#[tokio::test]
async fn join_answers_for_every_address() {
    let network = TestNetwork::new(1);
    let api = Api::serve(n1(&network)).await;
    let n2 = network.node("n2").spawn().await.unwrap();
    let _n3 = join(&n2, network.node("n3")).await;
    let _foreign = network.node("x").cluster("other").spawn().await.unwrap();

    let body = r#"{"addresses": ["n2", "x", "elsewhere", "_no._srv", "n1"]}"#;
    let answer = api.post("/v1/join", body).await;
    assert_eq!(answer.status, 200);
    let results = answer.join_results();
    let outcomes = ["n2", "x", "elsewhere", "_no._srv", "n1"].map(|at| &results[at]["outcome"]);
    assert_eq!(
        outcomes,
        ["joined", "refused", "unreachable", "unresolvable", "itself"]
    );
    assert_eq!(
        results["n2"],
        json!({"address": "n2", "outcome": "joined", "members": 3})
    );
    let detail = results["x"]["detail"].as_str().expect("detail");
    assert!(detail.contains("--cluster"), "{detail}");
}

#[tokio::test]
async fn a_failed_join_lists_each_result() {
    let api = Api::serve(lone()).await;
    let answer = api
        .post("/v1/join", r#"{"addresses": ["elsewhere", "n1"]}"#)
        .await;
    answer.problem(502);
    assert_eq!(answer.join_results()["elsewhere"]["outcome"], "unreachable");
    assert_eq!(answer.join_results()["n1"]["outcome"], "itself");
    assert_eq!(
        api.post("/v1/join", r#"{"addresses": ["n1"]}"#)
            .await
            .status,
        200
    );
}

#[tokio::test]
async fn invalid_join_bodies_are_explained() {
    let api = Api::serve(lone()).await;
    let many = format!("{{\"addresses\": [{}\"a\"]}}", "\"a\",".repeat(64));
    for (body, reason) in [
        ("", "missing field `addresses`"),
        ("{", "EOF"),
        ("[]", "expected a JSON object"),
        (r#"[["a"]]"#, "expected a JSON object"),
        (r#"{"addresses": []}"#, "is empty"),
        (r#"{"addresses": [" "]}"#, "empty entry"),
        (r#"{"addresses": ["a"], "force": true}"#, "force"),
        (r#"{"addresses": [7]}"#, "string"),
        (many.as_str(), "64"),
    ] {
        let detail = api.post("/v1/join", body).await.problem(400);
        assert!(detail.contains(reason), "{body}: {detail}");
    }
}

#[tokio::test]
async fn leave_reports_acks_and_fails_on_a_stopped_node() {
    let network = TestNetwork::new(1);
    let api = Api::serve(n1(&network).leave_timeout(Duration::from_secs(3))).await;
    let _n2 = join(&api.node, patient(&network, "n2")).await;
    let n3 = join(&api.node, patient(&network, "n3")).await;
    network.crash(&n3).await;

    api.post("/v1/leave", r#"{"now": true}"#).await.problem(400);
    let answer = api.send("POST", "/v1/leave", &[], "").await;
    assert_eq!(answer.status, 202);
    assert_eq!(answer.json(), json!({"acknowledged": 1, "expected": 2}));
    api.post("/v1/leave", "{}").await.problem(503);
    assert_eq!(api.get("/v1/members").await.status, 200);

    let other = Api::serve(lone()).await;
    assert_eq!(other.post("/v1/leave", "{}").await.status, 202);
}

#[tokio::test]
async fn content_type_and_body_size_are_checked() {
    let api = Api::serve(lone()).await;
    let body = r#"{"addresses": ["n1"]}"#;
    for wrong in [
        "Accept: */*",
        "Content-Type: text/plain",
        "Content-Type: application/jsonx",
    ] {
        let detail = api
            .send("POST", "/v1/join", &[wrong], body)
            .await
            .problem(415);
        assert!(
            detail.contains("Content-Type: application/json"),
            "{detail}"
        );
    }
    let charset = "Content-Type: Application/JSON; charset=utf-8";
    assert_eq!(
        api.send("POST", "/v1/join", &[charset], body).await.status,
        200
    );
    let huge = format!("{{\"addresses\": [\"{}\"]}}", "a".repeat(64 * 1024));
    for path in ["/v1/join", "/v1/maintenance"] {
        let detail = api.post(path, &huge).await.problem(413);
        assert!(detail.contains("65536"), "{path}: {detail}");
    }
}

#[tokio::test]
async fn changes_can_be_off_while_reads_are_served() {
    let api = Api::serve_with(lone(), Writes::Off, |listener| listener).await;
    for route in ["/v1/join", "/v1/leave"] {
        let detail = api
            .post(route, r#"{"addresses": ["n1"]}"#)
            .await
            .problem(403);
        assert!(detail.contains("--http-writes"), "{detail}");
    }
    assert_eq!(api.get("/v1/members").await.status, 200);
    assert_eq!(api.get("/v1/leave").await.status, 405);
}

#[tokio::test]
async fn dns_rebinding_and_cross_origin_writes_are_refused() {
    let api = Api::serve(lone()).await;
    for host in [
        "Host: evil.example",
        "Host: localhost.evil.example:80",
        "Host: 10.0.0.1",
    ] {
        api.send("GET", "/v1/members", &[host], "")
            .await
            .problem(403);
    }
    for host in ["Host: localhost", "Host: 127.0.0.2:9", "Host: [::1]:7481"] {
        assert_eq!(
            api.send("GET", "/v1/members", &[host], "").await.status,
            200,
            "{host}"
        );
    }
    let absolute = "GET http://evil.example/v1/members HTTP/1.1\r\nHost: localhost\r\n\
                    Connection: close\r\n\r\n";
    api.exchange(absolute).await.problem(403);
    let old = "GET /livez HTTP/1.0\r\n\r\n";
    assert_eq!(api.exchange(old).await.status, 200);
    for origin in ["Origin: http://evil.example", "Origin: null"] {
        api.send("POST", "/v1/leave", &[origin], "")
            .await
            .problem(403);
    }
    let own = format!("Origin: http://{}", api.address);
    assert_eq!(api.send("POST", "/v1/leave", &[&own], "").await.status, 202);
}

/// The state and progress of a removal.
#[tokio::test]
async fn forget_reports_its_progress() {
    let network = TestNetwork::new(1);
    let api = Api::serve(n1(&network)).await;
    let _n2 = join(&api.node, patient(&network, "n2")).await;
    let n3 = join(&api.node, patient(&network, "n3")).await;
    n3.leave().await.unwrap();
    until(async || api.get("/v1/members/n3").await.json()["status"] == "left").await;

    let answer = forget(&api, "n3").await;
    let spreading =
        json!({"name": "n3", "state": "spreading", "known": 1, "alive": 2, "complete": false});
    assert_eq!((answer.status, answer.json()), (202, spreading));
    let complete =
        json!({"name": "n3", "state": "spreading", "known": 2, "alive": 2, "complete": true});
    until(async || forget(&api, "n3").await.json() == complete).await;

    let answer = forget(&api, "n2").await;
    let mut asking = answer.json();
    let within = asking["answer_within_ms"].take().as_u64().expect("a time");
    // A member gets its pause tolerance and a second.
    assert!((120_000..=121_000).contains(&within), "{within}");
    let expected = json!({"name": "n2", "state": "asking", "answer_within_ms": null});
    assert_eq!((answer.status, asking), (202, expected));

    until(async || forget(&api, "n2").await.status != 202).await;
    let refused = forget(&api, "n2").await;
    assert!(refused.problem(409).contains("it answered a probe"));
    assert_eq!(refused.json()["state"], "refused");
}

/// hashicorp/serf PR#504: removing a member that does not exist was a success.
#[tokio::test]
async fn forget_errors_state_cause_and_remedy() {
    let api = Api::serve(lone()).await;
    let long = "a".repeat(64);
    for (name, status, words) in [
        ("nosuch", 404, "GET /v1/members, lists them"),
        ("no%20name", 404, "no member \"no name\""),
        (long.as_str(), 404, "no member"),
        ("n1", 400, "rumord leave"),
        ("n3?force=maybe", 400, "force"),
    ] {
        let detail = forget(&api, name).await.problem(status);
        assert!(detail.contains(words), "{name}: {detail}");
    }

    let joining = Api::serve(lone().join(["nowhere"])).await;
    let detail = forget(&joining, "n2").await.problem(503);
    assert!(detail.contains("/readyz"), "{detail}");
}

async fn forget(api: &Api, name: &str) -> super::api::Answer {
    api.send("DELETE", &format!("/v1/members/{name}"), &[], "")
        .await
}
