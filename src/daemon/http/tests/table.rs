//! A built snapshot, which tests edit into the state that they need.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crate::member::{
    Generation, Incarnation, Metadata, NodeId, Service, Status, Tags, Version, WireRange,
};
use crate::node::{
    MemberView, NodeView, Quality, Readiness, SealingView, Snapshot, StoreCondition,
};
use crate::protocol::{AgreementState, EventBacklog, Queue, Stats};

/// n1 (this node) and n2 alive, n3 dead.
pub(crate) fn snapshot() -> Snapshot {
    let web = Service {
        name: "web".parse().expect("valid"),
        port: 8080,
        tags: Tags::from([("v".into(), "2".into())]),
    };
    let n1 = MemberView {
        local: true,
        rtt: None,
        ..member("n1", &[("zone", "a")], vec![web])
    };
    let n2 = member("n2", &[("zone", "b"), ("canary", "")], Vec::new());
    let n3 = MemberView {
        status: Status::Dead,
        address: None,
        metadata: None,
        phi: 9.81234,
        ..member("n3", &[], Vec::new())
    };
    Snapshot {
        cluster: "default".into(),
        local: n1.name.clone(),
        index: 42,
        fingerprint: 0x9f86_d081_884c,
        agreement: agreement(),
        unreached: Vec::new(),
        made: std::time::Instant::now(),
        members: vec![n1, n2, n3],
        remembered: Vec::new(),
        explanations: Arc::default(),
        node: node(),
        authority: Default::default(),
    }
}

fn agreement() -> AgreementState {
    AgreementState {
        fingerprint: 0x9f86_d081_884c,
        alive: 2,
        agree: 2,
        laggards: Vec::new(),
        converged: true,
        stable_for: Duration::from_millis(1500),
    }
}

fn node() -> NodeView {
    NodeView {
        node_id: NodeId(0xab),
        bound: "127.0.0.1:7480".parse().expect("valid"),
        readiness: Readiness::Ready,
        returning: false,
        rival: None,
        clock_skew: 0,
        isolated: false,
        local_health: 0,
        miss_rate: 0.015_25,
        stream_answered: Some(SystemTime::UNIX_EPOCH + Duration::from_secs(1_764_516_060)),
        started: SystemTime::UNIX_EPOCH + Duration::from_millis(1_764_516_000_000),
        queued_updates: 0,
        queues: [(Queue::Relays, 0); 8],
        backlog: EventBacklog::default(),
        store: StoreCondition::default(),
        sealing: SealingView::default(),
        quality: Quality::default(),
        stats: Stats::default(),
    }
}

fn member(name: &str, tags: &[(&str, &str)], services: Vec<Service>) -> MemberView {
    let address = "127.0.0.1:7480".parse().expect("valid");
    let tags = tags
        .iter()
        .map(|(key, value)| (key.to_string(), value.to_string()))
        .collect();
    let metadata = Metadata {
        generation: Generation(1_764_516_000),
        node_id: NodeId(1),
        version: 0,
        address,
        tags,
        services,
        wire: WireRange { min: 1, max: 1 },
        maintenance: None,
    };
    MemberView {
        name: name.parse().expect("valid"),
        address: Some(address),
        status: Status::Alive,
        local: false,
        node_id: NodeId(1),
        generation: Generation(1_764_516_000),
        version: Version(345),
        incarnation: Incarnation(0),
        phi: 0.0,
        rtt: Some(Duration::from_micros(312)),
        since: SystemTime::UNIX_EPOCH + Duration::from_millis(1_764_516_000_250),
        metadata: Some(Arc::new(metadata)),
        maintenance_until: None,
        isolated_verdict: false,
        stored: false,
    }
}
