//! Token authentication.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use super::api::Api;
use super::nodes::lone;
use crate::daemon::credentials::Credentials;
use crate::daemon::http::Writes;
use crate::daemon::settings::HttpSecurity;

const JSON: &str = "Content-Type: application/json";
const EVENT: &str = r#"{"name": "charge", "payload": "5"}"#;
const ALICE: &str = "Authorization: Bearer alice-secret-0123456789";
const BOB: &str = "Authorization: Bearer bob-secret-0123456789";

/// A temporary token file.
pub(super) struct TokenFile(tempfile::TempPath);

impl TokenFile {
    pub(super) fn new(text: &str) -> Self {
        let file = TokenFile(tempfile::NamedTempFile::new().unwrap().into_temp_path());
        file.write(text);
        file
    }

    pub(super) fn write(&self, text: &str) {
        fs::write(&self.0, text).expect("a temporary file");
    }

    pub(super) fn security(&self) -> HttpSecurity {
        HttpSecurity {
            tokens: Some(self.0.to_path_buf()),
            ..HttpSecurity::default()
        }
    }
}

fn both() -> TokenFile {
    let text = "alice:alice-secret-0123456789\nbob:bob-secret-0123456789\n";
    TokenFile::new(text)
}

async fn guarded(file: &TokenFile) -> Api {
    let credentials = Credentials::load(&file.security()).expect("right");
    Api::serve_authenticated(lone(), (Writes::On, credentials), |listener| listener).await
}

