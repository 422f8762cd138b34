//! Member filters read from the query string.

use std::collections::BTreeSet;

use crate::daemon::http::budgets::work::Meter;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::query::{Parameters, split_tag};
use crate::daemon::services::cluster_catalog::table::{ServiceTable, providers_among};
use crate::daemon::services::cluster_catalog::{Host, Property, Providers, View};
use crate::member::metadata::tags::is_tag_key;
use crate::member::{IndexedInstance, NameHash, NodeName, Status, Tags, keyed_hash};
use crate::node::MemberView;

/// Domain separator for the keyed hash.
const FILTER_HASH_DOMAIN: u64 = 0x6874_7470;

/// Conditions that must all hold. An empty condition matches every member.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Filter {
    statuses: BTreeSet<Status>,
    /// Required tags, as written in the query.
    tags: BTreeSet<String>,
    service: Option<NodeName>,
    names: BTreeSet<NameHash>,
}

impl Filter {
    /// Parses the filter. A name or tag key that no member could have is an error, because an empty
    /// result would hide the mistake.
    pub(crate) fn from_query(query: &Parameters) -> Result<Self, ApiError> {
        let list = |parameter| {
            query
                .all(parameter)
                .flat_map(|list| list.split(','))
                .map(str::trim)
        };
        Ok(Filter {
            statuses: list("status").map(status).collect::<Result<_, _>>()?,
            tags: query.all("tag").map(tag).collect::<Result<_, _>>()?,
            service: query.one("service")?.map(service).transpose()?,
            names: list("name").map(name).collect::<Result<_, _>>()?,
        })
    }

    /// The service that members must offer.
    pub(crate) fn service(&self) -> Option<&str> {
        self.service.as_ref().map(NodeName::as_str)
    }

    pub(crate) fn matches(&self, member: &MemberView) -> bool {
        self.matches_member(member) && self.service().is_none_or(|name| member.serves(name))
    }

    /// The matching members with their tags and their first usable instance of the service.
    pub(crate) fn select<'a>(
        &self,
        view: &'a View,
    ) -> impl Iterator<Item = (&'a MemberView, &'a Tags, Option<IndexedInstance<'a>>)> {
        view.members_of(self.service())
            .filter_map(|(member, tags, services)| {
                let instance = match self.service() {
                    Some(name) => Some(services.serving(name).next()?),
                    None => None,
                };
                self.matches_member(member)
                    .then_some((member, tags, instance))
            })
    }

    /// The members that can match, grouped by the services that they provide, so that a search for instances need not
    /// read the others. `None` means that the search must read all members. With `only_unhealthy`, the result may omit
    /// members whose instances are all passing.
    pub(crate) fn providers(
        &self,
        table: ServiceTable<'_>,
        only_unhealthy: bool,
        meter: &Meter,
    ) -> Result<Option<Providers>, ApiError> {
        // The search starts from the index that is likely to give the fewest hosts.
        let mut hosts: Vec<Host<'_>> = match self.service() {
            _ if !self.names.is_empty() => table.hosts_named(self.names.iter().copied()),
            _ if only_unhealthy => table.hosts_with(Property::Unhealthy).collect(),
            Some(name) => table.providers(name).1.collect(),
            None if !self.tags.is_empty() => table.hosts().collect(),
            None => return Ok(None),
        };
        meter.spend(hosts.len() * self.steps())?;
        hosts.retain(|host| self.matches_member(host.member));
        Ok(Some(providers_among(hosts, self.service())))
    }

    pub(crate) fn matches_service(&self, name: &str) -> bool {
        self.service()
            .is_none_or(|wanted| wanted.eq_ignore_ascii_case(name))
    }

    /// Applies all conditions except the service.
    pub(crate) fn matches_member(&self, member: &MemberView) -> bool {
        let has = |(key, expected): (&str, Option<&str>)| {
            member
                .tag(key)
                .is_some_and(|value| expected.is_none_or(|expected| expected == value))
        };
        // `a:b` may mean the key `a` with the value `b`, or the key `a:b`. `split_tag` gives the first reading, and a
        // split at `=` alone gives the second. Either may match.
        let has_tag = |tag: &String| {
            has(split_tag(tag))
                || has(tag
                    .split_once('=')
                    .map_or((tag, None), |(key, value)| (key, Some(value))))
        };
        (self.statuses.is_empty() || self.statuses.contains(&member.status))
            && (self.names.is_empty() || self.names.contains(&member.name.hash()))
            && self.tags.iter().all(has_tag)
    }

    /// The estimated cost of matching one member, for the [`Meter`] that limits a request's processor time. A step is
    /// about 10 ns.
    pub(crate) fn steps(&self) -> usize {
        4 + 16 * self.tags.len()
    }

    /// Identifies the filter in an ETag, whatever the order of its conditions. 0 if it is empty.
    pub(crate) fn hash(&self) -> u64 {
        if *self == Filter::default() {
            return 0;
        }
        keyed_hash(FILTER_HASH_DOMAIN, format!("{self:?}").as_bytes())
    }
}

fn name(text: &str) -> Result<NameHash, ApiError> {
    NodeName::shorten(text)
        .map(|name| name.hash())
        .map_err(|error| ApiError::parameter("name", &error.to_string()))
}

fn service(text: &str) -> Result<NodeName, ApiError> {
    let invalid = |error| ApiError::parameter("service", &format!("expected one name: {error}"));
    text.parse().map_err(invalid)
}

fn status(text: &str) -> Result<Status, ApiError> {
    // Serf and Consul call a dead member "failed".
    if text.eq_ignore_ascii_case("failed") {
        return Ok(Status::Dead);
    }
    Status::ALL
        .into_iter()
        .find(|status| status.as_str().eq_ignore_ascii_case(text))
        .ok_or_else(|| ApiError::parameter("status", "expected alive, suspect, dead or left"))
}

fn tag(text: &str) -> Result<String, ApiError> {
    let (key, _) = split_tag(text);
    // `a,b` and `zone!=a` are attempts at a syntax that filters do not have.
    if !is_tag_key(key) || key.contains([',', '!']) {
        let remedy = format!(
            "invalid key {key:?}; expected KEY=VALUE, KEY:VALUE or KEY, one tag per parameter"
        );
        return Err(ApiError::parameter("tag", &remedy));
    }
    Ok(text.to_owned())
}
