//! The scope of every route. `tests/it` covers the names of services.

use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::api::{Answer, Api, SOON};
use super::authentication::TokenFile;
use super::nodes::lone;
use crate::daemon::credentials::Credentials;
use crate::daemon::credentials::scope::Scope;
use crate::daemon::http::{Rules, Writes};
use crate::daemon::router::routes;
use crate::daemon::settings::HttpReads;

async fn serve(file: &TokenFile) -> Api {
    let credentials = Credentials::load(&file.security()).unwrap();
    let mut rules = Rules::default();
    rules.reads = HttpReads::Authenticated;
    Api::serve_by_rules(lone(), (Writes::On, credentials), rules, |listener| {
        listener
    })
    .await
}

async fn send(api: &Api, method: &str, target: &str, token: &str) -> Answer {
    let header = format!("Authorization: Bearer {token}");
    api.send(method, target, &[&header], "").await
}

/// The policy, stated apart from the route table. A write is administration unless listed here.
fn expected_scope(method: &str, path: &str) -> Option<Scope> {
    let below = |prefixes: &[&str]| prefixes.iter().any(|prefix| path.starts_with(prefix));
    Some(match (method, path) {
        ("get", "/livez" | "/readyz" | "/" | "/page/{file}" | "/openapi.json") => return None,
        ("get", "/v1/status/leader" | "/v1/status/peers") => return None,
        (_, "/v1/locks/{name}") => Scope::Locks,
        ("get", _) => Scope::Read,
        (_, "/v1/events") => Scope::Events,
        (_, "/v1/queries") => Scope::Queries,
        _ if below(&["/v1/self/services/", "/v1/self/checks/"]) => Scope::Services,
        _ if below(&["/v1/agent/service/", "/v1/agent/check/"]) => Scope::Services,
        _ => Scope::Admin,
    })
}

#[tokio::test]
async fn every_route_requires_its_scope() {
    // Each token has the one scope after which it is named.
    let lines = Scope::ALL.map(|scope| format!("t:{0} {0}\n", scope.as_str()));
    let file = TokenFile::new(&lines.concat());
    let api = serve(&file).await;
    let document = api.get("/openapi.json").await.json();
    for route in routes() {
        let (method, path) = (route.method.to_ascii_uppercase(), route.path);
        assert_eq!(route.scope, expected_scope(route.method, path), "{path}");
        let segments = path.split('/');
        let segments = segments.map(|it| if it.starts_with('{') { "x" } else { it });
        let target = segments.collect::<Vec<_>>().join("/");
        let anonymous = api.send(&method, &target, &[], "").await;
        let Some(required) = route.scope else {
            assert!(!matches!(anonymous.status, 401 | 403), "{path}");
            continue;
        };
        anonymous.problem(401);
        let slashed = api.send(&method, &format!("{target}/"), &[], "").await;
        slashed.problem(401);
        if target.starts_with("/v1/") {
            let doubled = api.send(&method, &format!("/{target}"), &[], "").await;
            assert_eq!(doubled.header("location"), Some(&*target));
            assert_eq!(doubled.body, "", "{path}");
        }
        let security = &document["paths"][path.replace('*', "")][route.method]["security"];
        let documented = json!({"token": [required.as_str()]});
        assert!(security.as_array().unwrap().contains(&documented), "{path}");
        for held in Scope::ALL {
            let answer = send(&api, &method, &target, held.as_str()).await;
            let reads = method == "GET" && held == Scope::Read;
            if reads || [required, Scope::Admin].contains(&held) {
                assert!(!matches!(answer.status, 401 | 403), "{path}: {answer:?}");
            } else {
                let missing = format!("missing scope {}", required.as_str());
                assert!(answer.problem(403).starts_with(&missing), "{answer:?}");
            }
        }
    }
    assert_eq!(api.send("HEAD", "/v1/members", &[], "").await.status, 401);
}

#[cfg(feature = "locks")]
#[tokio::test]
async fn a_lock_needs_a_scope_that_matches_its_name() {
    let file = TokenFile::new("t:jobs locks:job:*");
    let api = serve(&file).await;
    for method in ["GET", "POST", "PUT", "DELETE"] {
        let own = send(&api, method, "/v1/locks/JOB%3Aa", "jobs").await;
        assert!(!matches!(own.status, 401 | 403), "{own:?}");
        let other = send(&api, method, "/v1/locks/leader", "jobs").await;
        assert!(other.problem(403).contains("scope locks:leader;"));
    }
    // This parameter is a fencing token.
    api.get("/v1/locks/job:a?token=jobs").await.problem(401);
}

#[tokio::test]
async fn consul_clients_can_send_a_token_in_each_of_their_ways() {
    let file = TokenFile::new("t:reader read");
    let api = serve(&file).await;
    let consul = "X-Consul-Token: reader";
    for (target, headers, status) in [
        ("/v1/catalog/nodes", &[consul][..], 200),
        (
            "/v1/catalog/nodes",
            &[consul, "Authorization: Basic x"],
            200,
        ),
        ("/v1/health/state/any?token=reader", &[], 200),
        ("/v1/agent/self?token=reader", &["X-Consul-Token:"], 200),
        ("/v1/catalog/nodes?token=other", &[], 401),
        ("/v1/members?token=reader", &[], 401),
    ] {
        let answer = api.send("GET", target, headers, "").await;
        assert_eq!(answer.status, status, "{target} {headers:?}");
    }
}

#[tokio::test]
async fn a_replay_needs_the_scope_and_a_refusal_is_not_replayed() {
    let file = TokenFile::new("app:sender events\napp:reader read");
    let api = serve(&file).await;
    for (token, status) in [
        ("reader", 403),
        ("sender", 201),
        ("reader", 403),
        ("sender", 200),
    ] {
        let bearer = format!("Authorization: Bearer {token}");
        let json = "Content-Type: application/json";
        let headers = [json, "Idempotency-Key: k", &bearer];
        let answer = api.send("POST", "/v1/events", &headers, r#"{"name": "a"}"#);
        assert_eq!(answer.await.status, status, "{token}");
    }
    let metrics = send(&api, "GET", "/metrics", "reader").await.body;
    assert!(
        metrics.contains("{reason=\"missing-scope\"} 2"),
        "{metrics}"
    );
}

#[tokio::test]
async fn revoking_a_token_ends_its_stream_before_the_next_event() {
    let file = TokenFile::new("t:reader read");
    let api = serve(&file).await;
    let mut stream = TcpStream::connect(api.address).await.unwrap();
    let request = "GET /v1/events HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\n\
                   Authorization: Bearer reader\r\n\r\n";
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut status = [0; 12];
    stream.read_exact(&mut status).await.unwrap();
    assert_eq!(&status, b"HTTP/1.1 200");

    file.write("t:reader events");
    api.credentials.reload();
    let headers = [
        "Content-Type: application/json",
        "Authorization: Bearer reader",
    ];
    let event = r#"{"name": "confidential"}"#;
    let sent = api.send("POST", "/v1/events", &headers, event).await;
    assert_eq!(sent.status, 201);
    let mut rest = Vec::new();
    let read = tokio::time::timeout(SOON, stream.read_to_end(&mut rest));
    support::stream::closed(read.await.expect("the stream ends")).unwrap();
    let rest = String::from_utf8_lossy(&rest);
    assert!(!rest.contains("confidential"), "{rest}");
}
