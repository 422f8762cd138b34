//! Query parameters of the Consul-compatible routes.

use std::time::Duration;

use axum::http::StatusCode;
use serde::Serialize;

use super::filter::Filter;
use super::refusals::{refuse_unapplied, refuse_unsupported};
use crate::daemon::http::budgets::work::{Lane, Meter};
use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::pattern::Pattern;
use crate::daemon::http::extract::query::{Parameters, parse_flag};
use crate::daemon::services::cluster_catalog::Host;
use crate::member::InstanceRef;
use crate::node::Snapshot;

/// The default `wait` of a blocking query.
const WAIT_DEFAULT: Duration = Duration::from_mins(5);
/// The upper limit for `wait`.
const WAIT_MAX: Duration = Duration::from_mins(10);
/// Waits are extended by up to 1/16, so that clients do not all return at once.
const JITTER_SHARE: u32 = 16;
/// The cost of building an item. A [`Meter`] bounds a request's processor time, which it counts in steps of about
/// 10 ns.
const STEPS_PER_ITEM: usize = 16;

#[derive(Debug, Default)]
pub(crate) struct ConsulQuery {
    /// The parameter `index`: the `X-Consul-Index` of the result that the client has, or 0 for none. With one, the
    /// request is a *blocking query*, which waits for a newer result.
    pub(super) after: u64,
    wait: Duration,
    /// Whether to return only instances whose checks all pass.
    pub(super) passing: bool,
    /// Required service tags, ignoring case.
    tags: Vec<String>,
    /// Required member tags, from `node-meta`.
    meta: Vec<String>,
    /// The member by whose distance the results are sorted.
    pub(super) near: Option<String>,
    /// Kept as text, because a blocked query would hold the far larger compiled form for long.
    filter: Option<String>,
}

/// A compiled `filter`, which accepts everything if the query has none.
pub(crate) struct Selector<'a> {
    filter: Option<Filter<Pattern>>,
    meter: &'a Meter,
}

impl ConsulQuery {
    /// Parses a query and checks its datacenter. Like Consul, ignores unknown parameters.
    /// Consistency options such as `stale` are ignored too.
    pub(super) fn of(query: &Parameters, snapshot: &Snapshot) -> Result<Self, ApiError> {
        check_datacenter(query, snapshot)?;
        Self::read(query)
    }

    /// Parses a query for `/v1/agent`. Of the parameters that select results, it accepts only the `applied` ones.
    pub(super) fn local(query: &Parameters, applied: &[&str]) -> Result<Self, ApiError> {
        refuse_unapplied(query, applied)?;
        Self::read(query)
    }

    /// Parses a query without checking its datacenter.
    pub(crate) fn read(query: &Parameters) -> Result<Self, ApiError> {
        refuse_unsupported(|name| first(query, name))?;
        let duration = "expected a duration with a unit, such as 500ms, 30s or 5m";
        let wait = parse(query, "wait", |text| {
            crate::util::value::duration(text).map_err(|_| duration)
        })?;
        let integer = "expected an integer from 0 to 2^64 - 1";
        let after = parse(query, "index", |text| {
            text.parse::<u64>().map_err(|_| integer)
        })?;
        Ok(ConsulQuery {
            after: after.unwrap_or(0),
            wait: wait.unwrap_or(WAIT_DEFAULT).min(WAIT_MAX),
            passing: parse_flag("passing", query.all("passing").next())?,
            tags: query.all("tag").map(str::to_owned).collect(),
            meta: query.all("node-meta").map(str::to_owned).collect(),
            near: first(query, "near").map(str::to_owned),
            filter: parse(query, "filter", |text| {
                Filter::parse(text).map(|_| text.to_owned())
            })?,
        })
    }

    /// How long to wait for a change.
    pub(super) fn timeout(&self) -> Duration {
        // A read without an index never blocks, so it needs no system call for the jitter.
        if self.after == 0 {
            return self.wait;
        }
        let share = getrandom::u32().map_or(0.0, |random| f64::from(random) / f64::from(u32::MAX));
        self.wait + (self.wait / JITTER_SHARE).mul_f64(share)
    }

    /// Whether `host` has the required tags.
    pub(super) fn keeps(&self, host: Host<'_>) -> bool {
        let has_tag =
            |(key, value): (&str, &str)| host.tags().get(key).is_some_and(|own| own == value);
        self.meta.iter().all(|wanted| splits(wanted).any(has_tag))
    }

    /// Whether `service` has the required tags.
    pub(super) fn keeps_service(&self, service: InstanceRef<'_>) -> bool {
        let has_tag = |(key, value): (&str, &str)| {
            let mut tags = service.tag_pairs();
            tags.any(|(tag_key, tag_value)| {
                tag_key.eq_ignore_ascii_case(key) && tag_value.eq_ignore_ascii_case(value)
            })
        };
        self.tags.iter().all(|wanted| splits(wanted).any(has_tag))
    }

