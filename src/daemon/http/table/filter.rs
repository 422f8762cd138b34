//! Member filters read from the query string.

use std::collections::BTreeSet;

use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::extract::values::split_tag;
use crate::daemon::http::problem::Problem;
use crate::member::{NameHash, NodeName, Status, keyed_hash};
use crate::node::MemberView;

/// Domain separator for the keyed hash.
const FILTER_HASH_DOMAIN: u64 = 0x6874_7470;

/// Conditions that must all hold. An empty condition matches every member.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Filter {
    statuses: BTreeSet<Status>,
    /// Required tag keys, each with its required value if one was given.
    tags: BTreeSet<(String, Option<String>)>,
    service: Option<NodeName>,
    names: BTreeSet<NameHash>,
}

impl Filter {
    /// The query parameters that make up a filter.
    pub(crate) const PARAMETERS: [&'static str; 4] = ["status", "tag", "service", "name"];

    /// Parses the filter. A name or tag key that no member could have is an error, because an empty
    /// result would hide the mistake.
    pub(crate) fn from_query(query: &Parameters) -> Result<Self, Problem> {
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
        let has_tag = |(key, expected): &(String, Option<String>)| {
            member
                .tag(key)
                .is_some_and(|value| expected.as_deref().is_none_or(|it| it == value))
        };
        (self.statuses.is_empty() || self.statuses.contains(&member.status))
            && (self.names.is_empty() || self.names.contains(&member.name.hash()))
            && self.tags.iter().all(has_tag)
            && self
                .service()
                .is_none_or(|name| member.service(name).is_some())
    }

    /// Identifies the filter in an ETag, whatever the order of its conditions. 0 if it is empty.
    pub(crate) fn hash(&self) -> u64 {
        if *self == Filter::default() {
            return 0;
        }
        keyed_hash(FILTER_HASH_DOMAIN, format!("{self:?}").as_bytes())
    }
}

fn name(text: &str) -> Result<NameHash, Problem> {
    NodeName::shorten(text)
        .map(|name| name.hash())
        .map_err(|error| Problem::parameter("name", &error.to_string()))
}

fn service(text: &str) -> Result<NodeName, Problem> {
    let invalid = |error| Problem::parameter("service", &format!("expected one name: {error}"));
    text.parse().map_err(invalid)
}

fn status(text: &str) -> Result<Status, Problem> {
    // Serf and Consul call a dead member "failed".
    if text.eq_ignore_ascii_case("failed") {
        return Ok(Status::Dead);
    }
    Status::ALL
        .into_iter()
        .find(|status| status.as_str().eq_ignore_ascii_case(text))
        .ok_or_else(|| Problem::parameter("status", "expected alive, suspect, dead or left"))
}

fn tag(text: &str) -> Result<(String, Option<String>), Problem> {
    let (key, value) = split_tag(text);
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if key.is_empty() || !key.chars().all(is_allowed) {
        let remedy = format!(
            "invalid key {key:?}; expected KEY=VALUE, KEY:VALUE or KEY, one tag per parameter"
        );
        return Err(Problem::parameter("tag", &remedy));
    }
    Ok((key.to_owned(), value.map(str::to_owned)))
}
