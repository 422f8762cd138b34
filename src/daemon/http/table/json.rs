//! The JSON of members, as the API promises it.

use std::net::SocketAddr;

use serde::{Serialize, Serializer};

use super::filter::Filter;
use crate::daemon::catalog::full_name;
use crate::daemon::json::{thousandths, timestamp};
use crate::member::{Attribute, Service, Status, Tags};
use crate::node::{MemberView, Snapshot};

/// The member table, or the part of it that a filter left.
#[derive(Serialize)]
pub(crate) struct TableJson<'a> {
    cluster: &'a str,
    local: &'a str,
    index: u64,
    fingerprint: String,
    counts: CountsJson,
    members: Vec<MemberJson<'a>>,
}

/// How many members of the whole table have each status.
#[derive(Serialize)]
pub(crate) struct CountsJson {
    alive: usize,
    suspect: usize,
    dead: usize,
    left: usize,
}

/// One member.
#[derive(Serialize)]
pub(crate) struct MemberJson<'a> {
    name: &'a str,
    /// The original name. Present only if it exceeds 63 bytes, in which case `name` is shortened.
    #[serde(skip_serializing_if = "Option::is_none")]
    full_name: Option<&'a str>,
    address: Option<SocketAddr>,
    status: &'static str,
    local: bool,
    generation: u64,
    version: u64,
    incarnation: u32,
    phi: f64,
    rtt_ms: Option<f64>,
    since: String,
    tags: UserTags<'a>,
    services: Vec<ServiceJson<'a>>,
    maintenance: Option<MaintenanceJson<'a>>,
    wire_version: Option<u8>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    isolated_verdict: bool,
    /// `stored` for a member that only an earlier run has seen.
    #[serde(skip_serializing_if = "Option::is_none")]
    rule: Option<&'static str>,
}

/// A planned absence that is not over.
#[derive(Serialize)]
pub(crate) struct MaintenanceJson<'a> {
    until: String,
    reason: &'a str,
}

/// A service.
#[derive(Serialize)]
pub(crate) struct ServiceJson<'a> {
    name: &'a str,
    port: u16,
    tags: &'a Tags,
}

/// A member's tags without the reserved ones, which appear as fields of their own.
pub(crate) struct UserTags<'a>(pub(crate) Option<&'a Tags>);

impl Serialize for UserTags<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let tags = self.0.into_iter().flatten();
        serializer.collect_map(tags.filter(|(key, _)| !Attribute::is_reserved(key)))
    }
}

impl<'a> TableJson<'a> {
    /// The members of `snapshot` that `filter` leaves, under the head of the whole table.
    pub(crate) fn new(snapshot: &'a Snapshot, filter: &Filter) -> Self {
        let kept = snapshot
            .members
            .iter()
            .filter(|member| filter.matches(member));
        TableJson {
            cluster: &snapshot.cluster,
            local: snapshot.local.as_str(),
            index: snapshot.index,
            fingerprint: fingerprint(snapshot),
            counts: CountsJson::new(snapshot),
            members: kept.map(MemberJson::new).collect(),
        }
    }
}

impl CountsJson {
    /// Counts the members of `snapshot`.
    pub(crate) fn new(snapshot: &Snapshot) -> Self {
        CountsJson {
            alive: snapshot.count(Status::Alive),
            suspect: snapshot.count(Status::Suspect),
            dead: snapshot.count(Status::Dead),
            left: snapshot.count(Status::Left),
        }
    }
}

impl<'a> MemberJson<'a> {
    /// One row.
    pub(crate) fn new(member: &'a MemberView) -> Self {
        let metadata = member.metadata.as_deref();
        MemberJson {
            name: member.name.as_str(),
            full_name: full_name(member),
            address: member.address,
            status: member.status.as_str(),
            local: member.local,
            generation: member.generation.0,
            version: member.version.0,
            incarnation: member.incarnation.0,
            phi: thousandths(member.phi),
            rtt_ms: member
                .rtt
                .map(|rtt| thousandths(rtt.as_secs_f64() * 1000.0)),
            since: timestamp(member.since),
            tags: UserTags(metadata.map(|metadata| &metadata.tags)),
            services: metadata
                .map(|metadata| metadata.services.iter().map(ServiceJson::new).collect())
                .unwrap_or_default(),
            maintenance: MaintenanceJson::new(member),
            wire_version: metadata.map(|metadata| metadata.wire.max),
            isolated_verdict: member.isolated_verdict,
            rule: member.stored.then_some("stored"),
        }
    }
}

impl<'a> MaintenanceJson<'a> {
    /// What `member` has announced; `None` without one or after its end.
    pub(crate) fn new(member: &'a MemberView) -> Option<Self> {
        let lease = member.metadata.as_deref()?.maintenance.as_ref()?;
        Some(MaintenanceJson {
            until: timestamp(member.maintenance_until?),
            reason: &lease.reason,
        })
    }
}

impl<'a> ServiceJson<'a> {
    /// One service.
    pub(crate) fn new(service: &'a Service) -> Self {
        ServiceJson {
            name: service.name.as_str(),
            port: service.port,
            tags: &service.tags,
        }
    }
}

/// The table's fingerprint as 16 hex digits.
pub(crate) fn fingerprint(snapshot: &Snapshot) -> String {
    format!("{:016x}", snapshot.fingerprint)
}
