//! `GET /v1/self`: a node's identity, state and counters.
//!
//! Among the names of the fields, `sealing` means gossip encryption, a `stream` is a TCP connection, and an `exchange`
//! is the comparison and repair of two member tables.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::api::schema::{one_of, schemas};
use crate::api::{Agreement, Counts, Maintenance, PairCounts, Service, UserTags, schema};

/// Counts by label.
pub(crate) type Numbers = BTreeMap<Cow<'static, str>, u64>;

/// This node's identity, state and counters.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
#[schema(as = Self)]
pub(crate) struct AgentInfo<'a> {
    pub(crate) name: String,
    /// The original name. Present only if it exceeds 63 bytes, in which case `name` is shortened.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) full_name: Option<String>,
    pub(crate) cluster: String,
    #[schema(pattern = "^[0-9a-f]{16}$")]
    pub(crate) node_id: String,
    // Increases when this node restarts.
    pub(crate) generation: u64,
    /// The address of the gossip socket.
    #[schema(value_type = String)]
    pub(crate) bound: SocketAddr,
    /// The gossip address announced to other members.
    #[schema(value_type = Option<String>, required)]
    pub(crate) advertised: Option<SocketAddr>,
    /// The address of the DNS server, if enabled.
    #[schema(value_type = Option<String>, required)]
    pub(crate) dns: Option<SocketAddr>,
    #[schema(value_type = Readiness)]
    pub(crate) readiness: String,
    #[schema(required)]
    pub(crate) conflict: Option<NameConflict>,
    /// Seconds by which this node's clock is ahead of the members' median, or negative if it is
    /// behind. Failure detection does not depend on it.
    pub(crate) clock_skew_s: i32,
    /// Whether this node has lost contact with all other members.
    pub(crate) isolated: bool,
    /// From 0 (healthy) to 8 (timers are always late).
    #[schema(maximum = 8)]
    pub(crate) local_health: u32,
    /// The fraction of probes to alive members that timed out.
    #[schema(minimum = 0, maximum = 1)]
    pub(crate) miss_rate: f64,
    /// When a TCP request from this node last succeeded. One member is probed over TCP each minute,
    /// so an old time while members are alive means that TCP is blocked.
    #[schema(format = DateTime, required)]
    pub(crate) stream_answered: Option<String>,
    #[schema(format = DateTime)]
    pub(crate) started: String,
    pub(crate) uptime_ms: u64,
    /// The rumord version.
    pub(crate) version: String,
    /// The commit that the agent was built from. Absent if the build had no git history.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) commit: Option<String>,
    // The member table's change counter. Indexes of different nodes are not comparable.
    pub(crate) index: u64,
    // A hash of the member table, which is equal on nodes with the same table.
    #[schema(pattern = "^[0-9a-f]{16}$")]
    pub(crate) fingerprint: String,
    pub(crate) counts: Counts,
    #[schema(value_type = schema::Tags)]
    pub(crate) tags: UserTags<'a>,
    pub(crate) services: Vec<Service<'a>>,
    #[schema(required)]
    pub(crate) maintenance: Option<Maintenance<'a>>,
    // How many members have the same table as this node.
    pub(crate) agreement: Agreement,
    // The number of pairs in which one member cannot reach the other.
    pub(crate) unreached_pairs: PairCounts,
    // The updates that gossip is still spreading.
    pub(crate) queued_updates: usize,
    pub(crate) sealing: Encryption,
    pub(crate) detection: Detection,
    pub(crate) counters: Counters,
    /// The last reload. Absent if there has been none since the start.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) reload: Option<Reload>,
    /// One message per service or check in the configuration that is unusable. Absent if there is none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) skipped_definitions: Vec<String>,
    /// The last outcome of each address in the join list. Absent if that is empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) join_attempts: Vec<JoinAttempt>,
}

/// The last attempt to join through one address.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct JoinAttempt {
    /// The address or name as given.
    pub(crate) address: String,
    /// One of the socket addresses that it resolves to.
    #[schema(value_type = Option<String>, required)]
    pub(crate) resolved: Option<SocketAddr>,
    #[schema(value_type = JoinProgress)]
    pub(crate) outcome: String,
    /// The cause and remedy, for people to read.
    pub(crate) detail: String,
    /// The part of `detail` before the remedy. Absent before release 0.11.
    #[schema(nullable = false)]
    pub(crate) cause: Option<String>,
    /// The remedy in `detail`. Absent if there is none, and before release 0.11.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) remedy: String,
}

/// The result of reloading the configuration.
#[derive(Serialize, Deserialize, Clone, Default, Debug, ToSchema)]
pub(crate) struct Reload {
    #[schema(format = DateTime)]
    pub(crate) time: String,
    /// One message per rejected file or setting. Empty if the reload succeeded.
    pub(crate) errors: Vec<String>,
    /// Likely mistakes that did not stop the reload.
    pub(crate) warnings: Vec<String>,
    /// The changed settings that take effect only after a restart.
    pub(crate) needs_restart: Vec<String>,
}

impl Reload {
    /// The errors as one message, if there are any.
    pub(crate) fn failure(&self) -> Option<String> {
        (!self.errors.is_empty()).then(|| format!("reload failed: {}", self.errors.join("; ")))
    }
}

