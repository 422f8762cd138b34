//! `GET /v1/self`: this node's identity, state and counters.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::SystemTime;

use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use utoipa::ToSchema;

use super::agreement::AgreementJson;
use super::metadata::{entity_tag, etag_header};
use super::reachability::PairCountsJson;
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::openapi::{Operation, headers};
use crate::daemon::http::problem::Problem;
use crate::daemon::http::state::App;
use crate::daemon::http::table::json::{CountsJson, fingerprint};
use crate::daemon::json::{
    MaintenanceJson, ServiceJson, UserTags, full_name, millis, schema, thousandths, timestamp,
};
use crate::node::{MemberView, NodeView, Readiness, SealingView, Snapshot};
use crate::protocol::{Rival, Stats, SuspicionOutcome};

type Numbers = BTreeMap<&'static str, u64>;

/// This node's identity, state and counters.
#[derive(Serialize, ToSchema)]
#[schema(as = Self)]
struct SelfJson<'a> {
    name: &'a str,
    /// The original name. Present only if it exceeds 63 bytes, in which case `name` is shortened.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    full_name: Option<&'a str>,
    cluster: &'a str,
    #[schema(pattern = "^[0-9a-f]{16}$")]
    node_id: String,
    generation: u64,
    /// The address of the gossip socket.
    #[schema(value_type = String)]
    bound: SocketAddr,
    /// The gossip address announced to other members.
    #[schema(value_type = Option<String>, required)]
    advertised: Option<SocketAddr>,
    /// The address of the DNS server, if enabled.
    #[schema(value_type = Option<String>, required)]
    dns: Option<SocketAddr>,
    #[schema(value_type = schema::Readiness)]
    readiness: &'static str,
    #[schema(required)]
    conflict: Option<ConflictJson>,
    /// Seconds by which this node's clock is ahead of the members' median, or negative if it is
    /// behind. Failure detection does not depend on it.
    clock_skew_s: i32,
    /// Whether this node has lost contact with all other members.
    isolated: bool,
    /// From 0 (healthy) to 8 (timers are always late).
    #[schema(maximum = 8)]
    local_health: u32,
    /// The fraction of probes to alive members that timed out.
    #[schema(minimum = 0, maximum = 1)]
    miss_rate: f64,
    /// When a TCP request from this node last succeeded. One member is probed over TCP each minute,
    /// so an old time while members are alive means that TCP is blocked.
    #[schema(format = DateTime, required)]
    stream_answered: Option<String>,
    #[schema(format = DateTime)]
    started: String,
    uptime_ms: u64,
    /// The rumord version.
    version: &'static str,
    index: u64,
    #[schema(pattern = "^[0-9a-f]{16}$")]
    fingerprint: String,
    counts: CountsJson,
    #[schema(value_type = schema::Tags)]
    tags: UserTags<'a>,
    services: Vec<ServiceJson<'a>>,
    #[schema(required)]
    maintenance: Option<MaintenanceJson<'a>>,
    agreement: AgreementJson<'a>,
    unreached_pairs: PairCountsJson,
    queued_updates: usize,
    sealing: EncryptionJson<'a>,
    detection: DetectionJson<'a>,
    counters: CountersJson,
}

/// The state of gossip encryption.
#[derive(Serialize, ToSchema)]
#[schema(as = Encryption)]
struct EncryptionJson<'a> {
    /// `off` if there are no keys.
    #[schema(value_type = schema::EncryptionState)]
    mode: &'static str,
    /// The number of installed keys.
    keys: usize,
    /// The id of the key used for encryption.
    #[schema(required)]
    primary: Option<String>,
    /// Whether the keys come from the key file or the gossiped keyring.
    #[schema(value_type = Option<schema::KeySource>, required)]
    source: Option<&'static str>,
    /// Unencrypted frames accepted although keys are installed.
    plain_accepted: u64,
    strangers: Vec<RejectedSourceJson<'a>>,
}

/// An address whose frames are rejected because of an encryption mismatch.
#[derive(Serialize, ToSchema)]
#[schema(as = RejectedSource)]
struct RejectedSourceJson<'a> {
    #[schema(value_type = String)]
    address: SocketAddr,
    /// The member at that address, if any.
    #[schema(required)]
    member: Option<&'a str>,
    /// `key`: unknown key. `plain`: not encrypted. `no-key`: encrypted, but this node has no key.
    #[schema(value_type = schema::RejectionReason)]
    reason: &'static str,
    #[schema(minimum = 1)]
    frames: u64,
    #[schema(format = DateTime)]
    since: String,
    #[schema(format = DateTime)]
    last: String,
}

