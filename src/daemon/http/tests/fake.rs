//! A node whose table a test writes.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use zeroize::Zeroizing;

use crate::daemon::http::{Membership, Pending};
use crate::member::{
    EventRef, Generation, Incarnation, KEY_BYTES, Key, Keyring, KeyringChange, Metadata, NodeId,
    NodeName, Service, Status, Tags, Version, WireRange,
};
use crate::node::{
    Backlog, DescribeError, Described, EventLog, Expected, JoinResult, KeysError, LeaveReport,
    MemberView, MetadataVersion, NodeView, Quality, Readiness, ResolveError, SampleGuard,
    SealingView, Snapshot, Stopped, StoreCondition,
};
use crate::protocol::{
    AgreementState, DeliveryState, EventBacklog, Forgetting, JoinOutcome, KeyringReport, KeysHeld,
    MetadataChange, MetadataOutcome, PathReport, PathsReport, Queue, RefusalReason, Stats,
};

/// Maximum concurrent forget calls.
const HELD: usize = 64;

/// A node that serves a snapshot set by the test.
pub(super) struct FakeNode {
    snapshot: Mutex<Arc<Snapshot>>,
    changes: Mutex<Option<watch::Sender<u64>>>,
    receiver: watch::Receiver<u64>,
    converged: watch::Sender<bool>,
    waits: Mutex<Vec<(Duration, Duration)>>,
    /// The log, which begins at event 1.
    pub(super) log: EventLog,
    /// The outgoing event backlog.
    pub(super) backlog: Backlog,
    /// The delivery state reported for every event.
    pub(super) delivery: Mutex<Option<DeliveryState>>,
    /// Metadata changes applied so far.
    pub(super) changes_made: AtomicUsize,
    /// Each forget call waits for a permit.
    gate: Arc<Semaphore>,
    /// Forget calls started so far.
    pub(super) begun: AtomicUsize,
    /// Requests for samples so far.
    pub(super) sampled: AtomicUsize,
}

impl FakeNode {
    pub(super) fn new(snapshot: Snapshot) -> Arc<Self> {
        let (sender, receiver) = watch::channel(snapshot.index);
        Arc::new(FakeNode {
            snapshot: Mutex::new(Arc::new(snapshot)),
            changes: Mutex::new(Some(sender)),
            receiver,
            converged: watch::channel(false).0,
            waits: Mutex::default(),
            log: EventLog::new(Generation(0), Vec::new(), None),
            backlog: Backlog::default(),
            delivery: Mutex::default(),
            changes_made: AtomicUsize::new(0),
            gate: Arc::new(Semaphore::new(HELD)),
            sampled: AtomicUsize::new(0),
            begun: AtomicUsize::new(0),
        })
    }

    /// Publishes a changed snapshot.
    pub(super) fn change(&self, change: impl FnOnce(&mut Snapshot)) {
        let mut shown = self.snapshot.lock().expect("unpoisoned");
        let mut next = Snapshot::clone(&shown);
        change(&mut next);
        let (index, converged) = (next.index, next.agreement.converged);
        *shown = Arc::new(next);
        if let Some(changes) = &*self.changes.lock().expect("unpoisoned") {
            changes.send_replace(index);
        }
        self.converged.send_replace(converged);
    }

    /// Blocks forget calls until the result is dropped.
    pub(super) async fn hold(&self) -> OwnedSemaphorePermit {
        let all = u32::try_from(HELD).expect("small");
        let gate = Arc::clone(&self.gate);
        gate.acquire_many_owned(all).await.expect("never closed")
    }

