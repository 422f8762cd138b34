//! Remembers the host names of service instances that no recursor (upstream name server) could look up.
//!
//! The record has two uses. `rumord doctor` lists the names as a problem. And for 10 s after a failure, answers prefer
//! the service's other host names, so that a client's retry succeeds.
//!
//! Queries that clients send for other zones are not recorded, because any client can ask for a domain that is broken.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use domain::base::iana::Rtype;
use tokio::time::Instant;

use crate::api::{Problem, ProblemKind};
use crate::daemon::dns::zone::DnsName;
use crate::util::mutex::locked;

/// How long a failure is listed if nobody asks for the name again.
const MEMORY: Duration = Duration::from_mins(5);
/// How long other instances are preferred after a failure.
const AVOIDANCE: Duration = Duration::from_secs(10);
/// The failures that are remembered. The problem names all of them in one line.
const LOOKUPS_MAX: usize = 10;

/// The names and types whose last lookup failed. The latest is first.
#[derive(Clone, Default)]
pub(crate) struct Unresolved(Arc<Mutex<Vec<FailedLookup>>>);

struct FailedLookup {
    name: DnsName,
    kind: Rtype,
    at: Instant,
}

impl FailedLookup {
    fn is_for(&self, name: &DnsName, kind: Rtype) -> bool {
        self.name == *name && self.kind == kind
    }
}

impl Unresolved {
    pub(crate) fn record(&self, name: &DnsName, kind: Rtype, has_failed: bool) {
        let mut failures = locked(&self.0);
        failures.retain(|failure| !failure.is_for(name, kind));
        if has_failed {
            let failure = FailedLookup {
                name: name.clone(),
                kind,
                at: Instant::now(),
            };
            failures.insert(0, failure);
            failures.truncate(LOOKUPS_MAX);
        }
    }

    pub(super) fn has_just_failed(&self, name: &DnsName, kind: Rtype) -> bool {
        locked(&self.0)
            .iter()
            .any(|failure| failure.is_for(name, kind) && failure.at.elapsed() < AVOIDANCE)
    }

    pub(crate) fn problem(&self) -> Option<Problem> {
        let failures = locked(&self.0);
        let recent = failures
            .iter()
            .filter(|failure| failure.at.elapsed() < MEMORY);
        let mut names = Vec::from_iter(recent.map(|failure| failure.name.to_string()));
        names.sort();
        names.dedup();
        (!names.is_empty()).then(|| {
            Problem::new(
                ProblemKind::RecursorsFailing,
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
        unresolved.record(&db, Rtype::A, true);
        unresolved.record(&other, Rtype::A, false);
        unresolved.record(&db, Rtype::AAAA, false);
        tokio::time::advance(AVOIDANCE).await;
        assert!(!unresolved.has_just_failed(&db, Rtype::A));
        assert!(
            unresolved
                .problem()
                .unwrap()
                .detail
                .ends_with("up db.example")
        );
        unresolved.record(&db, Rtype::A, false);
        assert_eq!(unresolved.problem(), None);
        unresolved.record(&db, Rtype::A, true);
        tokio::time::advance(MEMORY).await;
        assert_eq!(unresolved.problem(), None);
    }
}
