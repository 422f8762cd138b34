//! The JSON of the Consul-compatible routes. No list is ever null.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::Serialize;
use utoipa::ToSchema;

use crate::daemon::catalog::{Catalog, Health, Host, Instance, tag};
use crate::daemon::json::schema;
use crate::member::{NodeId, Service, Status, Tags};
use crate::node::{MemberView, Snapshot};

/// The id and name of Consul's membership check.
const MEMBERSHIP_CHECK: (&str, &str) = ("serfHealth", "Serf Health Status");
/// The id and name of Consul's maintenance check.
const MAINTENANCE_CHECK: (&str, &str) = ("_node_maintenance", "Node Maintenance Mode");

type Addresses = BTreeMap<&'static str, String>;
type EmptyObject = BTreeMap<&'static str, &'static str>;

/// A catalog node.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
#[schema(as = ConsulNode)]
pub(super) struct NodeJson<'a> {
    /// The node id, formatted as a UUID.
    #[serde(rename = "ID")]
    id: String,
    node: &'a str,
    address: String,
    datacenter: &'a str,
    #[schema(value_type = schema::Tags)]
    tagged_addresses: Addresses,
    /// The member's tags.
    #[schema(value_type = schema::Tags)]
    meta: &'a Tags,
    #[serde(flatten)]
    indexes: IndexesJson,
}

/// Per-member version numbers, unrelated to `X-Consul-Index`.
#[derive(Serialize, Clone, Copy, ToSchema)]
#[serde(rename_all = "PascalCase")]
#[schema(as = ConsulIndexes)]
struct IndexesJson {
    /// The member's generation.
    create_index: u64,
    /// Increases when the member's metadata or incarnation changes.
    modify_index: u64,
}

/// A service instance.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
#[schema(as = ConsulService)]
pub(super) struct ServiceJson<'a> {
    #[serde(rename = "ID")]
    id: &'a str,
    service: &'a str,
    tags: Vec<String>,
    address: String,
    #[schema(value_type = Object)]
    tagged_addresses: EmptyObject,
    #[schema(value_type = schema::Tags)]
    meta: &'a Tags,
    port: u16,
    weights: WeightsJson,
    #[schema(value_type = schema::AlwaysFalse)]
    enable_tag_override: bool,
    #[serde(flatten)]
    indexes: IndexesJson,
}

/// A service instance merged with its node.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
#[schema(as = ConsulCatalogService)]
pub(super) struct CatalogServiceJson<'a> {
    /// The node id, formatted as a UUID.
    #[serde(rename = "ID")]
    id: String,
    node: &'a str,
    address: String,
    datacenter: &'a str,
    #[schema(value_type = schema::Tags)]
    tagged_addresses: Addresses,
    #[schema(value_type = schema::Tags)]
    node_meta: &'a Tags,
    #[schema(value_type = schema::AlwaysEmpty)]
    service_kind: &'static str,
    #[serde(rename = "ServiceID")]
    service_id: &'a str,
    service_name: &'a str,
    service_tags: Vec<String>,
    service_address: String,
    #[schema(value_type = Object)]
    service_tagged_addresses: EmptyObject,
    service_weights: WeightsJson,
    #[schema(value_type = schema::Tags)]
    service_meta: &'a Tags,
    service_port: u16,
    #[schema(value_type = schema::AlwaysFalse)]
    service_enable_tag_override: bool,
    #[serde(flatten)]
    indexes: IndexesJson,
}

/// DNS weights, which are always 1.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
#[schema(as = ConsulWeights)]
struct WeightsJson {
    passing: u8,
    warning: u8,
}

/// A node with its services.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
#[schema(as = ConsulNodeEntry)]
pub(super) struct NodeEntryJson<'a> {
    node: NodeJson<'a>,
    services: BTreeMap<&'a str, ServiceJson<'a>>,
}

/// A service instance with its node and checks.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
#[schema(as = ConsulHealth)]
pub(super) struct HealthEntry<'a> {
    node: NodeJson<'a>,
    service: ServiceJson<'a>,
    checks: Vec<CheckJson<'a>>,
}

/// A health check.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
#[schema(as = ConsulCheck)]
pub(super) struct CheckJson<'a> {
    node: &'a str,
    /// `serfHealth` is passing, warning or critical for an alive, suspect or dead member.
    /// `_node_maintenance` exists, and is critical, during maintenance.
    #[serde(rename = "CheckID")]
    #[schema(value_type = schema::ConsulCheckId)]
    check_id: &'static str,
    name: &'static str,
    #[schema(value_type = schema::ConsulCheckStatus)]
    pub(super) status: &'static str,
    notes: &'a str,
    output: &'static str,
    #[serde(rename = "ServiceID")]
    service_id: &'a str,
    service_name: &'a str,
    service_tags: Vec<String>,
    r#type: &'static str,
    #[schema(value_type = Object)]
    definition: EmptyObject,
    #[serde(flatten)]
    indexes: IndexesJson,
}