impl<'a> EncryptionJson<'a> {
    fn new(sealing: &'a SealingView) -> Self {
        let source = match sealing.of_file {
            true => "key-file",
            false => "ring",
        };
        let strangers = sealing.strangers.iter();
        EncryptionJson {
            mode: sealing.mode.map_or("off", |mode| mode.as_str()),
            keys: sealing.keys,
            primary: sealing.primary.map(|id| id.to_string()),
            source: sealing.primary.map(|_| source),
            plain_accepted: sealing.plain_accepted,
            strangers: strangers
                .map(|(address, member, stranger)| RejectedSourceJson {
                    address: *address,
                    member: member.as_ref().map(|name| name.as_str()),
                    reason: stranger.strangeness.as_str(),
                    frames: stranger.frames,
                    since: timestamp(stranger.since),
                    last: timestamp(stranger.last),
                })
                .collect(),
        }
    }
}

/// Failure detector statistics since this node started.
#[derive(Serialize, ToSchema)]
#[schema(as = Detection)]
struct DetectionJson<'a> {
    /// Members that this node itself declared dead.
    deaths: u64,
    /// The median time from a member's last sign of life to being declared dead.
    #[schema(required)]
    p50_ms: Option<u64>,
    #[schema(required)]
    p99_ms: Option<u64>,
    suspicions_raised: u64,
    suspicions_refuted: u64,
    /// Members that were declared dead and returned without restarting.
    false_deaths: u64,
    #[schema(required)]
    last_mistake: Option<MistakeJson<'a>>,
}

/// A suspect or dead status that was refuted.
#[derive(Serialize, ToSchema)]
#[schema(as = FalsePositive)]
struct MistakeJson<'a> {
    member: &'a str,
    #[schema(value_type = schema::FailureStatus)]
    status: &'static str,
    lasted_ms: u64,
    #[schema(format = DateTime)]
    ended: String,
}

impl<'a> DetectionJson<'a> {
    fn new(node: &'a NodeView) -> Self {
        let (stats, quality) = (&node.stats, &node.quality);
        let mistake = quality.last_mistake.as_ref();
        DetectionJson {
            deaths: quality.detections,
            p50_ms: quality.detection_p50.map(millis),
            p99_ms: quality.detection_p99.map(millis),
            suspicions_raised: stats.suspicions.get(SuspicionOutcome::Raised),
            suspicions_refuted: stats.suspicions.get(SuspicionOutcome::Refuted),
            false_deaths: stats.false_deaths,
            last_mistake: mistake.map(|mistake| MistakeJson {
                member: mistake.member.as_str(),
                status: mistake.status.as_str(),
                lasted_ms: millis(mistake.lasted),
                ended: timestamp(mistake.ended),
            }),
        }
    }
}

/// Another process that uses this node's name.
#[derive(Serialize, ToSchema)]
#[schema(as = NameConflict)]
struct ConflictJson {
    /// This node's address.
    #[schema(value_type = Option<String>, required)]
    address: Option<SocketAddr>,
    /// The other process's address.
    #[schema(value_type = Option<String>, required)]
    other_address: Option<SocketAddr>,
    other_generation: u64,
    /// Equal to `node_id` if the data directory was copied.
    #[schema(pattern = "^[0-9a-f]{16}$")]
    other_node_id: String,
    /// Whether this node has yielded the name. If so, it announces nothing and is not ready.
    silent: bool,
}

impl ConflictJson {
    fn new(rival: Rival, own: Option<&MemberView>) -> Self {
        ConflictJson {
            address: own.and_then(|member| member.address),
            other_address: rival.address,
            other_generation: rival.generation.0,
            other_node_id: rival.node_id.to_string(),
            silent: rival.prevails,
        }
    }
}

/// Protocol counters, nested by label.
#[derive(Serialize, ToSchema)]
#[schema(as = Counters)]
struct CountersJson {
    /// By direction, kind and transport.
    #[schema(value_type = BTreeMap<String, BTreeMap<String, BTreeMap<String, u64>>>)]
    messages: BTreeMap<&'static str, BTreeMap<&'static str, Numbers>>,
    /// By direction and transport.
    #[schema(value_type = BTreeMap<String, BTreeMap<String, u64>>)]
    bytes: BTreeMap<&'static str, Numbers>,
    #[schema(value_type = BTreeMap<String, u64>)]
    rejected: Numbers,
    /// By kind and outcome.
    #[schema(value_type = BTreeMap<String, BTreeMap<String, u64>>)]
    probes: BTreeMap<&'static str, Numbers>,
    #[schema(value_type = BTreeMap<String, u64>)]
    suspicions: Numbers,
    refutations: u64,
    /// Outgoing TCP requests that got no reply.
    streams_failed: u64,
    exchanges: u64,
    exchanges_needless: u64,
    metadata_conflicts: u64,
    #[schema(value_type = BTreeMap<String, u64>)]
    dropped: Numbers,
}

