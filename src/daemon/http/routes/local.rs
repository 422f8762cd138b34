//! `GET /v1/self`: this node's identity, state and counters.

pub(crate) mod lifecycle;
pub(crate) mod maintenance;
pub(crate) mod metadata;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};

use super::membership::table::json::fingerprint;
use crate::api;
use crate::api::Numbers;
use crate::daemon::build;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::openapi::{Operation, headers};
use crate::daemon::http::state::{App, Process};
use crate::json::{full_name, millis, thousandths, timestamp};
use crate::node::{
    JoinAttempt, MemberView, MetadataVersion, NodeView, Readiness, SealingView, Snapshot,
};
use crate::protocol::{JoinOutcome, Rival, Stats, SuspicionOutcome};

/// Maximum wait for the join attempts. The rest of the response is also available from a stalled node.
const NODE_TIMEOUT: Duration = Duration::from_secs(1);

impl api::Encryption {
    fn new(sealing: &SealingView) -> Self {
        // The keys are those of the key file until a command changes them. From then on they are the cluster's
        // replicated ring.
        let source = if sealing.of_file { "key-file" } else { "ring" };
        // Strangers are the sources whose frames this node rejects.
        let strangers = sealing.strangers.iter();
        api::Encryption {
            mode: sealing.mode.map_or("off", |mode| mode.as_str()).into(),
            keys: sealing.keys,
            primary: sealing.primary.map(|id| id.to_string()),
            source: sealing.primary.map(|_| source.into()),
            plain_accepted: sealing.plain_accepted,
            strangers: strangers
                .map(|(address, member, stranger)| api::RejectedSource {
                    address: *address,
                    member: member.as_ref().map(|name| name.to_string()),
                    reason: stranger.strangeness.as_str().into(),
                    frames: stranger.frames,
                    since: timestamp(stranger.since),
                    last: timestamp(stranger.last),
                })
                .collect(),
        }
    }
}

impl api::Detection {
    fn new(node: &NodeView) -> Self {
        let NodeView { stats, quality, .. } = node;
        let mistake = quality.last_mistake.as_ref();
        api::Detection {
            deaths: quality.detections,
            p50_ms: quality.detection_p50.map(millis),
            p99_ms: quality.detection_p99.map(millis),
            suspicions_raised: stats.suspicions.get(SuspicionOutcome::Raised),
            suspicions_refuted: stats.suspicions.get(SuspicionOutcome::Refuted),
            false_deaths: stats.false_deaths,
            last_mistake: mistake.map(|mistake| api::FalsePositive {
                member: mistake.member.to_string(),
                status: mistake.status.as_str().into(),
                lasted_ms: millis(mistake.lasted),
                ended: timestamp(mistake.ended),
            }),
        }
    }
}

impl api::NameConflict {
    fn new(rival: Rival, own: Option<&MemberView>) -> Self {
        api::NameConflict {
            address: own.and_then(|member| member.address),
            other_address: rival.address,
            other_generation: rival.generation.0,
            other_node_id: rival.node_id.to_string(),
            // If the rival for the name prevails, this node stops gossiping.
            silent: rival.prevails,
        }
    }
}

impl api::JoinAttempt {
    fn new(attempt: JoinAttempt) -> Self {
        let outcome = match attempt.outcome {
            None => "pending",
            Some(Ok(JoinOutcome::Joined { .. })) => "joined",
            Some(Ok(JoinOutcome::Itself)) => "itself",
            Some(Ok(JoinOutcome::Refused(_))) => "refused",
            Some(Ok(JoinOutcome::Unreachable)) => "unreachable",
            Some(Err(_)) => "unresolvable",
        };
        let diagnosis = attempt.detail();
        api::JoinAttempt {
            outcome: outcome.into(),
            detail: diagnosis.to_string(),
            cause: Some(diagnosis.cause),
            remedy: diagnosis.remedy,
            resolved: attempt.resolved,
            address: attempt.address,
        }
    }
}

/// This node.
pub(crate) async fn show(State(app): State<App>) -> Result<Response, ApiError> {
    let snapshot = app.sampled().await;
    // The ETag covers only the metadata, for use in If-Match.
    let etag = entity_tag(&snapshot).map(etag_header);

    let attempts = tokio::time::timeout(NODE_TIMEOUT, app.node.join_attempts()).await;
    let attempts = attempts.ok().and_then(Result::ok).unwrap_or_default();
    let info = api::AgentInfo {
        join_attempts: attempts.into_iter().map(api::JoinAttempt::new).collect(),
        ..api::AgentInfo::new(&snapshot, &app.process)
    };
    Ok((etag, Json(info)).into_response())
}

pub(crate) fn show_doc() -> Operation {
    Operation::new("getSelf", "Get this node's identity, state and counters")
        .json::<api::AgentInfo<'_>>(200, "This node.")
        .header(&[200], headers::METADATA_ETAG)
}

/// The ETag of this node's metadata.
pub(super) fn entity_tag(snapshot: &Snapshot) -> Option<String> {
    let own = snapshot.members.iter().find(|member| member.local)?;
    let metadata = own.metadata.as_deref()?;
    Some(tag_text(MetadataVersion {
        generation: metadata.generation,
        version: metadata.version,
    }))
}

