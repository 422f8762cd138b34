//! Requests and helpers for the responses that several commands use.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use super::Client;
use crate::api;
use crate::api::{Agreement, Counts, describe_drain};
use crate::cli::{EXIT_FAILED, Failure};
use crate::member::Health;

/// The most names in a filter. Proxies limit the length of a URL.
const FILTER_NAMES_MAX: usize = 50;

// Responses that were read own their text.
pub(crate) type AgentInfo = api::AgentInfo<'static>;
pub(crate) type Instance = api::ServiceInstance<'static>;
pub(crate) type Member = api::Member<'static>;
pub(crate) type Table = api::Table<'static>;

/// A value together with the JSON that it was read from. JSON output prints the latter, which keeps the
/// fields that only a newer agent knows.
pub(crate) struct WithJson<T> {
    pub(crate) value: T,
    pub(crate) json: Value,
}

impl<T: DeserializeOwned> WithJson<T> {
    /// # Errors
    /// As [`read`].
    pub(crate) fn read(json: Value) -> Result<Self, Failure> {
        let value = read(&json)?;
        Ok(WithJson { value, json })
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for WithJson<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let json = Value::deserialize(deserializer)?;
        let value = T::deserialize(&json).map_err(D::Error::custom)?;
        Ok(WithJson { value, json })
    }
}

impl Member {
    /// The unshortened name.
    pub(crate) fn display_name(&self) -> &str {
        self.full_name.as_deref().unwrap_or(&self.name)
    }
}

impl Instance {
    /// The health. A state that only a newer agent knows counts as a warning.
    pub(crate) fn severity(&self) -> Health {
        self.health.parse().unwrap_or(Health::Warning)
    }

    /// The health as people read it.
    pub(crate) fn state(&self) -> &str {
        if self.drained {
            "drained"
        } else {
            &self.health
        }
    }

    /// The reason as people read it. An instance without a reason of its own shows the fault of its member's network
    /// link, if any. `avoided` means that lookups leave the instance out because of that fault.
    pub(crate) fn brief_reason(&self) -> String {
        match self.link_fault.as_deref().map(link_fault) {
            Some(fault) if self.reason.is_empty() && self.avoided => {
                format!("avoided: the member's link {fault}")
            }
            Some(fault) if self.reason.is_empty() => format!("the member's link {fault}"),
            _ => self
                .drain_note
                .as_deref()
                .map_or_else(|| self.reason.clone(), describe_drain),
        }
    }
}

/// Says what a link with this `fault` does.
pub(crate) fn link_fault(fault: &str) -> &'static str {
    match fault {
        "loss" => "loses packets",
        "outages" => "keeps dropping out",
        _ => "is faulty",
    }
}

impl Counts {
    /// All listed members.
    pub(crate) const fn total(self) -> usize {
        self.alive + self.suspect + self.dead + self.left
    }
}

impl Client {
    /// Waits up to `wait` for the member table's index, its change counter, to move on from `after`. Index 0 returns
    /// immediately.
    ///
    /// # Errors
    /// The agent is unreachable or returned an error.
    pub(crate) fn table(&self, after: u64, wait: Duration) -> Result<Table, Failure> {
        self.get_blocking("/v1/members", &blocking(after, wait), wait)
    }

    /// Like [`Client::table`], for the index and the counts alone.
    ///
    /// # Errors
    /// The agent is unreachable or returned an error.
    pub(crate) fn counts(&self, after: u64, wait: Duration) -> Result<(u64, Counts), Failure> {
        // The index and the counts ignore the filter, so a filter for an arbitrary name keeps the response small.
        let mut query = blocking(after, wait);
        query.push(("name", "-".into()));
        let table: Table = self.get_blocking("/v1/members", &query, wait)?;
        Ok((table.index, table.counts))
    }

    /// The members with these `names` that match `filter`.
    ///
    /// # Errors
    /// The agent is unreachable or returned an error.
    pub(crate) fn members_named<'a>(
        &self,
        names: impl IntoIterator<Item = &'a str>,
        filter: &[(&str, String)],
    ) -> Result<Vec<Member>, Failure> {
        let names = BTreeSet::from_iter(names);
        let mut query = filter.to_vec();
        match names.len() {
            0 => return Ok(Vec::new()),
            1..=FILTER_NAMES_MAX => query.extend(names.iter().map(|&name| ("name", name.into()))),
            // With more names, all members are read and the names are matched below.
            _ => {}
        }

        let mut members = Vec::new();
        self.each_member(&query, |member| {
            if names.contains(&*member.name) {
                members.push(member);
            }
        })?;
        Ok(members)
    }

    /// Whether a member has the tag `key`. True if the table cannot be read, so that the key is
    /// used as it was written.
    pub(crate) fn is_tag_key(&self, key: &str) -> bool {
        let search = |filter: &[(&str, String)]| -> Result<bool, Failure> {
            let mut is_found = false;
            self.each_member(filter, |member| is_found |= member.tags.contains_key(key))?;
            Ok(is_found)
        };
        // The agent rejects some keys as a filter. The whole table is searched for those.
        let filtered = search(&[("tag", key.to_owned())]);
        filtered.or_else(|_| search(&[])).unwrap_or(true)
    }

    fn each_member(
        &self,
        filter: &[(&str, String)],
        on_member: impl FnMut(Member),
    ) -> Result<(), Failure> {
        let rest = self.get_items("/v1/members", filter, Duration::ZERO, "members", on_member)?;
        // The other fields are parsed only to check that the response is a member table.
        read::<Table>(&rest).map(drop)
    }

    /// Waits up to `wait` for the cluster to converge, and returns its state. With a `checkpoint`, it is enough that
    /// all members have caught up with that index of the agent's table.
    ///
    /// # Errors
    /// The agent is unreachable or returned an error.
    pub(crate) fn agreement(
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
    pub(crate) fn is_reached(&self) -> bool {
        self.converged
            || self
                .checkpoint
                .as_ref()
                .is_some_and(|checkpoint| checkpoint.reached)
    }

    /// The members that the wait still needs: those behind the checkpoint if there is one, and otherwise those not yet
    /// known to have the agent's table.
    pub(crate) fn awaited(&self) -> &[String] {
        self.checkpoint
            .as_ref()
            .map_or(&self.laggards, |checkpoint| &checkpoint.laggards)
    }

    /// The number of members that the wait no longer needs.
    pub(crate) fn confirmed(&self) -> usize {
        let all_members = self.agree + self.laggards.len();
        all_members.saturating_sub(self.awaited().len())
    }
}

/// Deserialises a response body.
///
/// # Errors
/// The body has an unexpected shape.
pub(crate) fn read<'a, T: Deserialize<'a>>(body: &'a Value) -> Result<T, Failure> {
    T::deserialize(body).map_err(|error| {
        let message = format!("unexpected response ({error}); check --http");
        Failure::new(EXIT_FAILED, message)
    })
}

/// The query parameters of a blocking read.
pub(crate) fn blocking(after: u64, wait: Duration) -> Vec<(&'static str, String)> {
    vec![
        ("index", after.to_string()),
        ("wait", format!("{}ms", wait.as_millis())),
    ]
}
