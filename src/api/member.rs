//! Cluster members, as the HTTP API shows them.
//!
//! Followers read these types too. A follower is a program that reads the member table from an agent, instead of
//! joining the cluster. The table's index is the change counter that a long poll waits on, so a field that changes
//! without advancing it wakes nobody. A node is isolated if it cannot reach any peer.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Deref;

use serde::{Deserialize, Serialize, Serializer};

use super::shared_with_followers;
use crate::member::metadata::tags;
use crate::member::{SharedTags, Tags};

shared_with_followers! {
    /// A cluster member.
    #[derive(Serialize, Deserialize, Clone, Debug)]
    pub(crate) struct Member<'a> {
        pub(crate) name: Cow<'a, str>,
        /// The original name. Present only if it exceeds 63 bytes, in which case `name` is shortened.
        #[serde(skip_serializing_if = "Option::is_none")]
        #[schema(nullable = false)]
        pub(crate) full_name: Option<Cow<'a, str>>,
        /// The gossip address. Null until the member's metadata has arrived.
        #[schema(value_type = Option<String>, required)]
        pub(crate) address: Option<SocketAddr>,
        #[schema(value_type = crate::api::schema::Status)]
        pub(crate) status: Cow<'static, str>,
        /// Whether this is the node that served the request.
        #[serde(default)]
        #[schema(required)]
        pub(crate) local: bool,
        /// Increases when the member restarts.
        pub(crate) generation: u64,
        /// The heartbeat counter. Changes without advancing the table's index.
        #[serde(default)]
        #[schema(required)]
        pub(crate) version: u64,
        /// Increases when the member refutes a suspicion.
        #[serde(default)]
        #[schema(required)]
        pub(crate) incarnation: u32,
        /// The suspicion level, on a log10 scale. Changes without advancing the table's index.
        #[serde(default)]
        #[schema(minimum = 0, maximum = 1000000, required)]
        pub(crate) phi: f64,
        /// The smoothed round-trip time. Changes without advancing the table's index.
        #[schema(required)]
        pub(crate) rtt_ms: Option<f64>,
        /// When this node learned of the current status.
        #[serde(default)]
        #[schema(format = DateTime, required)]
        pub(crate) since: String,
        #[schema(value_type = crate::api::schema::Tags)]
        pub(crate) tags: UserTags<'a>,
        /// At most one instance per service, and none with a critical check. `GET /v1/services` lists
        /// all instances.
        pub(crate) services: Vec<Service<'a>>,
        /// Encoded data for followers, such as the instances and checks if `services` is only a summary.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        #[schema(value_type = crate::api::schema::Tags)]
        pub(crate) attributes: BTreeMap<Cow<'static, str>, Cow<'a, str>>,
        #[schema(required)]
        pub(crate) maintenance: Option<Maintenance<'a>>,
        /// Present if the member is ephemeral: the seconds after its death or leave at which it is
        /// forgotten.
        #[serde(skip_serializing_if = "Option::is_none")]
        #[schema(nullable = false)]
        pub(crate) ephemeral_s: Option<u64>,
        /// The newest wire protocol version that the member supports.
        #[schema(required)]
        pub(crate) wire_version: Option<u8>,
        /// Present if the member is shown as dead only because this node is isolated.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        #[schema(value_type = crate::api::schema::AlwaysTrue)]
        pub(crate) isolated_verdict: bool,
        /// Present if the member was loaded from the store and has not been seen since this node
        /// started. It is shown as dead on this node only.
        #[serde(skip_serializing_if = "Option::is_none")]
        #[schema(value_type = crate::api::schema::StoredRule)]
        pub(crate) rule: Option<Cow<'static, str>>,
    }

    /// An active maintenance window. The member is not declared dead before it ends.
    #[derive(Serialize, Deserialize, Clone, Debug)]
    pub(crate) struct Maintenance<'a> {
        #[serde(default)]
        #[schema(format = DateTime, required)]
        pub(crate) until: String,
        #[serde(default)]
        #[schema(required)]
        pub(crate) reason: Cow<'a, str>,
    }

    /// A service that a member offers.
    #[derive(Serialize, Deserialize, Clone, Debug)]
    pub(crate) struct Service<'a> {
        pub(crate) name: Cow<'a, str>,
        #[schema(minimum = 1, maximum = 65535)]
        pub(crate) port: u16,
        #[schema(value_type = crate::api::schema::Tags)]
        pub(crate) tags: Cow<'a, Tags>,
    }
}

/// A member's tags, which serialise as their owner set them. Gossip carries rumord's own data in reserved tags, and
/// escapes the keys that its format does not allow. `tags::unescape` omits the former and restores the latter.
#[derive(Deserialize, Clone, Debug, Default)]
#[serde(from = "Tags")]
pub(crate) struct UserTags<'a>(pub(crate) Cow<'a, SharedTags>);

impl From<Tags> for UserTags<'_> {
    fn from(tags: Tags) -> Self {
        UserTags(Cow::Owned(tags.into()))
    }
}

impl Serialize for UserTags<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(tags::unescape(self))
    }
}

impl Deref for UserTags<'_> {
    type Target = SharedTags;

    fn deref(&self) -> &SharedTags {
        &self.0
    }
}
