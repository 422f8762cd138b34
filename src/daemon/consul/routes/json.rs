//! Nodes, services and checks in Consul's JSON format. No list is ever null.
//!
//! A request with a `filter` builds these values for every candidate, only to read a few fields. They therefore borrow
//! their data, so that building one allocates nothing.
//!
//! A `Host` is a member of the cluster, which Consul calls a node. An instance is *offered* if lookups send it traffic.

use std::borrow::Cow;
use std::collections::{BTreeMap, btree_map};
use std::net::IpAddr;

use serde::{Serialize, Serializer};
use utoipa::ToSchema;

use crate::daemon::consul::definitions::TaggedAddress;
use crate::daemon::services::cluster_catalog::{Catalog, Host, Instance, Versions, address};
use crate::discovery::Candidate;
use crate::json::schema;
use crate::member::{
    Check, CheckRef, Health, InstanceRef, NodeId, ServiceInstance, Status, Tags, Texts,
};
use crate::node::{MemberView, Snapshot};

/// The type of maintenance checks.
pub(super) const MAINTENANCE: &str = Check::DRAIN_KIND;
const NODE_MAINTENANCE_ID: &str = "_node_maintenance";

pub(super) type EmptyObject = BTreeMap<&'static str, &'static str>;

/// A node id that serializes as a UUID.
struct Uuid(NodeId);

/// The tagged addresses. A member has one address, used for both LAN and WAN.
struct Addresses(IpAddr);

/// The address of an instance.
#[derive(Serialize)]
#[serde(untagged)]
enum Address<'a> {
    Own(&'a str),
    /// The node's address, for an instance that was registered without one.
    Node(IpAddr),
}

/// The tags of an instance in the local registry or in the catalog.
#[derive(Clone)]
enum TagList<'a> {
    Local(&'a [String]),
    Catalog(Texts<'a>),
}

/// The metadata of an instance in the local registry or in the catalog, where keys and values alternate.
enum Meta<'a> {
    Local(&'a Tags),
    Catalog(Texts<'a>),
}

/// The entries of that metadata that are tagged addresses.
struct TaggedAddresses<'a>(Meta<'a>);

/// The checks of an instance's member, followed by its own.
struct Checks<'a> {
    instance: Instance<'a>,
    /// Whether other instances take its traffic, although its own checks allow it. Its member may be suspect, be
    /// missing with most of the cluster or have a faulty link, or its lock may have a newer holder.
    is_bypassed: bool,
}

/// A catalog node.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
#[schema(as = ConsulNode)]
pub(super) struct NodeJson<'a> {
    /// The node id, formatted as a UUID.
    #[serde(rename = "ID")]
    #[schema(value_type = String)]
    id: Uuid,
    node: &'a str,
    #[schema(value_type = String)]
    address: IpAddr,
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
    /// The member's version when this agent last saw the entry change. That version increases with
    /// the member's metadata and incarnation.
    modify_index: u64,
}

/// A service instance as it was registered.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
#[schema(as = ConsulLocalService)]
pub(super) struct LocalServiceJson<'a> {
    #[schema(value_type = schema::AlwaysEmpty)]
    kind: &'static str,
    #[serde(rename = "ID")]
    pub(super) id: &'a str,
    service: &'a str,
    #[schema(value_type = Vec<String>)]
    tags: TagList<'a>,
    /// Without an address of its own, the node's address; below `/v1/agent`, an empty string.
    #[schema(value_type = String)]
    address: Address<'a>,
    #[schema(value_type = Object)]
    tagged_addresses: TaggedAddresses<'a>,
    #[schema(value_type = schema::Tags)]
    meta: Meta<'a>,
    port: u16,
    weights: WeightsJson,
    enable_tag_override: bool,
}

