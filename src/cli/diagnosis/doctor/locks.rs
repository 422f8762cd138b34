//! Checks of the voters, which are the agents that grant locks. Only what works is reported here, because the agent
//! lists every failure among its problems.

use super::check::Check;
use crate::cli::client::Client;
use crate::cli::output::count;
use crate::daemon::locks::{GroupState, Overview, Role};

/// Returns no checks if the request fails, because an agent that was built without locks lacks the route.
pub(super) fn gather(client: &Client) -> Vec<Check> {
    client
        .get("/v1/voters")
        .map(|overview| checks(&overview))
        .unwrap_or_default()
}

fn checks(overview: &Overview) -> Vec<Check> {
    let held = count(overview.locks.unwrap_or_default(), "lock");
    let quorum = Check::ok("locks", format!("the voters have a quorum; {held} held"));
    let voters = overview
        .voters
        .iter()
        .filter(|voter| voter.problem.is_none())
        .filter_map(|voter| {
            let check = match voter.role {
                Role::Leader => Check::ok("voter", "leader"),
                Role::Follower => Check::ok("voter", "follower"),
                Role::Learner => Check::note("voter", "catching up", ""),
                Role::Spare => Check::note("voter", "not part of the group", ""),
                Role::Unreachable | Role::Failed => return None,
            };
            Some(check.about(&voter.name))
        });
    (overview.state == GroupState::Ready)
        .then_some(quorum)
        .into_iter()
        .chain(voters)
        .collect()
}
