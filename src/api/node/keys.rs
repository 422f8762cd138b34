//! `/v1/keys`: the keyring, without key material.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::api::schema::{one_of, schemas};

/// The keyring and its distribution across the cluster.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Keys {
    /// This node's gossip encryption mode.
    #[schema(value_type = Option<EncryptionMode>, required)]
    pub(crate) sealing: Option<String>,
    /// The id of the key used for encryption.
    #[schema(pattern = "^[0-9a-f]{16}$")]
    pub(crate) primary: String,
    /// Alive members, including this node.
    #[schema(minimum = 1)]
    pub(crate) members: usize,
    /// Members that did not report their keys.
    pub(crate) silent: Vec<String>,
    pub(crate) keys: Vec<Key>,
    /// Present if a change has taken effect, but this agent has not saved it yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) warning: Option<String>,
}

impl Keys {
    /// The warning of a key change or reload whose write is unfinished.
    pub(crate) const UNSAVED: &str = "the agent has not saved its keyring yet, and a restart could \
        undo the change; check its disk, and repeat the command until this warning is gone";
}

#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Key {
    #[schema(pattern = "^[0-9a-f]{16}$")]
    pub(crate) id: String,
    pub(crate) primary: bool,
    /// Members that have the key installed.
    pub(crate) held_by: usize,
    /// Members that encrypt with the key.
    pub(crate) used_by: usize,
    /// Members that reported not having the key.
    pub(crate) missing_at: Vec<String>,
}

schemas! {
    EncryptionMode = one_of(["accept", "send", "require"]);
}