/// A member of the gossip pool.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
#[schema(as = ConsulMember)]
pub(super) struct MemberJson<'a> {
    name: &'a str,
    addr: String,
    /// The gossip port.
    port: u16,
    #[schema(value_type = schema::Tags)]
    tags: Tags,
    /// 1 for alive or suspect, 3 for left, 4 for dead.
    #[schema(value_type = schema::ConsulMemberStatus)]
    status: u8,
    protocol_min: u8,
    protocol_max: u8,
    protocol_cur: u8,
    delegate_min: u8,
    delegate_max: u8,
    delegate_cur: u8,
}

/// This node.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
#[schema(as = ConsulSelf)]
pub(super) struct SelfJson<'a> {
    config: ConfigJson<'a>,
    #[schema(value_type = Object)]
    coord: EmptyObject,
    #[schema(required)]
    member: Option<MemberJson<'a>>,
    #[schema(value_type = schema::Tags)]
    meta: Tags,
    #[schema(value_type = Object)]
    stats: EmptyObject,
}

#[derive(Serialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
#[schema(as = ConsulConfig)]
struct ConfigJson<'a> {
    /// The cluster name.
    datacenter: &'a str,
    primary_datacenter: &'a str,
    node_name: &'a str,
    #[serde(rename = "NodeID")]
    node_id: String,
    revision: &'static str,
    #[schema(value_type = schema::AlwaysFalse)]
    server: bool,
    version: &'static str,
}

impl<'a> NodeJson<'a> {
    pub(super) fn new(catalog: Catalog<'a>, host: Host<'a>) -> Self {
        NodeJson {
            id: uuid(host.member.node_id),
            node: host.member.name.as_str(),
            address: host.ip.to_string(),
            datacenter: catalog.cluster,
            tagged_addresses: tagged(host.ip),
            meta: host.tags(),
            indexes: IndexesJson::new(host),
        }
    }
}

impl IndexesJson {
    fn new(host: Host<'_>) -> Self {
        let generation = host.member.generation.0;
        let version = host.metadata().map_or(0, |metadata| metadata.version);
        let refuted = host.member.incarnation.0;
        IndexesJson {
            create_index: generation,
            modify_index: generation
                .saturating_add(u64::from(version))
                .saturating_add(u64::from(refuted)),
        }
    }
}

impl WeightsJson {
    const EQUAL: WeightsJson = WeightsJson {
        passing: 1,
        warning: 1,
    };
}

impl<'a> ServiceJson<'a> {
    fn new(Instance { host, service }: Instance<'a>) -> Self {
        ServiceJson {
            id: service.name.as_str(),
            service: service.name.as_str(),
            tags: texts(service),
            address: host.ip.to_string(),
            tagged_addresses: EmptyObject::new(),
            meta: &service.tags,
            port: service.port,
            weights: WeightsJson::EQUAL,
            enable_tag_override: false,
            indexes: IndexesJson::new(host),
        }
    }
}

impl<'a> CatalogServiceJson<'a> {
    pub(super) fn new(catalog: Catalog<'a>, Instance { host, service }: Instance<'a>) -> Self {
        CatalogServiceJson {
            id: uuid(host.member.node_id),
            node: host.member.name.as_str(),
            address: host.ip.to_string(),
            datacenter: catalog.cluster,
            tagged_addresses: tagged(host.ip),
            node_meta: host.tags(),
            service_kind: "",
            service_id: service.name.as_str(),
            service_name: service.name.as_str(),
            service_tags: texts(service),
            service_address: host.ip.to_string(),
            service_tagged_addresses: EmptyObject::new(),
            service_weights: WeightsJson::EQUAL,
            service_meta: &service.tags,
            service_port: service.port,
            service_enable_tag_override: false,
            indexes: IndexesJson::new(host),
        }
    }
}

impl<'a> NodeEntryJson<'a> {
    pub(super) fn new(catalog: Catalog<'a>, host: Host<'a>) -> Self {
        let service = |one: Instance<'a>| (one.service.name.as_str(), ServiceJson::new(one));
        NodeEntryJson {
            node: NodeJson::new(catalog, host),
            services: host.instances().map(service).collect(),
        }
    }
}

impl<'a> HealthEntry<'a> {
    pub(super) fn new(catalog: Catalog<'a>, instance: Instance<'a>) -> Self {
        HealthEntry {
            node: NodeJson::new(catalog, instance.host),
            service: ServiceJson::new(instance),
            checks: CheckJson::of_host(instance.host),
        }
    }
}

