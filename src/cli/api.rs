//! The parts of the HTTP API's responses that the commands use.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;

use super::client::Client;
use super::{EXIT_FAILED, Failure};
use crate::member::Attribute;

/// The member table.
#[derive(Deserialize, Clone, Debug)]
pub(super) struct Table {
    /// The cluster's name.
    #[serde(default)]
    pub(super) cluster: String,
    /// Grows with every change.
    pub(super) index: u64,
    /// Counts for the whole table, ignoring filters.
    pub(super) counts: Counts,
    /// Sorted by name.
    pub(super) members: Vec<Member>,
}

/// Members by status.
#[derive(Deserialize, Clone, Copy, Debug)]
pub(super) struct Counts {
    pub(super) alive: usize,
    pub(super) suspect: usize,
    pub(super) dead: usize,
    pub(super) left: usize,
}

/// One member.
#[derive(Deserialize, Clone, Debug)]
pub(super) struct Member {
    pub(super) name: String,
    /// The original name, if `name` was shortened.
    pub(super) full_name: Option<String>,
    pub(super) address: Option<String>,
    pub(super) status: String,
    pub(super) generation: u64,
    pub(super) incarnation: u64,
    pub(super) phi: f64,
    pub(super) rtt_ms: Option<f64>,
    pub(super) since: String,
    pub(super) tags: BTreeMap<String, String>,
    /// Whether it is the agent's own node.
    #[serde(default)]
    pub(super) local: bool,
    #[serde(default)]
    pub(super) services: Vec<Service>,
    /// Whether this node declared the member dead while isolated itself.
    #[serde(default)]
    pub(super) isolated_verdict: bool,
    /// The active maintenance window.
    #[serde(default)]
    pub(super) maintenance: Option<Maintenance>,
    /// The newest wire version that the member supports.
    #[serde(default)]
    pub(super) wire_version: Option<u8>,
}

/// A service of a member.
#[derive(Deserialize, Clone, Debug)]
pub(super) struct Service {
    pub(super) name: String,
    pub(super) port: u16,
}

/// A maintenance window.
#[derive(Deserialize, Clone, Debug)]
pub(super) struct Maintenance {
    pub(super) until: String,
}

/// The agent's own node.
#[derive(Deserialize, Clone, Debug)]
pub(super) struct AgentInfo {
    pub(super) name: String,
    pub(super) cluster: String,
    /// The gossip listen address.
    pub(super) bound: String,
    pub(super) readiness: String,
    pub(super) version: String,
    pub(super) clock_skew_s: i64,
    pub(super) isolated: bool,
    pub(super) local_health: u64,
    pub(super) agreement: Agreement,
    pub(super) unreached_pairs: PairCounts,
    pub(super) sealing: Sealing,
    pub(super) counters: Counters,
}

/// Counters since the agent started.
#[derive(Deserialize, Clone, Debug)]
pub(super) struct Counters {
    /// Messages that were dropped, by reason.
    pub(super) rejected: BTreeMap<String, u64>,
}

/// The number of member pairs that cannot reach each other, by transport.
#[derive(Deserialize, Clone, Copy, Debug)]
pub(super) struct PairCounts {
    pub(super) datagram: usize,
    pub(super) stream: usize,
}

/// The state of gossip encryption.
#[derive(Deserialize, Clone, Debug)]
pub(super) struct Sealing {
    /// `off` without keys.
    pub(super) mode: String,
    /// The ID of the primary key.
    pub(super) primary: Option<String>,
    pub(super) strangers: Vec<RejectedSource>,
}

/// A source whose messages are rejected because of an encryption mismatch.
#[derive(Deserialize, Clone, Debug)]
pub(super) struct RejectedSource {
    pub(super) address: String,
    /// The member at that address, if any.
    pub(super) member: Option<String>,
    /// `key`, `plain` or `no-key`.
    pub(super) reason: String,
}

/// Convergence of the members' tables.
#[derive(Deserialize, Clone, Debug)]
pub(super) struct Agreement {
    pub(super) alive: usize,
    pub(super) agree: usize,
    pub(super) laggards: Vec<String>,
    pub(super) converged: bool,
    pub(super) fingerprint: String,
}

impl Member {
    /// The unshortened name. Older agents report it only as a reserved tag.
    pub(super) fn display_name(&self) -> &str {
        let tag = || self.tags.get(Attribute::FullName.key());
        self.full_name.as_ref().or_else(tag).unwrap_or(&self.name)
    }
}

impl Counts {
    /// All listed members.
    pub(super) const fn total(self) -> usize {
        self.alive + self.suspect + self.dead + self.left
    }
}

impl Client {
    /// Waits up to `wait` for the table to change from index `after`. Index 0 returns immediately.
    ///
    /// # Errors
    /// The agent is unreachable or returned an error.
    pub(super) fn table(&self, after: u64, wait: Duration) -> Result<Table, Failure> {
        self.get_blocking("/v1/members", &blocking(after, wait), wait)
    }

    /// Waits up to `wait` for the cluster to converge, and returns its state.
    ///
    /// # Errors
    /// The agent is unreachable or returned an error.
    pub(super) fn agreement(&self, wait: Duration) -> Result<Agreement, Failure> {
        let query = [("wait", format!("{}ms", wait.as_millis()))];
        self.get_blocking("/v1/agreement", &query, wait)
    }
}

/// Deserialises a response body.
///
/// # Errors
/// The body has an unexpected shape.
pub(super) fn read<'a, T: Deserialize<'a>>(body: &'a Value) -> Result<T, Failure> {
    T::deserialize(body).map_err(|error| {
        let message = format!("unexpected response ({error}); check --http");
        Failure::new(EXIT_FAILED, message)
    })
}

/// The query parameters of a blocking read.
pub(super) fn blocking(after: u64, wait: Duration) -> Vec<(&'static str, String)> {
    vec![
        ("index", after.to_string()),
        ("wait", format!("{}ms", wait.as_millis())),
    ]
}