/// This node.
pub(crate) async fn show(State(app): State<App>, query: Parameters) -> Result<Response, Problem> {
    query.allow(&[])?;
    let snapshot = app.sampled().await;
    // The ETag covers only the metadata, for use in If-Match.
    let etag = entity_tag(&snapshot).map(etag_header);
    Ok((etag, Json(SelfJson::new(&snapshot, app.dns))).into_response())
}

pub(crate) fn show_doc() -> Operation {
    Operation::new("getSelf", "Get this node's identity, state and counters")
        .json::<SelfJson<'_>>(200, "This node.")
        .header(&[200], headers::METADATA_ETAG)
}

impl<'a> SelfJson<'a> {
    fn new(snapshot: &'a Snapshot, dns: Option<SocketAddr>) -> Self {
        let node = &snapshot.node;
        let own = snapshot.members.iter().find(|member| member.local);
        let metadata = own.and_then(|member| member.metadata.as_deref());
        let services = metadata.map_or(&[][..], |metadata| &metadata.services);
        let uptime = SystemTime::now()
            .duration_since(node.started)
            .unwrap_or_default();
        SelfJson {
            name: snapshot.local.as_str(),
            full_name: own.and_then(full_name),
            cluster: &snapshot.cluster,
            node_id: node.node_id.to_string(),
            generation: own.map_or(0, |member| member.generation.0),
            bound: node.bound,
            advertised: own.and_then(|member| member.address),
            dns,
            readiness: readiness_word(node.readiness),
            conflict: node.rival.map(|rival| ConflictJson::new(rival, own)),
            clock_skew_s: node.clock_skew,
            isolated: node.isolated,
            local_health: node.local_health,
            miss_rate: thousandths(node.miss_rate),
            stream_answered: node.stream_answered.map(timestamp),
            started: timestamp(node.started),
            uptime_ms: u64::try_from(uptime.as_millis()).unwrap_or(u64::MAX),
            version: env!("CARGO_PKG_VERSION"),
            index: snapshot.index,
            fingerprint: fingerprint(snapshot),
            counts: CountsJson::new(snapshot),
            tags: UserTags(metadata.map(|metadata| &metadata.tags)),
            services: services.iter().map(ServiceJson::new).collect(),
            maintenance: own.and_then(MaintenanceJson::new),
            agreement: AgreementJson::new(snapshot),
            unreached_pairs: PairCountsJson::new(snapshot),
            queued_updates: node.queued_updates,
            sealing: EncryptionJson::new(&node.sealing),
            detection: DetectionJson::new(node),
            counters: CountersJson::new(&node.stats),
        }
    }
}

impl CountersJson {
    fn new(stats: &Stats) -> Self {
        CountersJson {
            messages: nested_messages(stats),
            bytes: nested(
                stats
                    .bytes
                    .iter()
                    .map(|((direction, by), n)| (direction.as_str(), by.as_str(), n)),
            ),
            rejected: stats
                .rejected
                .iter()
                .map(|(reason, n)| (reason.as_str(), n))
                .collect(),
            probes: nested(
                stats
                    .probes
                    .iter()
                    .map(|((kind, outcome), n)| (kind.as_str(), outcome.as_str(), n)),
            ),
            suspicions: stats
                .suspicions
                .iter()
                .map(|(outcome, n)| (outcome.as_str(), n))
                .collect(),
            refutations: stats.refutations,
            streams_failed: stats.streams_failed,
            exchanges: stats.exchanges,
            exchanges_needless: stats.exchanges_needless,
            metadata_conflicts: stats.metadata_conflicts,
            dropped: stats
                .dropped
                .iter()
                .map(|(queue, count)| (queue.as_str(), count))
                .collect(),
        }
    }
}

/// The value of the `readiness` field.
pub(crate) const fn readiness_word(readiness: Readiness) -> &'static str {
    match readiness {
        Readiness::Joining => "joining",
        Readiness::ClockAhead => "clock-ahead",
        Readiness::Conflict => "conflict",
        Readiness::Ready => "ready",
        Readiness::Leaving => "leaving",
        Readiness::Forgotten => "forgotten",
    }
}

fn nested_messages(stats: &Stats) -> BTreeMap<&'static str, BTreeMap<&'static str, Numbers>> {
    let mut messages = BTreeMap::<_, BTreeMap<_, Numbers>>::new();
    for ((direction, kind, transport), count) in stats.messages.iter() {
        let kinds = messages.entry(direction.as_str()).or_default();
        kinds
            .entry(kind.as_str())
            .or_default()
            .insert(transport.as_str(), count);
    }
    messages
}

fn nested(
    counts: impl Iterator<Item = (&'static str, &'static str, u64)>,
) -> BTreeMap<&'static str, Numbers> {
    let mut outer = BTreeMap::<_, Numbers>::new();
    for (first, second, count) in counts {
        outer.entry(first).or_default().insert(second, count);
    }
    outer
}