impl<'a> CheckJson<'a> {
    /// A member's membership check, and its maintenance check if any.
    pub(super) fn of_host(host: Host<'a>) -> Vec<Self> {
        let (status, output) = match host.member.status {
            Status::Alive => (Health::Passing, "alive"),
            Status::Suspect => (Health::Warning, "suspected of being dead"),
            Status::Dead if host.member.isolated_verdict => {
                (Health::Critical, "unreachable from this isolated node")
            }
            Status::Dead => (Health::Critical, "dead"),
            Status::Left => (Health::Critical, "has left"),
        };
        let membership = Self::new(host, MEMBERSHIP_CHECK, status, output);
        let lease = host.metadata().and_then(|it| it.maintenance.as_ref());
        let maintenance = host.is_in_maintenance().then(|| CheckJson {
            notes: lease.map_or("", |lease| &lease.reason),
            ..Self::new(host, MAINTENANCE_CHECK, Health::Critical, "in maintenance")
        });
        [membership].into_iter().chain(maintenance).collect()
    }

    /// The member's checks, attributed to one of its services.
    pub(super) fn of_instance(Instance { host, service }: Instance<'a>) -> Vec<Self> {
        let mut checks = Self::of_host(host);
        for check in &mut checks {
            check.service_id = service.name.as_str();
            check.service_name = service.name.as_str();
            check.service_tags = texts(service);
        }
        checks
    }

    fn new(
        host: Host<'a>,
        (check_id, name): (&'static str, &'static str),
        status: Health,
        output: &'static str,
    ) -> Self {
        CheckJson {
            node: host.member.name.as_str(),
            check_id,
            name,
            status: status.as_str(),
            notes: "",
            output,
            service_id: "",
            service_name: "",
            service_tags: Vec::new(),
            r#type: "",
            definition: EmptyObject::new(),
            indexes: IndexesJson::new(host),
        }
    }
}

impl<'a> MemberJson<'a> {
    pub(super) fn new(member: &'a MemberView) -> Self {
        let metadata = member.metadata.as_deref();
        let wire = metadata.map_or((0, 0), |metadata| (metadata.wire.min, metadata.wire.max));
        let address = member.address;
        MemberJson {
            name: member.name.as_str(),
            addr: address.map_or(String::new(), |it| it.ip().to_canonical().to_string()),
            port: address.map_or(0, |address| address.port()),
            tags: metadata.map_or(Tags::new(), |metadata| metadata.tags.clone()),
            status: match member.status {
                Status::Alive | Status::Suspect => 1,
                Status::Left => 3,
                Status::Dead => 4,
            },
            protocol_min: wire.0,
            protocol_max: wire.1,
            protocol_cur: wire.1,
            delegate_min: wire.0,
            delegate_max: wire.1,
            delegate_cur: wire.1,
        }
    }
}

impl<'a> SelfJson<'a> {
    pub(super) fn new(snapshot: &'a Snapshot) -> Self {
        let own = snapshot.members.iter().find(|member| member.local);
        let metadata = own.and_then(|member| member.metadata.as_deref());
        SelfJson {
            config: ConfigJson {
                datacenter: &snapshot.cluster,
                primary_datacenter: &snapshot.cluster,
                node_name: snapshot.local.as_str(),
                node_id: uuid(snapshot.node.node_id),
                revision: "",
                server: false,
                version: env!("CARGO_PKG_VERSION"),
            },
            coord: EmptyObject::new(),
            member: own.map(MemberJson::new),
            meta: metadata.map_or(Tags::new(), |metadata| metadata.tags.clone()),
            stats: EmptyObject::new(),
        }
    }
}

/// The tagged addresses. A member has one address, used for both LAN and WAN.
fn tagged(ip: IpAddr) -> Addresses {
    let names = match ip {
        IpAddr::V4(_) => ["lan", "lan_ipv4", "wan", "wan_ipv4"],
        IpAddr::V6(_) => ["lan", "lan_ipv6", "wan", "wan_ipv6"],
    };
    names.map(|name| (name, ip.to_string())).into()
}

/// A service's tags as Consul-style strings.
fn texts(service: &Service) -> Vec<String> {
    let tags = service.tags.iter();
    tags.map(|(key, value)| tag(key, value, '=')).collect()
}

/// Formats a 64-bit node id as a UUID.
fn uuid(id: NodeId) -> String {
    let (high, low) = (id.0 >> 48, id.0 & 0xffff_ffff_ffff);
    format!("00000000-0000-0000-{high:04x}-{low:012x}")
}
