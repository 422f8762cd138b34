//! `GET /v1/ring/{key}`: the owners of a key.
//!
//! The ring is the consistent hash that assigns an application's keys to members.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::api::Maintenance;
use crate::api::schema::{one_of, schemas};

#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Owners<'a> {
    pub(crate) key: String,
    /// The table's fingerprint. Nodes with the same fingerprint return the same owners.
    #[schema(pattern = "^[0-9a-f]{16}$")]
    pub(crate) fingerprint: String,
    pub(crate) index: u64,
    /// The number of eligible members.
    pub(crate) members: usize,
    /// The primary owner, followed by the replicas.
    pub(crate) owners: Vec<Owner<'a>>,
}

#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Owner<'a> {
    pub(crate) name: String,
    /// The gossip address.
    #[schema(value_type = Option<String>, required)]
    pub(crate) address: Option<SocketAddr>,
    /// A suspect member keeps its keys. An owner is `dead` only if this node is isolated.
    #[schema(value_type = OwnerStatus)]
    pub(crate) status: String,
    /// The member's maintenance window. It keeps its keys meanwhile, even if its host is off.
    #[schema(required)]
    pub(crate) maintenance: Option<Maintenance<'a>>,
    /// The member's `zone` tag.
    #[schema(required)]
    pub(crate) zone: Option<String>,
    /// The address of the requested service on this member.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String)]
    pub(crate) service_address: Option<SocketAddr>,
}

schemas! {
    OwnerStatus = one_of(["alive", "suspect", "dead"]);
}