/// This includes loopback, which other users of the host can reach.
#[tokio::test]
async fn every_change_needs_a_token_and_no_read_does() {
    let file = both();
    let api = guarded(&file).await;
    for path in [
        "/livez",
        "/readyz",
        "/metrics",
        "/v1/members",
        "/v1/self",
        "/openapi.json",
    ] {
        assert_eq!(api.get(path).await.status, 200, "{path}");
    }
    for (method, path, body) in [
        ("POST", "/v1/events", EVENT),
        ("POST", "/v1/join", r#"{"addresses": ["n2"]}"#),
        ("POST", "/v1/leave", "{}"),
        ("POST", "/v1/maintenance", r#"{"for": "60s"}"#),
        ("DELETE", "/v1/maintenance", ""),
        ("DELETE", "/v1/members/n3", ""),
        ("PUT", "/v1/self/tags", r#"{"a": "b"}"#),
        ("PUT", "/v1/self/services/api", r#"{"port": 81}"#),
        ("DELETE", "/v1/self/services/web", ""),
        ("POST", "/v1/outbox/1/redrive", "{}"),
    ] {
        let without = api.send(method, path, &[JSON], body).await;
        assert!(without.problem(401).contains("--token-file"), "{path}");
        let challenge = without.header("www-authenticate");
        assert_eq!(challenge, Some("Bearer realm=\"rumord\""), "{path}");
        let with = api.send(method, path, &[JSON, ALICE], body).await;
        assert_ne!(with.status, 401, "{path}: {with:?}");
    }
    // Check every route in the OpenAPI document.
    let description = api.get("/openapi.json").await.json();
    let mut changes = 0;
    for (path, methods) in description["paths"].as_object().expect("paths") {
        let target = path.replace("{name}", "n3").replace("{id}", "1");
        for (method, operation) in methods.as_object().expect("methods") {
            if method == "get" {
                continue;
            }
            let method = method.to_ascii_uppercase();
            let answer = api.send(&method, &target, &[JSON], "{}").await;
            answer.problem(401);
            assert!(operation["responses"]["401"].is_object(), "{method} {path}");
            assert!(operation["security"].is_array(), "{method} {path}");
            changes += 1;
        }
    }
    assert!(changes >= 11, "{changes}");
}

#[tokio::test]
async fn a_wrong_token_is_refused_and_counted_and_has_no_effect() {
    let file = both();
    let api = guarded(&file).await;
    let wrong = [
        "Authorization: Bearer alice-secret-012345678",
        "Authorization: Bearer alice-secret-01234567890",
        "Authorization: Bearer",
        "Authorization: Bearer ",
        "Authorization: Basic alice-secret-0123456789",
        "Authorization: Bearer alice:alice-secret-0123456789",
    ];
    for line in wrong {
        let answer = api.send("POST", "/v1/events", &[JSON, line], EVENT).await;
        let detail = answer.problem(401);
        assert!(
            !format!("{answer:?} {detail}").contains("secret"),
            "{answer:?}"
        );
        let challenge = answer.header("www-authenticate").unwrap_or_default();
        assert!(challenge.contains("invalid_token"), "{challenge}");
    }
    let twice = api
        .send("POST", "/v1/events", &[JSON, ALICE, BOB], EVENT)
        .await;
    twice.problem(401);
    api.post("/v1/events", EVENT).await.problem(401);
    assert_eq!(api.user_events().await, 0, "nothing was sent");
    let text = api.get("/metrics").await.body;
    for line in [
        "rumord_http_refused_total{reason=\"wrong-token\"} 7",
        "rumord_http_refused_total{reason=\"no-token\"} 1",
    ] {
        assert!(text.lines().any(|held| held == line), "{line} in\n{text}");
    }
    assert!(!text.contains("secret"), "{text}");
}

/// Callers that share a key must not see each other's responses (josipmusa/idempotency4j#9,
/// arun0009/idempotent PR#217).
#[tokio::test]
async fn two_principals_with_one_key_are_independent() {
    let file = both();
    let api = guarded(&file).await;
    let key = "Idempotency-Key: k";
    let send = |who: &'static str, body: &'static str| {
        let api = &api;
        async move {
            api.send("POST", "/v1/events", &[JSON, key, who], body)
                .await
        }
    };
    let first = send(ALICE, EVENT).await;
    let other = send(BOB, r#"{"name": "charge", "payload": "6"}"#).await;
    assert_eq!(
        (first.status, other.status),
        (201, 201),
        "{first:?} {other:?}"
    );
    assert_ne!(first.json()["uid"], other.json()["uid"]);
    let again = send(ALICE, EVENT).await;
    assert_eq!((again.status, &again.body), (200, &first.body));
    send(ALICE, r#"{"name": "charge", "payload": "6"}"#)
        .await
        .problem(422);
    // The same for a route that works under a lease.
    for who in [ALICE, BOB] {
        let tags = api
            .send("PUT", "/v1/self/tags", &[JSON, key, who], r#"{"a": "b"}"#)
            .await;
        let replayed = tags.header("idempotency-replayed");
        assert_eq!(
            (tags.status, replayed),
            (422, None),
            "the key is that of an event: {tags:?}"
        );
        let second = "Idempotency-Key: second";
        let tags = api
            .send(
                "PUT",
                "/v1/self/tags",
                &[JSON, second, who],
                r#"{"a": "b"}"#,
            )
            .await;
        assert_eq!(
            (tags.status, tags.header("idempotency-replayed")),
            (200, None),
            "{tags:?}"
        );
    }
    // Replaying a response also needs authentication.
    api.send("POST", "/v1/events", &[JSON, key], EVENT)
        .await
        .problem(401);
    assert_eq!(api.user_events().await, 2);
}

#[tokio::test]
async fn a_failed_reload_keeps_the_old_tokens() {
    let file = both();
    let credentials = Credentials::load(&file.security()).expect("right");
    let holds = |token: &str| {
        let tokens = credentials.tokens().expect("configured");
        tokens.principal_of(token.as_bytes()).map(str::to_owned)
    };
    assert!(credentials.are_in_files());
    assert_eq!(holds("alice-secret-0123456789").as_deref(), Some("alice"));
    file.write("carol:carol-secret-0123456789\n");
    credentials.reload();
    assert_eq!(holds("alice-secret-0123456789"), None);
    assert_eq!(holds("carol-secret-0123456789").as_deref(), Some("carol"));
    file.write("carol\n");
    credentials.reload();
    assert_eq!(holds("carol-secret-0123456789").as_deref(), Some("carol"));
    file.write("dave:dave-secret-0123456789\n");
    fs::set_permissions(&file.0, fs::Permissions::from_mode(0o640)).unwrap();
    credentials.reload();
    assert_eq!(holds("dave-secret-0123456789"), None, "others can read it");
    let shown = format!("{credentials:?}");
    assert!(!shown.contains("secret-"), "{shown}");
}

#[test]
fn a_token_file_that_others_can_read_is_refused_with_the_remedy() {
    let file = both();
    for mode in [0o640, 0o604, 0o620, 0o666] {
        fs::set_permissions(&file.0, fs::Permissions::from_mode(mode)).unwrap();
        let error = Credentials::load(&file.security()).expect_err("open to others");
        let error = error.to_string();
        let remedy = format!("chmod 600 {}", file.0.display());
        assert!(error.contains(&format!("mode {mode:03o}")), "{error}");
        assert!(
            error.contains(&remedy) && !error.contains("secret-"),
            "{error}"
        );
    }
    for mode in [0o600, 0o400] {
        fs::set_permissions(&file.0, fs::Permissions::from_mode(mode)).unwrap();
        assert!(Credentials::load(&file.security()).is_ok(), "{mode:o}");
    }
    let security = |path: &str| HttpSecurity {
        tokens: Some(Path::new(path).into()),
        ..HttpSecurity::default()
    };
    let missing = Credentials::load(&security("/nowhere/tokens")).expect_err("not there");
    assert!(
        missing
            .to_string()
            .starts_with("/nowhere/tokens: cannot be read")
    );
    let device = Credentials::load(&security("/dev/null")).expect_err("no file");
    assert!(
        device.to_string().contains("not a regular file"),
        "{device}"
    );
}
