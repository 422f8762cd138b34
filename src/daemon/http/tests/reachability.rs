//! The reachability and path routes.

use std::time::{Duration, SystemTime};

use serde_json::json;

use super::api::Api;
use super::nodes::join;
use super::snapshot;
use crate::node::{Node, Snapshot, UnreachedView};
use crate::protocol::{PathReport, Reach, ReachCause};

/// n1 and n2 do not reach each other by datagram.
fn blocked() -> Snapshot {
    let pair = |observer: &str, subject: &str| UnreachedView {
        observer: observer.parse().expect("valid"),
        subject: subject.parse().expect("valid"),
        datagram: Reach::Unreachable,
        stream: Reach::Reachable,
        heard: false,
        since: SystemTime::UNIX_EPOCH + Duration::from_millis(1500),
        cause: ReachCause::UdpBlocked,
    };
    Snapshot {
        unreached: vec![pair("n1", "n2"), pair("n2", "n1")],
        ..snapshot()
    }
}

#[tokio::test]
async fn a_healthy_cluster_lists_no_pairs() {
    let api = Api::serve(snapshot()).await;
    let body = api.get("/v1/reachability").await.json();
    assert_eq!(body, json!({"pairs": [], "isolated": false}));
    let text = api.get("/readyz?verbose").await.body;
    assert!(text.contains("[+]reachability ok\n"), "{text}");
}

#[tokio::test]
async fn an_isolated_node_reports_its_isolation() {
    let mut snapshot = snapshot();
    snapshot.node.isolated = true;
    let api = Api::serve(snapshot).await;
    let body = api.get("/v1/reachability").await.json();
    assert_eq!(body, json!({"pairs": [], "isolated": true}));
    let text = api.get("/readyz?verbose").await.body;
    assert!(
        text.contains("[-]reachability this node cannot reach any member"),
        "{text}"
    );
}

#[tokio::test]
async fn paths_have_the_promised_shape() {
    let api = Api::serve(Node::builder().name("n1")).await;
    let n2 = join(&api.node, Node::builder().name("n2")).await;

    let body = api.get("/v1/paths").await.json();
    let own = api.node.snapshot().node.bound;
    assert_eq!(body["advertised"], own.to_string());
    assert_eq!(body["advertised_here"], true);
    assert_eq!(body["others"], 1);

    let path = &body["paths"][0];
    assert_eq!(path["member"], "n2");
    assert_eq!(path["address"], n2.snapshot().node.bound.to_string());
    assert!(path["largest_bytes"].is_u64(), "{body}");
    assert_eq!(path["largest_bytes"], body["datagram_bytes"]);
    assert_eq!(api.get("/v1/paths?x=1").await.status, 400);
}

/// n2 is reachable over UDP but not TCP.
#[test]
fn a_path_shows_each_result() {
    let report = PathReport {
        member: "n2".parse().expect("valid"),
        address: ([127, 0, 0, 1], 7490).into(),
        datagram: Some(Duration::from_micros(310)),
        largest_bytes: 1359,
        largest_answered: true,
        stream: None,
        back: true,
        back_by_stream: false,
        heard: true,
        clock_ahead: Some(-1),
    };
    assert_eq!(
        json!(crate::api::Path::new(&report)),
        json!({"member": "n2", "address": "127.0.0.1:7490", "datagram_ms": 0.31,
            "largest_bytes": 1359, "largest_answered": true, "stream_ms": null, "back": true,
            "back_by_stream": false, "heard": true, "clock_ahead_s": -1})
    );
}

#[tokio::test]
async fn pairs_have_the_promised_shape_and_are_counted() {
    let api = Api::serve(blocked()).await;
    let body = api.get("/v1/reachability").await.json();
    assert_eq!(body["pairs"].as_array().map(Vec::len), Some(2));
    assert_eq!(
        body["pairs"][0],
        json!({"observer": "n1", "subject": "n2", "datagram": "unreachable",
            "stream": "reachable", "heard": false, "since": "1970-01-01T00:00:01.500Z",
            "cause": "udp-blocked",
            "detail": "UDP blocked: TCP works between n1 and n2 but UDP does not; check the \
                       firewall rules for UDP"})
    );
    let this = api.get("/v1/self").await.json();
    assert_eq!(this["unreached_pairs"], json!({"datagram": 2, "stream": 0}));
    let text = api.get("/readyz?verbose").await.body;
    let line = "[-]reachability member pairs with connectivity problems: 2;";
    assert!(text.contains(line), "{text}");
    assert_eq!(api.get("/v1/reachability?x=1").await.status, 400);
}