/// A service instance in the catalog.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
#[schema(as = ConsulService)]
pub(super) struct ServiceJson<'a> {
    #[serde(flatten)]
    definition: LocalServiceJson<'a>,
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
    #[schema(value_type = String)]
    id: Uuid,
    node: &'a str,
    #[schema(value_type = String)]
    address: IpAddr,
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
    #[schema(value_type = Vec<String>)]
    service_tags: TagList<'a>,
    #[schema(value_type = String)]
    service_address: Address<'a>,
    #[schema(value_type = Object)]
    service_tagged_addresses: TaggedAddresses<'a>,
    service_weights: WeightsJson,
    #[schema(value_type = schema::Tags)]
    service_meta: Meta<'a>,
    service_port: u16,
    service_enable_tag_override: bool,
    #[serde(flatten)]
    indexes: IndexesJson,
}

/// Load-balancing weights, by the state of the checks.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
#[schema(as = ConsulWeights)]
struct WeightsJson {
    passing: u16,
    warning: u16,
}

/// A node with its services.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
#[schema(as = ConsulNodeEntry)]
pub(super) struct NodeEntryJson<'a> {
    node: NodeJson<'a>,
    services: BTreeMap<&'a str, ServiceJson<'a>>,
}

/// A node with a list of its services.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
#[schema(as = ConsulNodeServices)]
pub(super) struct NodeServicesJson<'a> {
    /// Null if the node is unknown.
    #[schema(required)]
    pub(super) node: Option<NodeJson<'a>>,
    pub(super) services: Vec<ServiceJson<'a>>,
}

/// A service instance with its node and checks.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
#[schema(as = ConsulHealth)]
pub(super) struct HealthEntry<'a> {
    node: NodeJson<'a>,
    service: ServiceJson<'a>,
    #[schema(value_type = Vec<CheckJson>)]
    checks: Checks<'a>,
}

/// A health check.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
#[schema(as = ConsulCheck)]
pub(super) struct CheckJson<'a> {
    node: &'a str,
    /// `serfHealth` is passing, warning or critical for an alive, suspect or dead member. In
    /// `health/service`, it passes for a suspect member whose instance is still offered.
    /// `_node_maintenance` exists, and is critical, during maintenance. So is `_suspicion` while
    /// other instances take the traffic of a suspect member, and `_faulty_link` while they take that of a
    /// member whose link is faulty.
    #[serde(rename = "CheckID")]
    #[schema(value_type = schema::ConsulCheckId)]
    pub(super) check_id: &'a str,
    name: &'a str,
    #[schema(value_type = schema::ConsulCheckStatus)]
    pub(super) status: Health,
    notes: &'a str,
    output: Cow<'a, str>,
    #[serde(rename = "ServiceID")]
    service_id: &'a str,
    service_name: &'a str,
    #[schema(value_type = Vec<String>)]
    service_tags: TagList<'a>,
    pub(super) r#type: &'a str,
    #[schema(value_type = Object)]
    definition: EmptyObject,
    #[serde(flatten)]
    indexes: IndexesJson,
}

impl<'a> NodeJson<'a> {
    pub(super) fn new(catalog: Catalog<'a>, host: Host<'a>) -> Self {
        NodeJson {
            id: Uuid(host.member.node_id),
            node: host.member.name.as_str(),
            address: host.ip,
            datacenter: catalog.cluster,
            tagged_addresses: Addresses(host.ip),
            meta: host.tags(),
            indexes: IndexesJson::new(host.member, host.versions().host),
        }
    }
}

impl IndexesJson {
    fn new(member: &MemberView, modify_index: u64) -> Self {
        IndexesJson {
            create_index: member.described_generation().0,
            modify_index,
        }
    }
}

impl WeightsJson {
    fn new(service: InstanceRef<'_>) -> Self {
        WeightsJson {
            passing: service.weight,
            warning: service.warning_weight,
        }
    }
}

impl<'a> LocalServiceJson<'a> {
    pub(super) fn new(service: &'a ServiceInstance) -> Self {
        LocalServiceJson {
            kind: "",
            id: &service.id,
            service: &service.name,
            tags: TagList::Local(&service.tags),
            address: Address::Own(address::of_local(service).unwrap_or_default()),
            tagged_addresses: TaggedAddresses(Meta::Local(&service.meta)),
            meta: Meta::Local(&service.meta),
            port: service.port,
            weights: WeightsJson {
                passing: service.weight,
                warning: service.warning_weight,
            },
            enable_tag_override: service.enable_tag_override,
        }
    }
}

