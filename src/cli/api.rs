//! Requests and helpers for the responses that several commands use.

use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;

use super::client::Client;
use super::{EXIT_FAILED, Failure};
use crate::api::{self, Agreement, Counts};
use crate::daemon::problems::reason;
use crate::member::Health;

// Responses that were read own their text.
pub(super) type AgentInfo = api::AgentInfo<'static>;
pub(super) type Instance = api::ServiceInstance<'static>;
pub(super) type Member = api::Member<'static>;
pub(super) type Table = api::Table<'static>;

impl Member {
    /// The unshortened name.
    pub(super) fn display_name(&self) -> &str {
        self.full_name.as_deref().unwrap_or(&self.name)
    }
}

impl Instance {
    /// The health. A state that only a newer agent knows counts as a warning.
    pub(super) fn severity(&self) -> Health {
        self.health.parse().unwrap_or(Health::Warning)
    }

    /// The health as people read it.
    pub(super) fn state(&self) -> &str {
        if self.drained {
            "drained"
        } else {
            &self.health
        }
    }

    /// The reason as people read it.
    pub(super) fn brief_reason(&self) -> String {
        match self.link_fault.as_deref().map(link_fault) {
            Some(fault) if self.reason.is_empty() && self.avoided => {
                format!("avoided: the member's link {fault}")
            }
            Some(fault) if self.reason.is_empty() => format!("the member's link {fault}"),
            _ => reason::brief(&self.reason, &self.id),
        }
    }
}

/// Says what a link with this `fault` does.
pub(super) fn link_fault(fault: &str) -> &'static str {
    match fault {
        "loss" => "loses packets",
        "outages" => "keeps dropping out",
        _ => "is faulty",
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

    /// Whether a member has the tag `key`. True if the table cannot be read, so that the key is
    /// used as it was written.
    pub(super) fn is_tag_key(&self, key: &str) -> bool {
        let table = self.table(0, Duration::ZERO).ok();
        table.is_none_or(|table| table.members.iter().any(|it| it.tags.contains_key(key)))
    }

    /// Waits up to `wait` for the cluster to converge, and returns its state.
    ///
    /// # Errors
    /// The agent is unreachable or returned an error.
    pub(super) fn agreement(
        &self,
        wait: Duration,
        checkpoint: Option<u64>,
    ) -> Result<Agreement, Failure> {
        let mut query = vec![("wait", format!("{}ms", wait.as_millis()))];
        query.extend(checkpoint.map(|index| ("checkpoint", index.to_string())));
        self.get_blocking("/v1/agreement", &query, wait)
    }
}

impl Agreement {
    /// Whether the wait has succeeded.
    pub(super) fn is_reached(&self) -> bool {
        self.converged || self.checkpoint.as_ref().is_some_and(|it| it.reached)
    }

    /// The members that the wait still needs.
    pub(super) fn awaited(&self) -> &[String] {
        self.checkpoint
            .as_ref()
            .map_or(&self.laggards, |it| &it.laggards)
    }

    /// The number of members that have confirmed.
    pub(super) fn confirmed(&self) -> usize {
        (self.agree + self.laggards.len()).saturating_sub(self.awaited().len())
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
