//! The keyring routes.

use serde_json::json;

use super::api::Api;
use super::fake::key;
use super::snapshot;
use crate::daemon::keyring::key_text;

#[tokio::test]
async fn keys_are_listed_by_id_with_their_holders() {
    let api = Api::serve(snapshot()).await;
    let answer = api.get("/v1/keys").await;
    assert_eq!(answer.status, 200);
    let id = key().id().to_string();
    assert_eq!(
        answer.json(),
        json!({
            "sealing": null, "primary": id, "members": 3, "silent": ["n3"],
            "keys": [{
                "id": id, "primary": true, "held_by": 1, "used_by": 2, "missing_at": ["n2"],
            }],
        })
    );
    api.get("/v1/keys?all=1").await.problem(400);
}

#[tokio::test]
async fn a_refused_change_names_the_blocking_members() {
    let api = Api::serve(snapshot()).await;
    let (secret, id) = (key_text(&key()), key().id().to_string());
    let body = |op: &str, key: &str| json!({"op": op, "key": key}).to_string();
    let answer = api.post("/v1/keys", &body("install", &secret)).await;
    assert_eq!(answer.status, 202);
    assert_eq!(answer.json()["keys"][0]["held_by"], 1);
    for (op, key, status, part) in [
        ("use", id.as_str(), 409, "not held by n2"),
        ("remove", id.as_str(), 503, "n2 did not answer"),
        ("use", secret.as_str(), 409, id.as_str()),
        ("install", id.as_str(), 400, "decodes to 12 bytes"),
        ("install", "?", 400, "is not base64"),
        ("use", "?", 400, "is not base64"),
        ("rotate", id.as_str(), 400, "must be install, use or remove"),
        (
            secret.as_str(),
            "use",
            400,
            "must be install, use or remove",
        ),
    ] {
        let answer = api.post("/v1/keys", &body(op, key)).await;
        answer.problem(status);
        let detail = answer.json()["detail"].as_str().expect("text").to_owned();
        assert!(detail.contains(part), "{op}: {detail}");
        assert!(!detail.contains(secret.as_str()), "{op}: {detail}");
    }
}
