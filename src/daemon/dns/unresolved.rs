//! Remembers the host names of instances for which no recursor has responded.
//!
//! Forwarded queries do not count, because any client can ask for a domain that is broken.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;

use super::zone::DnsName;
use crate::api::{Finding, FindingKind};
use crate::daemon::mutex::locked;

/// How long a failure is listed if nobody asks for the name again.
const MEMORY: Duration = Duration::from_secs(5 * 60);
const NAMES_MAX: usize = 5;

/// The names whose last lookup failed, each with the time. The latest is first.
#[derive(Clone, Default)]
pub(in crate::daemon) struct Unresolved(Arc<Mutex<Vec<(DnsName, Instant)>>>);

impl Unresolved {
    pub(super) fn record(&self, name: &DnsName, has_failed: bool) {
        let mut failures = locked(&self.0);
        failures.retain(|(other, _)| other != name);
        if has_failed {
            failures.insert(0, (name.clone(), Instant::now()));
            failures.truncate(NAMES_MAX);
        }
    }

    pub(in crate::daemon) fn finding(&self) -> Option<Finding> {
        let failures = locked(&self.0);
        let recent = failures.iter().filter(|(_, at)| at.elapsed() < MEMORY);
        let mut names = Vec::from_iter(recent.map(|(name, _)| name.to_string()));
        names.sort();
        (!names.is_empty()).then(|| {
            Finding::new(
                FindingKind::RecursorsFailing,
                "DNS cannot resolve the host names of some instances",
                format!("every recursor failed to look up {}", names.join(", ")),
                "check that the servers in `recursors` are reachable and can resolve these names",
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_failure_is_listed_until_its_name_resolves_or_nobody_asks() {
        let unresolved = Unresolved::default();
        let [db, other] = ["db.example", "a.example"].map(|it| it.parse::<DnsName>().unwrap());
        unresolved.record(&db, true);
        unresolved.record(&other, false);
        assert!(
            unresolved
                .finding()
                .unwrap()
                .detail
                .ends_with("up db.example")
        );
        unresolved.record(&db, false);
        assert_eq!(unresolved.finding(), None);
        unresolved.record(&db, true);
        tokio::time::advance(MEMORY).await;
        assert_eq!(unresolved.finding(), None);
    }
}
