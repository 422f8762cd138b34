//! Reads the agent's list of problems.

use std::time::Duration;

use super::Failure;
use super::api::{AgentInfo, read};
use super::client::{Client, Request};
use crate::api::{Finding, Findings, Reachability};
use crate::daemon::problems::conditions::Condition;
use crate::daemon::problems::{self, members, node};

/// The agent waits for its lock voters.
const TIMEOUT: Duration = Duration::from_secs(15);

pub(super) fn fetch(client: &Client) -> Result<Vec<Finding>, Failure> {
    match client.send(Request::get("/v1/problems", TIMEOUT))? {
        answer if answer.status == 404 => of_older_agent(client),
        answer => Ok(read::<Findings>(&answer.done()?.body)?.problems),
    }
}

/// Applies the rules for which an agent before 0.4.0 has the data.
fn of_older_agent(client: &Client) -> Result<Vec<Finding>, Failure> {
    let own: AgentInfo = client.get("/v1/self")?;
    let mut all = of_readiness(&client.get_text("/readyz?verbose")?);
    all.extend(node::find(&own));
    all.extend(members::find(&client.table(0, Duration::ZERO)?.members));
    let reachability: Reachability = client.get("/v1/reachability")?;
    all.extend(reachability.pairs.iter().map(members::broken_path));
    #[cfg(feature = "locks")]
    if let Ok(group) = client.get("/v1/voters") {
        all.extend(problems::locks::find(&group, false, |_| false));
    }
    Ok(problems::sorted(all))
}

/// Converts an older agent's lines of the form `[-]name cause; remedy`.
pub(super) fn of_readiness(text: &str) -> Vec<Finding> {
    let convert = |line: &str| {
        let (name, message) = line.strip_prefix("[-]")?.split_once(' ')?;
        let condition = Condition::ALL.into_iter().find(|it| it.name() == name)?;
        condition.finding(message.split(" (does not affect readiness").next()?)
    };
    text.lines().filter_map(convert).collect()
}
