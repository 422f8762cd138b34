//! The JSON representation of members.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde::{Serialize, Serializer};
use utoipa::ToSchema;

use super::{schema, thousandths, timestamp};
use crate::member::{Attribute, NodeName, Service, Tags, tags};
use crate::node::MemberView;

/// A cluster member.
#[derive(Serialize, ToSchema)]
#[schema(as = Member)]
pub(crate) struct MemberJson<'a> {
    name: &'a str,
    /// The original name. Present only if it exceeds 63 bytes, in which case `name` is shortened.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    full_name: Option<&'a str>,
    /// The gossip address. Null until the member's metadata has arrived.
    #[schema(value_type = Option<String>, required)]
    address: Option<SocketAddr>,
    #[schema(value_type = schema::Status)]
    status: &'static str,
    /// Whether this is the node that served the request.
    local: bool,
    /// Increases when the member restarts.
    generation: u64,
    /// The heartbeat counter. Changes without advancing the table's index.
    version: u64,
    /// Increases when the member refutes a suspicion.
    incarnation: u32,
    /// The suspicion level, on a log10 scale. Changes without advancing the table's index.
    #[schema(minimum = 0, maximum = 1000000)]
    phi: f64,
    /// The smoothed round-trip time. Changes without advancing the table's index.
    #[schema(required)]
    rtt_ms: Option<f64>,
    /// When this node learned of the current status.
    #[schema(format = DateTime)]
    since: String,
    #[schema(value_type = schema::Tags)]
    tags: UserTags<'a>,
    /// At most one instance per service, and none with a critical check. `GET /v1/services` lists
    /// all instances.
    services: Vec<ServiceJson<'a>>,
    /// The encoded instances and checks, for followers. Present if `services` is only a summary.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(value_type = schema::Tags)]
    attributes: BTreeMap<&'static str, &'a str>,
    #[schema(required)]
    maintenance: Option<MaintenanceJson<'a>>,
    /// The newest wire protocol version that the member supports.
    #[schema(required)]
    wire_version: Option<u8>,
    /// Present if the member is shown as dead only because this node is isolated.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(value_type = schema::AlwaysTrue)]
    isolated_verdict: bool,
    /// Present if the member was loaded from the store and has not been seen since this node
    /// started. It is shown as dead on this node only.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = schema::StoredRule)]
    rule: Option<&'static str>,
}

/// An active maintenance window. The member is not declared dead before it ends.
#[derive(Serialize, ToSchema)]
#[schema(as = Maintenance)]
pub(crate) struct MaintenanceJson<'a> {
    #[schema(format = DateTime)]
    until: String,
    reason: &'a str,
}

/// A service that a member offers.
#[derive(Serialize, ToSchema)]
#[schema(as = Service)]
pub(crate) struct ServiceJson<'a> {
    name: &'a str,
    #[schema(minimum = 1, maximum = 65535)]
    port: u16,
    #[schema(value_type = schema::Tags)]
    tags: &'a Tags,
}

/// A member's tags without the reserved ones, which appear as fields of their own.
pub(crate) struct UserTags<'a>(pub(crate) Option<&'a Tags>);

impl Serialize for UserTags<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.into_iter().flat_map(tags::unescape))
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
            attributes: [Attribute::Services, Attribute::Health, Attribute::Voter]
                .into_iter()
                .filter_map(|attribute| Some((attribute.key(), metadata?.attribute(attribute)?)))
                .collect(),
            maintenance: MaintenanceJson::new(member),
            wire_version: metadata.map(|metadata| metadata.wire.max),
            isolated_verdict: member.isolated_verdict,
            rule: member.stored.then_some("stored"),
        }
    }
}

impl<'a> MaintenanceJson<'a> {
    /// The member's active maintenance window, if any.
    pub(crate) fn new(member: &'a MemberView) -> Option<Self> {
        let lease = member.metadata.as_deref()?.maintenance.as_ref()?;
        Some(MaintenanceJson {
            until: timestamp(member.maintenance_until?),
            reason: &lease.reason,
        })
    }
}

impl<'a> ServiceJson<'a> {
    pub(crate) fn new(service: &'a Service) -> Self {
        ServiceJson {
            name: service.name.as_str(),
            port: service.port,
            tags: &service.tags,
        }
    }
}

/// The original name of a member whose name was shortened. A value that does not shorten to the
/// member's name is ignored, so that one member cannot be displayed as another.
pub(crate) fn full_name(member: &MemberView) -> Option<&str> {
    let full = member.metadata.as_deref()?.attribute(Attribute::FullName)?;
    (NodeName::shorten(full).ok()?.hash() == member.name.hash()).then_some(full)
}