impl<'a> ServiceJson<'a> {
    pub(super) fn new(instance: Instance<'a>) -> Self {
        let service = instance.service();
        ServiceJson {
            definition: LocalServiceJson {
                kind: "",
                id: service.id,
                service: service.name,
                tags: TagList::Catalog(service.tags()),
                address: Address::of(instance.host, service),
                tagged_addresses: TaggedAddresses(Meta::Catalog(service.meta())),
                meta: Meta::Catalog(service.meta()),
                port: service.port,
                weights: WeightsJson::new(service),
                enable_tag_override: service.enable_tag_override,
            },
            indexes: IndexesJson::new(instance.host.member, instance.version()),
        }
    }
}

impl<'a> CatalogServiceJson<'a> {
    pub(super) fn new(catalog: Catalog<'a>, instance: Instance<'a>) -> Self {
        let host = instance.host;
        let service = instance.service();
        CatalogServiceJson {
            id: Uuid(host.member.node_id),
            node: host.member.name.as_str(),
            address: host.ip,
            datacenter: catalog.cluster,
            tagged_addresses: Addresses(host.ip),
            node_meta: host.tags(),
            service_kind: "",
            service_id: service.id,
            service_name: service.name,
            service_tags: TagList::Catalog(service.tags()),
            service_address: Address::of(instance.host, service),
            service_tagged_addresses: TaggedAddresses(Meta::Catalog(service.meta())),
            service_weights: WeightsJson::new(service),
            service_meta: Meta::Catalog(service.meta()),
            service_port: service.port,
            service_enable_tag_override: service.enable_tag_override,
            // The entry shows both the instance and its host, so a change of either modifies it.
            indexes: IndexesJson::new(host.member, instance.version().max(host.versions().host)),
        }
    }
}

impl<'a> NodeEntryJson<'a> {
    pub(super) fn new(list: NodeServicesJson<'a>) -> Option<Self> {
        let services = list.services.into_iter();
        Some(NodeEntryJson {
            node: list.node?,
            services: services
                .map(|service| (service.definition.id, service))
                .collect(),
        })
    }
}

impl<'a> HealthEntry<'a> {
    /// An instance `is_bypassed` if other instances take its traffic, although its checks allow it.
    pub(super) fn new(catalog: Catalog<'a>, instance: Instance<'a>, is_bypassed: bool) -> Self {
        HealthEntry {
            node: NodeJson::new(catalog, instance.host),
            service: ServiceJson::new(instance),
            checks: Checks {
                instance,
                is_bypassed,
            },
        }
    }
}

impl<'a> CheckJson<'a> {
    /// The checks of a member, and of its instances whose health is `least` or worse.
    pub(super) fn all(host: Host<'a>, least: Health) -> impl Iterator<Item = Self> {
        let instances = host.instances_where(move |instance| instance.health() >= least);
        Self::of_host(host).chain(instances.flat_map(Self::of_instance))
    }

    /// An instance's checks. If it has none, its member's checks are attributed to it.
    pub(super) fn own_or_inherited(instance: Instance<'a>) -> Vec<Self> {
        let host = instance.host;
        let service = instance.service();
        if instance.indexed.checks().is_empty() {
            return Self::of_host(host)
                .map(|check| check.for_service(service))
                .collect();
        }
        Self::of_instance(instance).collect()
    }

    /// This node's checks and those of `services`. Consul's `/v1/agent` routes omit `serfHealth`, and so does this.
    pub(super) fn local(
        snapshot: &'a Snapshot,
        node_checks: &'a [Check],
        services: &'a [ServiceInstance],
    ) -> Vec<Self> {
        let Some(member) = snapshot.members.iter().find(|member| member.local) else {
            return Vec::new();
        };
        let own = services
            .iter()
            .flat_map(|service| Self::of_service(member, service));
        let of_node = node_checks
            .iter()
            .map(|check| Self::registered(member, check));
        Self::window(member, node_checks)
            .into_iter()
            .chain(of_node)
            .chain(own)
            .collect()
    }