pub(super) fn tag_text(version: MetadataVersion) -> String {
    format!("\"{}-{}\"", version.generation, version.version)
}

/// The header that carries a tag made by [`entity_tag`].
pub(super) fn etag_header(tag: String) -> [(header::HeaderName, HeaderValue); 1] {
    let value = HeaderValue::try_from(tag).unwrap_or(HeaderValue::from_static("\"\""));
    [(header::ETAG, value)]
}

impl<'a> api::AgentInfo<'a> {
    pub(super) fn new(snapshot: &'a Snapshot, process: &Process) -> Self {
        let config = process.config.as_ref().map(|state| state.borrow().clone());
        let config = config.unwrap_or_default();

        let node = &snapshot.node;
        let own = snapshot.members.iter().find(|member| member.local);
        let metadata = own.and_then(|member| member.metadata.as_deref());
        let uptime = SystemTime::now()
            .duration_since(node.started)
            .unwrap_or_default();

        api::AgentInfo {
            name: snapshot.local.to_string(),
            full_name: own.and_then(full_name).map(String::from),
            cluster: snapshot.cluster.clone(),
            node_id: node.node_id.to_string(),
            generation: own.map_or(0, |member| member.generation.0),
            bound: node.bound,
            advertised: own.and_then(|member| member.address),
            dns: process.dns,
            readiness: readiness_word(node.readiness).into(),
            conflict: node.rival.map(|rival| api::NameConflict::new(rival, own)),
            clock_skew_s: node.clock_skew,
            isolated: node.isolated,
            local_health: node.local_health,
            miss_rate: thousandths(node.miss_rate),
            stream_answered: node.stream_answered.map(timestamp),
            started: timestamp(node.started),
            uptime_ms: millis(uptime),
            version: env!("CARGO_PKG_VERSION").into(),
            commit: build::commit().map(String::from),
            index: snapshot.index,
            fingerprint: fingerprint(snapshot),
            counts: api::Counts::new(snapshot),
            tags: api::UserTags::of(metadata),
            services: api::Service::summary(metadata),
            maintenance: own.and_then(api::Maintenance::new),
            agreement: api::Agreement::new(snapshot),
            unreached_pairs: api::PairCounts::new(snapshot),
            queued_updates: node.queued_updates,
            sealing: api::Encryption::new(&node.sealing),
            detection: api::Detection::new(node),
            counters: api::Counters::new(&node.stats),
            skipped_definitions: config.skipped_with(metadata),
            reload: config.last_reload,
            join_attempts: Vec::new(),
        }
    }
}

impl api::Agreement {
    pub(super) fn new(snapshot: &Snapshot) -> Self {
        let agreement = &snapshot.agreement;
        let laggards = || agreement.laggards.iter();
        api::Agreement {
            alive: agreement.alive,
            agree: agreement.agree,
            laggards: laggards().map(|laggard| laggard.name.to_string()).collect(),
            converged: agreement.converged,
            stable_for_ms: millis(snapshot.stable_for()),
            fingerprint: fingerprint(snapshot),
            index: snapshot.index,
            checkpoint: None,
            laggard_ages: laggards()
                .map(|laggard| api::Laggard {
                    name: laggard.name.to_string(),
                    heard_ms_ago: laggard.heard.map(millis),
                })
                .collect(),
        }
    }
}

impl api::Counters {
    fn new(stats: &Stats) -> Self {
        api::Counters {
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
                .map(|(reason, n)| (reason.as_str().into(), n))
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
                .map(|(outcome, n)| (outcome.as_str().into(), n))
                .collect(),
            refutations: stats.refutations,
            streams_failed: stats.streams_failed,
            exchanges: stats.exchanges,
            exchanges_needless: stats.exchanges_needless,
            metadata_conflicts: stats.metadata_conflicts,
            dropped: stats
                .dropped
                .iter()
                .map(|(queue, count)| (queue.as_str().into(), count))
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
    }
}

/// The message counts by direction, kind and transport. A kind that merely wraps another is added to that one.
fn nested_messages(
    stats: &Stats,
) -> BTreeMap<Cow<'static, str>, BTreeMap<Cow<'static, str>, Numbers>> {
    let mut messages = BTreeMap::<_, BTreeMap<_, Numbers>>::new();
    for ((direction, kind, transport), count) in stats.messages.iter() {
        let kinds = messages.entry(direction.as_str().into()).or_default();
        let transports = kinds.entry(kind.counted_as().as_str().into()).or_default();
        *transports.entry(transport.as_str().into()).or_default() += count;
    }
    messages
}

/// Groups counts with two labels by the first, and then by the second.
fn nested(
    counts: impl Iterator<Item = (&'static str, &'static str, u64)>,
) -> BTreeMap<Cow<'static, str>, Numbers> {
    let mut outer = BTreeMap::<_, Numbers>::new();
    for (first, second, count) in counts {
        outer
            .entry(first.into())
            .or_default()
            .insert(second.into(), count);
    }
    outer
}
