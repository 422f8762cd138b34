//! Checks of the lock group. A cluster without voters has none.

use super::report::Check;
use crate::cli::client::Client;
use crate::cli::output::count;
use crate::daemon::locks::{GroupState, Overview, Role};

/// Agents without locks lack the route, which is no failure.
pub(super) fn gather(client: &Client) -> Vec<Check> {
    client
        .get("/v1/voters")
        .map(|overview| checks(&overview))
        .unwrap_or_default()
}

fn checks(overview: &Overview) -> Vec<Check> {
    let problem = overview.problem.as_deref().unwrap_or_default();
    let (detail, remedy) = problem.split_once("; ").unwrap_or((problem, ""));
    let mut checks = vec![match overview.state {
        GroupState::NoGroup if overview.voters.is_empty() => return Vec::new(),
        GroupState::NoGroup | GroupState::Recovering => Check::note("locks", detail, remedy),
        GroupState::NoQuorum => Check::fail("locks", "no-quorum", detail, remedy),
        GroupState::Conflict => Check::fail("locks", "group-conflict", detail, remedy),
        GroupState::Ready => {
            let held = count(overview.locks.unwrap_or_default(), "lock");
            Check::ok("locks", format!("the voters have a quorum; {held} held"))
        }
    }];
    if overview.changing {
        checks.push(Check::note(
            "locks",
            "a change of the voters is unfinished",
            "repeat `rumord voters replace` or `set`",
        ));
    }
    checks.extend(overview.voters.iter().map(|voter| {
        let problem = voter.problem.as_deref().unwrap_or_default();
        let (detail, remedy) = problem.rsplit_once("; ").unwrap_or((problem, ""));
        let check = match voter.role {
            Role::Failed if !problem.is_empty() => {
                Check::fail("voter", "voter-failed", detail, remedy)
            }
            _ if !problem.is_empty() => Check::fail("voter", "voter-impaired", detail, remedy),
            Role::Leader => Check::ok("voter", "leader"),
            Role::Follower => Check::ok("voter", "follower"),
            Role::Learner => Check::note("voter", "catching up", ""),
            Role::Spare => Check::note("voter", "not part of the group", ""),
            Role::Unreachable => Check::fail(
                "voter",
                "voter-unreachable",
                "does not answer",
                "start it, or run `rumord voters replace` if it or its data is gone",
            ),
            Role::Failed => Check::fail(
                "voter",
                "voter-failed",
                "has stopped voting after an error",
                "see its log, repair its disk and restart it",
            ),
        };
        check.about(&voter.name)
    }));
    checks
}