    /// `serfHealth`, which is Consul's check for the membership status, followed by the maintenance window and the
    /// node checks.
    fn of_host(host: Host<'a>) -> impl Iterator<Item = Self> {
        let (status, output) = match host.status {
            Status::Alive => (Health::Passing, "alive"),
            Status::Suspect => (Health::Warning, "suspected of being dead"),
            Status::Dead if host.member.isolated_verdict => {
                (Health::Critical, "unreachable from this isolated node")
            }
            Status::Dead => (Health::Critical, "dead"),
            Status::Left => (Health::Critical, "has left"),
        };

        // Traefik reads the services again only if a check has changed. The output therefore shows every further fact
        // that decides whether the host's instances are offered.
        let mut output = Cow::from(output);
        // A member that was lost together with most of the cluster may still run, so its instances are tried directly.
        if let Some(doubt) = host.doubt() {
            let text = output.to_mut();
            *text += "; missing, like most of the cluster";
            for ip in &doubt.unreachable {
                *text += &format!("; {ip} accepts no connection");
            }
            for address in &doubt.unreachable_ports {
                *text += &format!("; {address} accepts no connection");
            }
        }
        if host.member.link_fault().is_some() {
            *output.to_mut() += "; its link is faulty";
        }

        let membership = CheckJson {
            output,
            ..Self::new(host.member, "serfHealth", "Serf Health Status", status)
        };
        let versions = host.versions();
        let window = Self::window(host.member, host.checks());
        let registered = host.checks().iter().zip(&versions.node_checks);
        std::iter::once(membership.with_version(versions.status))
            .chain(window.map(|check| check.with_version(versions.maintenance)))
            .chain(registered.map(move |(check, &version)| {
                Self::registered(host.member, check).with_version(version)
            }))
    }

    /// A maintenance window appears as Consul's maintenance check, unless the member's `checks` already have that one.
    fn window(member: &'a MemberView, checks: &[Check]) -> Option<Self> {
        let lease = member
            .metadata
            .as_ref()
            .and_then(|metadata| metadata.maintenance.as_ref());
        let listed = checks.iter().any(|check| check.id == NODE_MAINTENANCE_ID);
        (member.maintenance_until.is_some() && !listed).then(|| CheckJson {
            notes: lease.map_or("", |lease| &lease.reason),
            output: "in maintenance".into(),
            r#type: MAINTENANCE,
            ..Self::new(
                member,
                NODE_MAINTENANCE_ID,
                "Node Maintenance Mode",
                Health::Critical,
            )
        })
    }

    /// The critical check that makes clients avoid a bypassed instance of a running member.
    fn bypass(instance: Instance<'a>) -> Self {
        let host = instance.host;
        let service = instance.service();
        let (id, name, cause) = match host.status {
            Status::Alive if instance.is_marked() => {
                ("_faulty_link", "Faulty Link", "its link is faulty")
            }
            // The instance is offered under a lock, and that lock has a newer holder.
            Status::Alive if instance.lease().is_some() => {
                ("_former_holder", "Former Holder", Instance::SUPERSEDED)
            }
            _ => ("_suspicion", "Suspicion", "suspected of being dead"),
        };
        let check = CheckJson {
            output: format!("{cause}; other instances are available").into(),
            ..Self::new(host.member, id, name, Health::Critical)
        };
        check
            .for_service(service)
            .with_version(host.versions().status)
    }

    pub(super) fn of_instance(instance: Instance<'a>) -> impl Iterator<Item = Self> {
        let member = instance.host.member;
        let service = instance.service();
        service
            .checks
            .iter()
            .map(move |check| Self::registered(member, check).for_service(service))
            .zip(instance.check_versions())
            .map(|(check, &version)| check.with_version(version))
    }

    fn with_version(mut self, version: u64) -> Self {
        self.indexes.modify_index = version;
        self
    }

    fn of_service(
        member: &'a MemberView,
        service: &'a ServiceInstance,
    ) -> impl Iterator<Item = Self> {
        let checks = service.checks.iter();
        checks.map(move |check| CheckJson {
            service_id: &service.id,
            service_name: &service.name,
            service_tags: TagList::Local(&service.tags),
            ..Self::registered(member, check)
        })
    }