/// The state of gossip encryption.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Encryption {
    /// `off` if there are no keys.
    #[schema(value_type = EncryptionState)]
    pub(crate) mode: String,
    /// The number of installed keys.
    pub(crate) keys: usize,
    /// The id of the key used for encryption.
    #[schema(required)]
    pub(crate) primary: Option<String>,
    /// Whether the keys come from the key file or the gossiped keyring.
    #[schema(value_type = Option<KeySource>, required)]
    pub(crate) source: Option<String>,
    /// Unencrypted frames accepted although keys are installed.
    pub(crate) plain_accepted: u64,
    pub(crate) strangers: Vec<RejectedSource>,
}

/// An address whose frames are rejected because of an encryption mismatch.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct RejectedSource {
    #[schema(value_type = String)]
    pub(crate) address: SocketAddr,
    /// The member at that address, if any.
    #[schema(required)]
    pub(crate) member: Option<String>,
    /// `key`: unknown key. `plain`: not encrypted. `no-key`: encrypted, but this node has no key.
    #[schema(value_type = RejectionReason)]
    pub(crate) reason: String,
    #[schema(minimum = 1)]
    pub(crate) frames: u64,
    #[schema(format = DateTime)]
    pub(crate) since: String,
    #[schema(format = DateTime)]
    pub(crate) last: String,
}

/// Failure detector statistics since this node started.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Detection {
    /// Members that this node itself declared dead.
    pub(crate) deaths: u64,
    /// The median time from a member's last sign of life to being declared dead.
    #[schema(required)]
    pub(crate) p50_ms: Option<u64>,
    #[schema(required)]
    pub(crate) p99_ms: Option<u64>,
    pub(crate) suspicions_raised: u64,
    pub(crate) suspicions_refuted: u64,
    /// Members that were declared dead and returned without restarting.
    pub(crate) false_deaths: u64,
    #[schema(required)]
    pub(crate) last_mistake: Option<FalsePositive>,
}

/// A suspect or dead status that was refuted.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct FalsePositive {
    pub(crate) member: String,
    #[schema(value_type = FailureStatus)]
    pub(crate) status: String,
    pub(crate) lasted_ms: u64,
    #[schema(format = DateTime)]
    pub(crate) ended: String,
}

/// Another process that uses this node's name.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct NameConflict {
    /// This node's address.
    #[schema(value_type = Option<String>, required)]
    pub(crate) address: Option<SocketAddr>,
    /// The other process's address.
    #[schema(value_type = Option<String>, required)]
    pub(crate) other_address: Option<SocketAddr>,
    pub(crate) other_generation: u64,
    /// Equal to `node_id` if the data directory was copied.
    #[schema(pattern = "^[0-9a-f]{16}$")]
    pub(crate) other_node_id: String,
    /// Whether this node has yielded the name. If so, it announces nothing and is not ready.
    pub(crate) silent: bool,
}

/// Protocol counters, nested by label.
#[derive(Serialize, Deserialize, Debug, ToSchema)]
pub(crate) struct Counters {
    /// By direction, kind and transport.
    #[schema(value_type = BTreeMap<String, BTreeMap<String, BTreeMap<String, u64>>>)]
    pub(crate) messages: BTreeMap<Cow<'static, str>, BTreeMap<Cow<'static, str>, Numbers>>,
    /// By direction and transport.
    #[schema(value_type = BTreeMap<String, BTreeMap<String, u64>>)]
    pub(crate) bytes: BTreeMap<Cow<'static, str>, Numbers>,
    // Discarded input, by reason.
    #[schema(value_type = BTreeMap<String, u64>)]
    pub(crate) rejected: Numbers,
    /// By kind and outcome.
    #[schema(value_type = BTreeMap<String, BTreeMap<String, u64>>)]
    pub(crate) probes: BTreeMap<Cow<'static, str>, Numbers>,
    // Suspicions that this node raised, by outcome.
    #[schema(value_type = BTreeMap<String, u64>)]
    pub(crate) suspicions: Numbers,
    pub(crate) refutations: u64,
    /// Outgoing TCP requests that got no reply.
    pub(crate) streams_failed: u64,
    pub(crate) exchanges: u64,
    // Exchanges that transferred nothing, because gossip or another exchange was faster.
    pub(crate) exchanges_needless: u64,
    // How often two different copies of a member's metadata had the same version.
    pub(crate) metadata_conflicts: u64,
    // Items dropped at a limit, by resource.
    #[schema(value_type = BTreeMap<String, u64>)]
    pub(crate) dropped: Numbers,
}

schemas! {
    JoinProgress = one_of(["pending", "joined", "itself", "refused", "unreachable", "unresolvable"]);
    // `clock-ahead`: every join address refused this node's generation as ahead of the clock.
    // `conflict`: another process has this node's name.
    Readiness = one_of(["joining", "clock-ahead", "conflict", "ready", "leaving"]);
    // The steps that enable encryption in a running cluster: `accept` still sends plain text, `send` encrypts but
    // still accepts plain text, and `require` rejects it.
    EncryptionState = one_of(["off", "accept", "send", "require"]);
    KeySource = one_of(["key-file", "ring"]);
    RejectionReason = one_of(["key", "plain", "no-key"]);
    FailureStatus = one_of(["suspect", "dead"]);
}