    /// The queue in which the response is computed. Regular expressions have their own, so that they delay no other
    /// read. A filter that has one always contains the word `matches`.
    pub(super) fn lane(&self) -> Lane {
        match &self.filter {
            Some(filter) if filter.contains("matches") => Lane::Pattern,
            _ => Lane::Plain,
        }
    }

    /// Compiles `filter`.
    pub(crate) fn selector<'a>(&self, meter: &'a Meter) -> Result<Selector<'a>, ApiError> {
        let compile = |text| Filter::parse(text)?.compile(meter);
        let filter = self.filter.as_deref().map(compile).transpose();
        let filter = filter.map_err(|reason| ApiError::parameter("filter", &reason))?;
        Ok(Selector { filter, meter })
    }

    /// The cost of [`keeps`](Self::keeps) and [`keeps_service`](Self::keeps_service) for each tag
    /// of an item, in steps of a [`Meter`].
    pub(super) fn steps_per_tag(&self) -> usize {
        let conditions = self.tags.iter().chain(&self.meta);
        conditions.flat_map(|wanted| splits(wanted)).count()
    }
}

impl Selector<'_> {
    pub(super) fn accepts(&self, item: &impl Serialize) -> Result<bool, ApiError> {
        self.meter.spend(STEPS_PER_ITEM)?;
        let Some(filter) = &self.filter else {
            return Ok(true);
        };
        let accepted = filter.accepts(item, self.meter);
        accepted.map_err(|error| ApiError::parameter("filter", &error))
    }

    /// The items that pass.
    pub(super) fn select<T: Serialize>(
        &self,
        items: impl IntoIterator<Item = T>,
    ) -> impl Iterator<Item = Result<T, ApiError>> {
        let select = |item: T| {
            self.accepts(&item)
                .map(|is_accepted| is_accepted.then_some(item))
                .transpose()
        };
        items.into_iter().filter_map(select)
    }
}

/// Fails if `dc` names another cluster, with Consul's status and wording. The error omits this cluster's name, because
/// `/v1/status` applies this check too, and needs no credential.
pub(super) fn check_datacenter(query: &Parameters, snapshot: &Snapshot) -> Result<(), ApiError> {
    match first(query, "dc") {
        Some(dc) if !dc.eq_ignore_ascii_case(&snapshot.cluster) => {
            let detail = format!(
                "No path to datacenter {dc:?}; GET /v1/catalog/datacenters names the only one"
            );
            Err(ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, detail))
        }
        _ => Ok(()),
    }
}

/// Every reading of `text` as `KEY=VALUE`, `KEY:VALUE` or a key with an empty value. Keys and
/// values can both contain colons, so `a:b:c` yields `(a, b:c)`, `(a:b, c)` and `a:b:c` with an empty value.
fn splits(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let pairs = text
        .match_indices(['=', ':'])
        .map(|(at, _)| (&text[..at], &text[at + 1..]));
    pairs.chain([(text, "")])
}

/// As in Consul, the first value of a parameter counts, and an empty one is absent.
fn first<'a>(query: &'a Parameters, name: &'static str) -> Option<&'a str> {
    query.all(name).next().filter(|text| !text.is_empty())
}

fn parse<T, E: AsRef<str>>(
    query: &Parameters,
    name: &'static str,
    parser: impl Fn(&str) -> Result<T, E>,
) -> Result<Option<T>, ApiError> {
    let parsed = first(query, name).map(parser).transpose();
    parsed.map_err(|remedy| ApiError::parameter(name, remedy.as_ref()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(query: &str) -> Result<ConsulQuery, ApiError> {
        let uri = format!("/v1/catalog/nodes?{query}");
        let query = Parameters::of(&uri.parse().expect("a URI")).expect("a query");
        ConsulQuery::read(&query)
    }

    /// Jitter adds at most a sixteenth.
    #[test]
    fn waits_are_bounded() {
        for (query, seconds) in [
            ("", 300),
            ("wait=525s", 525),
            ("wait=120000ms", 120),
            ("wait=2h", 600),
            ("wait=5m0s", 300),
        ] {
            let wait = Duration::from_secs(seconds);
            for _ in 0..100 {
                let timeout = read(&format!("index=1&{query}")).expect(query).timeout();
                assert!(timeout >= wait, "{query}: {timeout:?}");
                assert!(timeout <= wait + wait / 16, "{query}: {timeout:?}");
            }
        }
    }

    #[test]
    fn invalid_values_are_rejected_and_unknown_parameters_ignored() {
        for good in [
            "stale&consistent=&cached&token=x&pretty&ns=default&filter=&partition=",
            "passing=1&tag=a&tag=b&node-meta=zone:a&near=_agent&max-age=5",
            "index=&wait=&passing&passing=1&node-meta=zone&near=a&near=b",
        ] {
            assert!(read(good).is_ok(), "{good}");
        }
        for bad in [
            "filter=Service.Tags%20contains",
            "ns=team",
            "partition=other",
            "peer=x",
            "passing=maybe",
            "index=-1",
            "wait=5",
        ] {
            assert!(read(bad).is_err(), "{bad}");
        }
    }
}
