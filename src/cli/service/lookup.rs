//! Finds what the user meant by an ID that the agent does not know.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::cli::client::requests::{AgentInfo, Instance};
use crate::cli::client::{Answer, Client};
use crate::cli::display::names;
use crate::cli::output::escape;
use crate::cli::{EXIT_FAILED, Failure};

use super::list;

/// Maximum number of IDs or members in a message.
const NAMES_MAX: usize = 5;

/// The cluster's instances with a given ID or service name.
#[derive(Default)]
pub(super) struct Namesakes {
    /// The text that the user gave as an ID.
    id: String,
    /// The matching instances on this node.
    local: Vec<Instance>,
    /// The members that run such an instance, unless this node does.
    remote: BTreeSet<String>,
}

impl Namesakes {
    /// Finds none if the catalog cannot be read, as with a token that may only write.
    pub(super) fn find(client: &Client, id: &str) -> Self {
        Self::search(client, id).unwrap_or_default()
    }

    fn search(client: &Client, id: &str) -> Result<Self, Failure> {
        let matching = |query: &[(&str, String)]| {
            let mut found = Vec::new();
            let keep_if_matching = |instance: Instance| {
                if instance.id.eq_ignore_ascii_case(id) || instance.service.eq_ignore_ascii_case(id)
                {
                    found.push(instance);
                }
            };
            let rest = client.get_items(
                list::PATH,
                query,
                Duration::ZERO,
                "instances",
                keep_if_matching,
            );
            rest.map(|_| found)
        };

        let own: AgentInfo = client.get("/v1/self")?;
        // The parameter `name` selects the instances of one member.
        let local = matching(&[("name", own.name)])?;

        // The agent has no filter for an ID, so the search of other members reads every instance. It is done only if
        // the command is about to fail, in order to say where the instance runs.
        let mut remote = BTreeSet::new();
        if local.is_empty() {
            remote.extend(
                matching(&[])?
                    .into_iter()
                    .map(|instance| instance.member.into_owned()),
            );
        }
        let id = id.to_owned();
        Ok(Namesakes { id, local, remote })
    }

    /// The only TTL check of the local instance with this ID, or `None` without such an instance.
    ///
    /// # Errors
    /// The instance has no TTL check, or several.
    pub(super) fn ttl_check(&self) -> Result<Option<String>, Failure> {
        let has_id = |instance: &&Instance| instance.id.eq_ignore_ascii_case(&self.id);
        let Some(instance) = self.local.iter().find(has_id) else {
            return Ok(None);
        };

        // An instance also lists the checks of its whole node. Their `instance` is `None`, and they are left out here.
        let checks = instance.checks.iter();
        let checks = checks.filter(|check| check.kind == "ttl" && check.instance.is_some());
        let mut checks: Vec<_> = checks.map(|check| check.id.to_string()).collect();
        let problem = match checks.len() {
            0 => "no TTL check; add it again with --check-ttl to report its health".into(),
            1 => return Ok(checks.pop()),
            _ => format!(
                "several TTL checks; name one of {}",
                names::list(&checks, NAMES_MAX)
            ),
        };
        let message = format!("instance {} has {problem}", escape(&instance.id));
        Err(Failure::new(EXIT_FAILED, message))
    }

    /// Explains the agent's 404.
    pub(super) fn failure(&self, answer: &Answer) -> Failure {
        let id = escape(&self.id);
        let message = if !self.local.is_empty() {
            let ids = Vec::from_iter(self.local.iter().map(|instance| instance.id.to_string()));
            let ids = names::list(&ids, NAMES_MAX);
            format!("{id} is a service name; use the ID of an instance on this node: {ids}")
        } else if !self.remote.is_empty() {
            let members = Vec::from_iter(self.remote.iter().cloned());
            let members = names::list(&members, NAMES_MAX);
            format!(
                "this node has no service {id}; it runs on {members}, so run the command there or \
                 use --http"
            )
        } else {
            answer.problem()
        };
        Failure::new(EXIT_FAILED, message)
    }
}
