//! `/v1/agent` and `/v1/status`: this agent and the members that it knows.

use axum::extract::State;
use serde::Serialize;
use serde_json::{Value, json};
use utoipa::ToSchema;

use super::doc::{consul_doc, filterable_doc, with_datacenter};
use super::json::{EmptyObject, uuid};
use super::lookup::{answer_now, answer_with};
use super::query::check_datacenter;
use super::{Answer, ConsulQuery};
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::openapi::{Operation, string, strings};
use crate::daemon::http::route::Route;
use crate::daemon::http::state::App;
use crate::daemon::services::cluster_catalog::Catalog;
use crate::json::schema;
use crate::member::{Metadata, ServiceSet, Status, Tags};
use crate::node::{MemberView, Snapshot};

/// The release of Consul whose discovery API is served. Nomad requires at least this one.
const API_LEVEL: &str = "1.8.0";

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/agent/self", agent_self, agent_self_doc),
        Route::get("/v1/agent/members", agent_members, agent_members_doc),
        Route::get("/v1/status/leader", leader, leader_doc),
        Route::get("/v1/status/peers", peers, peers_doc),
    ]
}

async fn agent_self(State(app): State<App>) -> Answer {
    answer_now(&app, &SelfJson::new(&app.node.snapshot()))
}

fn agent_self_doc() -> Operation {
    consul_doc("consulAgentSelf", "get this agent")
        .without_input()
        .json::<SelfJson<'_>>(200, "This agent.")
}

async fn agent_members(State(app): State<App>, parameters: Parameters) -> Answer {
    let query = ConsulQuery::local(&parameters, &["filter"])?;
    // Like Consul's client agents, this one belongs to no WAN pool.
    let is_lan = !parameters.flag("wan")?;
    let snapshot = app.node.snapshot();
    let answer = answer_with(&app, query.lane(), move |output| {
        let filter = query.selector(output.meter)?;
        let members = snapshot.members.iter().filter(|_| is_lan);
        output.list(filter.select(members.map(|member| MemberJson::new(member, &snapshot.cluster))))
    });
    answer.await
}

fn agent_members_doc() -> Operation {
    filterable_doc("consulAgentMembers", "list members")
        .flag("wan", "Lists the WAN pool, which is always empty.")
        .json_list::<MemberJson<'_>>(200, "All members, including those that have left.")
}

async fn leader(State(app): State<App>, query: Parameters) -> Answer {
    check_datacenter(&query, &app.node.snapshot())?;
    answer_now(&app, &leader_address(&app).unwrap_or_default())
}

fn leader_doc() -> Operation {
    with_datacenter(consul_doc("consulLeader", "get the leader"))
        .response(
            200,
            "This node's gossip address, or an empty string if it is not ready.",
        )
        .content(200, "application/json", string())
}

async fn peers(State(app): State<App>, query: Parameters) -> Answer {
    check_datacenter(&query, &app.node.snapshot())?;
    answer_now(&app, &leader_address(&app).as_slice())
}

fn peers_doc() -> Operation {
    with_datacenter(consul_doc("consulPeers", "list the servers"))
        .response(200, "This node's gossip address, if it is ready.")
        .content(200, "application/json", strings())
}

/// Clients ask for the leader to learn whether the catalog is available, so every agent that can
/// serve it names itself.
fn leader_address(app: &App) -> Option<String> {
    let view = app.view();
    let catalog = Catalog::of(&view)?;
    // A leaving agent has moved itself to the withdrawn part of the catalog, but still answers lookups.
    let own = catalog
        .withdrawn()
        .unwrap_or(catalog)
        .hosts()
        .find(|host| host.member.local)?;
    Some(own.member.address?.to_string())
}

/// A member of the gossip pool.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
#[schema(as = ConsulMember)]
struct MemberJson<'a> {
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
struct SelfJson<'a> {
    config: ConfigJson<'a>,
    #[schema(value_type = Object)]
    coord: EmptyObject,
    #[schema(required)]
    member: Option<MemberJson<'a>>,
    #[schema(value_type = schema::Tags)]
    meta: Tags,
    #[schema(value_type = Object)]
    stats: Value,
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
    /// The level of Consul's API.
    version: &'static str,
    /// The version of this agent.
    rumord_version: &'static str,
}

impl<'a> MemberJson<'a> {
    fn new(member: &'a MemberView, cluster: &str) -> Self {
        let metadata = member.metadata.as_deref();
        let (wire_min, wire_max) =
            metadata.map_or((0, 0), |metadata| (metadata.wire.min, metadata.wire.max));
        let address = member.address;

        let mut tags = metadata.map_or(Tags::new(), Metadata::user_tags);
        // `consul members` prints these. A member's own tags take precedence.
        let version = wire_max.to_string();
        for (key, value) in [
            ("role", "node"),
            ("dc", cluster),
            ("build", "rumord"),
            ("vsn", &version),
        ] {
            tags.entry(key.into()).or_insert_with(|| value.into());
        }

        MemberJson {
            name: member.name.as_str(),
            addr: address.map_or(String::new(), |address| {
                address.ip().to_canonical().to_string()
            }),
            port: address.map_or(0, |address| address.port()),
            tags,
            status: match member.status {
                Status::Alive | Status::Suspect => 1,
                Status::Left => 3,
                Status::Dead => 4,
            },
            // Consul's two kinds of protocol version both show rumord's wire version.
            protocol_min: wire_min,
            protocol_max: wire_max,
            protocol_cur: wire_max,
            delegate_min: wire_min,
            delegate_max: wire_max,
            delegate_cur: wire_max,
        }
    }
}

impl<'a> SelfJson<'a> {
    fn new(snapshot: &'a Snapshot) -> Self {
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
                version: API_LEVEL,
                rumord_version: env!("CARGO_PKG_VERSION"),
            },
            coord: EmptyObject::new(),
            member: own.map(|own| MemberJson::new(own, &snapshot.cluster)),
            meta: metadata.map_or(Tags::new(), Metadata::user_tags),
            stats: stats(
                snapshot,
                &metadata.map(Metadata::service_set).unwrap_or_default(),
            ),
        }
    }
}

/// The sections that `consul info` prints. All values are strings.
fn stats(snapshot: &Snapshot, services: &ServiceSet) -> Value {
    let instances = services.instances();
    let checks: usize = instances.iter().map(|instance| instance.checks.len()).sum();
    let count = |status| {
        let members = snapshot.members.iter();
        members
            .filter(|member| member.status == status)
            .count()
            .to_string()
    };

    json!({
        "agent": {
            "services": instances.len().to_string(),
            "checks": (checks + services.node_checks().len()).to_string(),
        },
        "build": {"version": env!("CARGO_PKG_VERSION")},
        "serf_lan": {
            "members": snapshot.members.len().to_string(),
            "failed": count(Status::Dead),
            "left": count(Status::Left),
        },
    })
}