    fn for_service(self, service: InstanceRef<'a>) -> Self {
        CheckJson {
            service_id: service.id,
            service_name: service.name,
            service_tags: TagList::Catalog(service.tags()),
            ..self
        }
    }

    fn registered(member: &'a MemberView, check: impl Into<CheckRef<'a>>) -> Self {
        let check = check.into();
        CheckJson {
            notes: check.notes,
            output: check.output.into(),
            r#type: match check.kind {
                // This is Consul's name for a check that runs a command.
                "command" => "script",
                kind => kind,
            },
            ..Self::new(member, check.id, check.name, check.status)
        }
    }

    fn new(member: &'a MemberView, check_id: &'a str, name: &'a str, status: Health) -> Self {
        CheckJson {
            node: member.name.as_str(),
            check_id,
            name,
            status,
            notes: "",
            output: "".into(),
            service_id: "",
            service_name: "",
            service_tags: TagList::Local(&[]),
            r#type: "",
            definition: EmptyObject::new(),
            indexes: IndexesJson::new(member, Versions::latest(member)),
        }
    }
}

impl<'a> Address<'a> {
    fn of(host: Host<'_>, service: InstanceRef<'a>) -> Self {
        address::of(service).map_or(Address::Node(host.ip), Address::Own)
    }
}

impl Serialize for Checks<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let instance = self.instance;

        // Clients select instances themselves, and disagree on warnings: Traefik routes to them, and consul-template
        // does not. `serfHealth` therefore passes for every instance that rumord offers, even on a suspect member.
        // An instance without a `tier` is never offered.
        let mut of_host = CheckJson::of_host(instance.host);
        let mut membership = of_host.next();
        if let Some(check) = &mut membership
            && instance.tier().is_some()
            && !self.is_bypassed
        {
            check.status = Health::Passing;
        }

        // A dead member's `serfHealth` is critical already.
        let needs_critical_check = self.is_bypassed && instance.host.status.is_active();
        let bypass = needs_critical_check.then(|| CheckJson::bypass(instance));
        let own = CheckJson::of_instance(instance).chain(bypass);
        serializer.collect_seq(membership.into_iter().chain(of_host).chain(own))
    }
}

impl Serialize for TagList<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Local(tags) => tags.serialize(serializer),
            Self::Catalog(tags) => serializer.collect_seq(tags.clone()),
        }
    }
}

impl Meta<'_> {
    fn entries(&self) -> impl Iterator<Item = (&str, &str)> {
        // One of the two iterators is empty. Chaining them gives both variants one type without a box.
        let (local, encoded) = match self {
            Self::Local(meta) => (meta.iter(), Texts::default()),
            Self::Catalog(meta) => (btree_map::Iter::default(), meta.clone()),
        };
        local
            .map(|(key, value)| (key.as_str(), value.as_str()))
            .chain(encoded.pairs())
    }
}

impl Serialize for Meta<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // rumord stores tagged addresses, and an address that is arbitrary text, in the meta. They have fields of their
        // own here.
        let entries = self.entries().filter(|&(key, _)| key != address::META_KEY);
        serializer.collect_map(entries.filter(|&entry| TaggedAddress::from_meta(entry).is_none()))
    }
}

impl Serialize for TaggedAddresses<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.entries().filter_map(TaggedAddress::from_meta))
    }
}

impl Serialize for Addresses {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let names = match self.0 {
            IpAddr::V4(_) => ["lan", "lan_ipv4", "wan", "wan_ipv4"],
            IpAddr::V6(_) => ["lan", "lan_ipv6", "wan", "wan_ipv6"],
        };
        serializer.collect_map(names.map(|name| (name, self.0)))
    }
}

impl Serialize for Uuid {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&uuid(self.0))
    }
}

/// Formats a 64-bit node id as a UUID.
pub(super) fn uuid(id: NodeId) -> String {
    let (high, low) = (id.0 >> 48, id.0 & 0xffff_ffff_ffff);
    format!("00000000-0000-0000-{high:04x}-{low:012x}")
}
