//! The keyring routes.

use serde_json::json;
use zeroize::Zeroizing;

use super::api::{Answer, Api};
use super::nodes::{join, n1, patient};
use crate::daemon::credentials::keyring::key_text;
use crate::member::{KEY_BYTES, Key};
use crate::node::{Node, TestNetwork};

fn key(byte: u8) -> Key {
    Key::new(Zeroizing::new([byte; KEY_BYTES]))
}

/// n1 and n2 encrypt with key 1. Only n1 has key 2.
async fn pair(network: &TestNetwork) -> (Api, Node) {
    let api = Api::serve(n1(network).key(key(1)).key(key(2))).await;
    let n2 = join(&api.node, patient(network, "n2").key(key(1))).await;
    (api, n2)
}

async fn change(api: &Api, op: &str, key: &str) -> Answer {
    let body = json!({"op": op, "key": key}).to_string();
    let token = api.credentials.admin.as_ref().unwrap().reveal();
    let headers = [
        "Content-Type: application/json",
        &format!("Authorization: Bearer {token}"),
    ];
    api.send("POST", "/v1/keys", &headers, &body).await
}

#[tokio::test]
async fn keys_are_listed_by_id_with_their_holders() {
    let network = TestNetwork::new(1);
    let (api, _n2) = pair(&network).await;
    let n3 = join(&api.node, patient(&network, "n3").key(key(1))).await;
    network.crash(&n3).await;

    let answer = api.get("/v1/keys").await;
    assert_eq!(answer.status, 200);
    let [first, second] = [1, 2].map(|byte| key(byte).id().to_string());
    assert_eq!(
        answer.json(),
        json!({
            "sealing": "require", "primary": first, "members": 3, "silent": ["n3"],
            "keys": [
                {"id": second, "primary": false, "held_by": 1, "used_by": 0, "missing_at": ["n2"]},
                {"id": first, "primary": true, "held_by": 2, "used_by": 2, "missing_at": []},
            ],
        })
    );
    api.get("/v1/keys?all=1").await.problem(400);
}

#[tokio::test]
async fn a_refused_change_names_the_blocking_members() {
    let network = TestNetwork::new(1);
    let (api, n2) = pair(&network).await;
    let secret = key_text(&key(2));
    let id = key(2).id().to_string();
    for (op, key, status, part) in [
        ("use", id.as_str(), 409, "not held by n2"),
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
        let detail = change(&api, op, key).await.problem(status);
        assert!(detail.contains(part), "{op}: {detail}");
        assert!(!detail.contains(secret.as_str()), "{op}: {detail}");
    }

    // The first change would spread key 2 as well, which n2 may have retired.
    let detail = change(&api, "install", &key_text(&key(3)))
        .await
        .problem(409);
    assert!(
        detail.contains(&format!("key {id} is in this agent's key file")),
        "{detail}"
    );
    assert_eq!(change(&api, "install", &secret).await.status, 202);

    let answer = change(&api, "install", &key_text(&key(3))).await;
    assert_eq!(answer.status, 202);
    let body = answer.json();
    let mut keys = body["keys"].as_array().expect("a list").iter();
    let installed = keys.find(|listed| listed["id"] == key(3).id().to_string());
    assert_eq!(installed.expect("listed")["held_by"], 2);

    network.crash(&n2).await;
    let detail = change(&api, "remove", &id).await.problem(503);
    assert!(detail.contains("n2 did not answer"), "{detail}");
}
