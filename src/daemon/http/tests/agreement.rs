//! The convergence route.

use std::sync::Arc;
use std::time::Duration;

use axum::body::to_bytes;
use axum::extract::FromRequestParts;
use axum::http::Request;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::api::Api;
use super::nodes::{join, n1, patient};
use super::snapshot;
use crate::daemon::http::budgets::Budgets;
use crate::daemon::http::caller::Caller;
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::routes::membership::agreement::show;
use crate::daemon::http::state::{App, Process};
use crate::daemon::services::cluster_catalog::Views;
use crate::member::{Generation, NodeId};
use crate::node::{Node, Snapshot, TestNetwork};
use crate::protocol::{Direction, Laggard, Transport};
use crate::store::SqliteStore;
use crate::telemetry::Metrics;
use crate::wire::MessageKind;

/// n2 is not known to hold the table.
fn differing() -> Snapshot {
    let mut snapshot = snapshot();
    snapshot.agreement.agree = 1;
    snapshot.agreement.converged = false;
    snapshot.agreement.laggards = vec![Laggard {
        name: "n2".parse().expect("valid"),
        heard: Some(Duration::from_millis(730)),
    }];
    snapshot
}

#[tokio::test]
async fn agreement_has_the_promised_shape() {
    let api = Api::serve(snapshot()).await;
    let mut body = api.get("/v1/agreement").await.json();
    let stable = body["stable_for_ms"].take().as_u64().expect("a number");
    assert!(stable >= 1500, "{stable}");
    assert_eq!(
        body,
        json!({"alive": 2, "agree": 2, "laggards": [], "converged": true, "stable_for_ms": null,
               "index": 42,
            "fingerprint": "00009f86d081884c", "laggard_ages": []})
    );
    let api = Api::serve(differing()).await;
    let body = api.get("/v1/agreement").await.json();
    assert_eq!(body["laggards"], json!(["n2"]));
    assert_eq!(body["converged"], false);
    assert_eq!(
        body["laggard_ages"],
        json!([{"name": "n2", "heard_ms_ago": 730}])
    );
    assert_eq!(api.get("/v1/self").await.json()["agreement"]["agree"], 1);
}

/// Calls the handler without a socket, so that it works in virtual time.
async fn agreement(node: &Node, query: &str) -> Value {
    let (_running, stop) = watch::channel(());
    // The store's thread runs in real time, so the node must not depend on it.
    let store = SqliteStore::in_memory("default", Generation(1), NodeId(1)).unwrap();
    let metrics = Arc::new(Metrics::new());
    let app = App::new(
        node.clone(),
        store.into(),
        Arc::clone(&metrics),
        Process::default(),
        Arc::new(Views::new(false, node)),
        Budgets::new(1, metrics),
        stop,
    );
    let request = Request::get(format!("/v1/agreement?{query}"));
    let (mut parts, ()) = request.body(()).unwrap().into_parts();
    let caller = Caller::from_request_parts(&mut parts, &app).await.unwrap();

    let response = show(caller, Parameters::of(&parts.uri).unwrap()).await;
    let body = to_bytes(response.unwrap().into_body(), usize::MAX).await;
    serde_json::from_slice(&body.unwrap()).unwrap()
}

async fn pair() -> (TestNetwork, Node, Node) {
    let network = TestNetwork::new(1);
    let node = n1(&network).spawn().await.unwrap();
    let peer = join(&node, patient(&network, "n2")).await;
    (network, node, peer)
}

/// Makes a change that n2 does not learn of, and waits until n1 no longer repeats it.
async fn diverge(network: &TestNetwork, node: &Node) {
    network.partition(&["n1"], &["n2"]);
    node.set_tag("zone", "b").await.unwrap();
    sleep(Duration::from_secs(10)).await;
}

/// The number of reports that `node` sends in the next ten seconds.
async fn reports(node: &Node) -> u64 {
    let label = (Direction::Sent, MessageKind::News, Transport::Datagram);
    let sent = || node.snapshot().node.stats.messages.get(label);
    let before = sent();
    sleep(Duration::from_secs(10)).await;
    sent() - before
}

#[tokio::test(start_paused = true)]
async fn waiting_speeds_up_reports_and_ends_on_convergence() {
    let (network, node, _peer) = pair().await;
    // The request for reports that came with the join has ended by then.
    sleep(Duration::from_secs(120)).await;
    diverge(&network, &node).await;

    let started = Instant::now();
    let heal = async {
        let count = reports(&node).await;
        network.heal();
        count
    };
    let (body, count) = tokio::join!(agreement(&node, "wait=10m&pause=100ms"), heal);
    assert!((80..=120).contains(&count), "{count} reports");
    assert_eq!(body["converged"], true);
    assert!(started.elapsed() < Duration::from_secs(60));
}

#[tokio::test(start_paused = true)]
async fn a_timed_out_wait_lists_the_laggards() {
    let (network, node, _peer) = pair().await;
    diverge(&network, &node).await;

    let started = Instant::now();
    let body = agreement(&node, "wait=3s").await;
    assert_eq!(body["laggards"], json!(["n2"]));
    assert_eq!(started.elapsed().as_secs(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_wait_in_a_converged_cluster_speeds_up_nothing() {
    let (network, node, _peer) = pair().await;
    sleep(Duration::from_secs(120)).await;

    let started = Instant::now();
    assert_eq!(agreement(&node, "wait=10m").await["converged"], true);
    assert_eq!(started.elapsed(), Duration::ZERO);

    diverge(&network, &node).await;
    assert_eq!(reports(&node).await, 0);
}

#[tokio::test]
async fn invalid_parameters_are_refused() {
    let api = Api::serve(snapshot()).await;
    for wrong in ["pause=1ms", "pause=2s", "wait=soon", "patience=1"] {
        assert_eq!(
            api.get(&format!("/v1/agreement?{wrong}")).await.status,
            400,
            "{wrong}"
        );
    }
}
