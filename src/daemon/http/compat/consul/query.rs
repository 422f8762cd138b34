//! Query parameters of the Consul-compatible routes.

use std::time::Duration;

use axum::http::StatusCode;

use crate::daemon::catalog::{Catalog, Host};
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::extract::values::split_tag;
use crate::daemon::http::problem::Problem;
use crate::member::{NodeName, Service};
use crate::node::Snapshot;

/// The default `wait` of a blocking query.
const WAIT_DEFAULT: Duration = Duration::from_secs(5 * 60);
/// The upper limit for `wait`.
const WAIT_MAX: Duration = Duration::from_secs(10 * 60);
/// Waits are extended by up to 1/16, so that clients do not all return at once.
const JITTER_SHARE: u32 = 16;
/// Means this node in `near`.
const NEAR_AGENT: &str = "_agent";
/// Unsupported parameters that would change the result, each with its accepted default.
const UNSUPPORTED: [(&str, &str); 6] = [
    ("filter", ""),
    ("ns", "default"),
    ("partition", "default"),
    ("peer", ""),
    ("sg", ""),
    ("sameness-group", ""),
];

#[derive(Debug, Default)]
pub(crate) struct ConsulQuery {
    /// The index that the client holds; 0 for none.
    pub(super) after: u64,
    wait: Duration,
    /// Whether to return only instances whose checks all pass.
    pub(super) passing: bool,
    /// Required service tags, ignoring case.
    tags: Vec<String>,
    /// Required member tags.
    meta: Vec<(String, String)>,
    near: Option<String>,
}

impl ConsulQuery {
    /// Parses a query and checks its datacenter. Like Consul, ignores unknown parameters.
    /// Consistency options such as `stale` are ignored too.
    pub(super) fn of(query: &Parameters, snapshot: &Snapshot) -> Result<Self, Problem> {
        let cluster = &snapshot.cluster;
        match query.one("dc")? {
            Some(dc) if !dc.is_empty() && !dc.eq_ignore_ascii_case(cluster) => {
                let detail =
                    format!("No path to datacenter {dc:?}; the only datacenter is {cluster:?}");
                Err(Problem::new(StatusCode::INTERNAL_SERVER_ERROR, detail))
            }
            _ => Self::read(query),
        }
    }

    /// Parses a query without checking its datacenter.
    pub(crate) fn read(query: &Parameters) -> Result<Self, Problem> {
        for (name, harmless) in UNSUPPORTED {
            let given = query.one(name)?.unwrap_or_default();
            if !given.is_empty() && given != harmless {
                let remedy = "not supported; omit it and filter the response in the client";
                return Err(Problem::parameter(name, remedy));
            }
        }
        let wait = query.duration("wait")?.unwrap_or(WAIT_DEFAULT);
        Ok(ConsulQuery {
            after: query.integer("index")?.unwrap_or(0),
            wait: wait.min(WAIT_MAX),
            passing: query.flag("passing")?,
            tags: query.all("tag").map(str::to_owned).collect(),
            meta: query.all("node-meta").map(pair).collect::<Result<_, _>>()?,
            near: query.one("near")?.map(str::to_owned),
        })
    }

    /// How long to wait for a change.
    pub(super) fn timeout(&self) -> Duration {
        let share = getrandom::u32().map_or(0.0, |random| f64::from(random) / f64::from(u32::MAX));
        self.wait + (self.wait / JITTER_SHARE).mul_f64(share)
    }

    /// Whether `host` has the required tags.
    pub(super) fn keeps(&self, host: Host<'_>) -> bool {
        let tags = host.tags();
        let held = |(key, value): &(String, String)| tags.get(key) == Some(value);
        self.meta.iter().all(held)
    }

    /// Whether `service` has the required tags.
    pub(super) fn keeps_service(&self, service: &Service) -> bool {
        let held = |wanted: &String| {
            let (key, value) = split_tag(wanted);
            service.tags.iter().any(|tag| {
                tag.0.eq_ignore_ascii_case(key)
                    && tag.1.eq_ignore_ascii_case(value.unwrap_or_default())
            })
        };
        self.tags.iter().all(held)
    }

    /// Sorts by distance if `near` names this node. Distances between other nodes are unknown.
    pub(super) fn sort_by_distance<T>(
        &self,
        catalog: Catalog<'_>,
        found: &mut [T],
        host: impl Fn(&T) -> Host<'_>,
    ) {
        let here = |near: &String| {
            near == NEAR_AGENT
                || NodeName::shorten(near).is_ok_and(|name| name.hash() == catalog.local.hash())
        };
        if self.near.as_ref().is_some_and(here) {
            found.sort_by(|one, other| host(one).compare_distance(&host(other)));
        }
    }
}

fn pair(text: &str) -> Result<(String, String), Problem> {
    let (key, Some(value)) = split_tag(text) else {
        return Err(Problem::parameter(
            "node-meta",
            "expected KEY=VALUE or KEY:VALUE",
        ));
    };
    Ok((key.to_owned(), value.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(query: &str) -> Result<ConsulQuery, Problem> {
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
                let timeout = read(query).expect(query).timeout();
                assert!(timeout >= wait, "{query}: {timeout:?}");
                assert!(timeout <= wait + wait / 16, "{query}: {timeout:?}");
            }
        }
    }

    #[test]
    fn unsupported_filters_are_rejected_and_other_parameters_ignored() {
        for good in [
            "stale&consistent=&cached&token=x&pretty&ns=default&filter=&partition=",
            "passing=1&tag=a&tag=b&node-meta=zone:a&near=_agent&max-age=5",
        ] {
            assert!(read(good).is_ok(), "{good}");
        }
        for bad in [
            "filter=Service.Tags%20contains%20x",
            "ns=team",
            "partition=other",
            "peer=x",
            "passing=maybe",
            "index=-1",
            "wait=5",
            "node-meta=zone",
            "near=a&near=b",
        ] {
            assert!(read(bad).is_err(), "{bad}");
        }
    }
}