    /// Waits until the given number of forget calls have started.
    pub(super) async fn until_begun(&self, count: usize) {
        let begun = async {
            while self.begun.load(Ordering::Relaxed) < count {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        let soon = Duration::from_secs(20);
        tokio::time::timeout(soon, begun).await.expect("in time");
    }

    /// The duration and interval of each convergence wait.
    pub(super) fn waits(&self) -> Vec<(Duration, Duration)> {
        self.waits.lock().expect("unpoisoned").clone()
    }

    /// Stops, as after a leave.
    pub(super) fn stop(&self) {
        self.changes.lock().expect("unpoisoned").take();
    }

    /// The number of readers watching the index.
    pub(super) fn followers(&self) -> usize {
        let changes = self.changes.lock().expect("unpoisoned");
        // One receiver is the node's own.
        changes
            .as_ref()
            .map_or(0, |changes| changes.receiver_count() - 1)
    }
}

impl FakeNode {
    fn redescribe(
        &self,
        change: MetadataChange,
        expected: &Expected,
    ) -> Result<Described, DescribeError> {
        let shown = self.snapshot.lock().expect("unpoisoned").clone();
        let held = shown.members[0].metadata.as_deref().expect("its own");
        let version = |metadata: &Metadata| MetadataVersion {
            generation: metadata.generation,
            version: metadata.version,
        };
        if let Expected::OneOf(versions) = expected
            && !versions.contains(&version(held))
        {
            return Err(DescribeError::Stale);
        }
        if *expected == Expected::Absent {
            return Err(DescribeError::Exists);
        }
        let mut next = held.clone();
        next.version += 1;
        let mut until = None;
        let outcome = match change {
            MetadataChange::Tags(tags) => {
                next.tags = tags;
                MetadataOutcome::Changed
            }
            MetadataChange::Tag(..) | MetadataChange::Attribute(..) => MetadataOutcome::Changed,
            MetadataChange::BeginMaintenance(lease) => {
                until = Some(shown.node.started + lease.length);
                next.maintenance = Some(lease);
                MetadataOutcome::Changed
            }
            MetadataChange::EndMaintenance => MetadataOutcome::Unchanged,
        };
        next.check()?;
        self.changes_made.fetch_add(1, Ordering::Relaxed);
        let version = version(&next);
        self.change(|snapshot| {
            snapshot.members[0].maintenance_until = until;
            snapshot.members[0].metadata = Some(Arc::new(next));
        });
        Ok(Described { outcome, version })
    }
}

impl Membership for FakeNode {
    fn snapshot(&self) -> Arc<Snapshot> {
        self.snapshot.lock().expect("unpoisoned").clone()
    }

    fn samples(&self) -> Pending<Option<SampleGuard>> {
        self.sampled.fetch_add(1, Ordering::Relaxed);
        Box::pin(async { None })
    }

    fn changes(&self) -> watch::Receiver<u64> {
        self.receiver.clone()
    }

    fn await_agreement(
        &self,
        length: Duration,
        pause: Duration,
    ) -> Pending<Result<watch::Receiver<bool>, Stopped>> {
        self.waits.lock().expect("unpoisoned").push((length, pause));
        let converged = self.converged.subscribe();
        Box::pin(async move { Ok(converged) })
    }

    fn events(&self) -> EventLog {
        self.log.clone()
    }

    fn backlog(&self) -> Backlog {
        self.backlog.clone()
    }

    fn delivery(&self, _event: EventRef) -> Pending<Result<Option<DeliveryState>, Stopped>> {
        let state = self.delivery.lock().expect("unpoisoned").clone();
        Box::pin(async move { Ok(state) })
    }

    /// The address selects the outcome.
    fn join(&self, addresses: Vec<String>) -> Pending<Result<Vec<JoinResult>, Stopped>> {
        let results = addresses.into_iter().map(answer).collect();
        Box::pin(async { Ok(results) })
    }

    /// The name selects the outcome.
    fn forget(&self, name: NodeName) -> Pending<Result<Forgetting, Stopped>> {
        let second = Duration::from_secs(1);
        let answer = match name.as_str() {
            "n1" => Forgetting::Itself,
            "n2" => Forgetting::Asking { left: 2 * second },
            "n3" => Forgetting::Spreading { known: 1, alive: 2 },
            "gone" => Forgetting::Spreading { known: 2, alive: 2 },
            "running" => Forgetting::Refused { ago: second },
            "busy" => Forgetting::Busy,
            "cut-off" => Forgetting::Isolated,
            "early" => Forgetting::NotReady,
            _ => Forgetting::Unknown,
        };
        self.begun.fetch_add(1, Ordering::Relaxed);
        let gate = Arc::clone(&self.gate);
        Box::pin(async move {
            let _permit = gate.acquire().await;
            Ok(answer)
        })
    }

    /// A ring of one key, which n2 lacks.
    fn keys(&self) -> Pending<Result<KeyringReport, KeysError>> {
        Box::pin(async { Ok(keyring_report()) })
    }

    fn change_keys(&self, change: KeyringChange) -> Pending<Result<KeyringReport, KeysError>> {
        let members = vec!["n2".parse().expect("valid")];
        let outcome = match change {
            KeyringChange::Install(_) => Ok(keyring_report()),
            KeyringChange::Use(key) => Err(KeysError::Lacking { key, members }),
            KeyringChange::Remove(_) => Err(KeysError::Silent { members }),
        };
        Box::pin(async move { outcome })
    }

    /// n2 is reachable over UDP but not TCP.
    fn examine(&self) -> Pending<Result<PathsReport, Stopped>> {
        let path = PathReport {
            member: "n2".parse().expect("valid"),
            address: ([127, 0, 0, 1], 7490).into(),
            datagram: Some(Duration::from_micros(310)),
            largest_bytes: 1359,
            largest_answered: true,
            stream: None,
            back: true,
            back_by_stream: Some(false),
            heard: true,
            clock_ahead: Some(-1),
        };
        let report = PathsReport {
            paths: vec![path],
            others: 1,
            datagram_bytes: 1359,
        };
        Box::pin(async { Ok(report) })
    }

    fn leave(&self) -> Pending<Result<LeaveReport, Stopped>> {
        let stopped = self.changes.lock().expect("unpoisoned").is_none();
        let report = LeaveReport {
            acknowledged: 1,
            expected: 2,
        };
        Box::pin(async move { if stopped { Err(Stopped) } else { Ok(report) } })
    }

    /// Changes the shown snapshot, much as a node would.
    fn describe(
        &self,
        change: MetadataChange,
        expected: Expected,
    ) -> Pending<Result<Described, DescribeError>> {
        let stopped = self.changes.lock().expect("unpoisoned").is_none();
        let answer = if stopped {
            Err(DescribeError::Stopped(Stopped))
        } else {
            self.redescribe(change, &expected)
        };
        Box::pin(async move { answer })
    }
}

fn answer(address: String) -> JoinResult {
    let outcome = match address.as_str() {
        "joined" => Ok(JoinOutcome::Joined { members: 3 }),
        "itself" => Ok(JoinOutcome::Itself),
        "refused" => Ok(JoinOutcome::Refused(RefusalReason::Cluster)),
        "unresolvable" => {
            let reason = "no such host".into();
            Err(ResolveError {
                address: address.clone(),
                reason,
            })
        }
        _ => Ok(JoinOutcome::Unreachable),
    };
    JoinResult { address, outcome }
}

/// n1 (this node) and n2 alive, n3 dead.
pub(in crate::daemon) fn snapshot() -> Snapshot {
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
    }
}

/// The key of the fake's ring.
pub(super) fn key() -> Key {
    Key::new(Zeroizing::new([7; KEY_BYTES]))
}

fn keyring_report() -> KeyringReport {
    let id = key().id();
    let holding = |name: &str, keys| {
        let name = name.parse().expect("valid");
        (name, KeysHeld { keys, primary: id })
    };
    KeyringReport {
        ring: Keyring::of_file(&[key()]).expect("one key").into(),
        held: vec![holding("n1", vec![id]), holding("n2", vec![])],
        silent: vec!["n3".parse().expect("valid")],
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
