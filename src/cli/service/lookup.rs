//! Finds what the user meant by an ID that the agent does not know.

use crate::api::ServiceInstances;
use crate::cli::api::{AgentInfo, Instance};
use crate::cli::client::{Answer, Client};
use crate::cli::output::escape;
use crate::cli::{EXIT_FAILED, Failure, names};

use super::list;

/// Maximum number of IDs or members in a message.
const NAMES_MAX: usize = 5;

/// The cluster's instances with a given ID or service name.
#[derive(Default)]
pub(super) struct Namesakes {
    id: String,
    local: Vec<Instance>,
    remote: Vec<Instance>,
}

impl Namesakes {
    /// Finds none if the catalog cannot be read, as with a token that may only write.
    pub(super) fn find(client: &Client, id: &str) -> Self {
        let read = || {
            let own: AgentInfo = client.get("/v1/self").ok()?;
            let list: ServiceInstances<'_> = client.get(list::PATH).ok()?;
            let (local, remote) = list
                .instances
                .into_iter()
                .filter(|it| it.id.eq_ignore_ascii_case(id) || it.service.eq_ignore_ascii_case(id))
                .partition(|it| it.member == own.name);
            let id = id.to_owned();
            Some(Namesakes { id, local, remote })
        };
        read().unwrap_or_default()
    }

    /// The only TTL check of the local instance with this ID, or `None` without such an instance.
    ///
    /// # Errors
    /// The instance has no TTL check, or several.
    pub(super) fn ttl_check(&self) -> Result<Option<String>, Failure> {
        let has_id = |it: &&Instance| it.id.eq_ignore_ascii_case(&self.id);
        let Some(instance) = self.local.iter().find(has_id) else {
            return Ok(None);
        };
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
            let ids = Vec::from_iter(self.local.iter().map(|it| it.id.to_string()));
            let ids = names::list(&ids, NAMES_MAX);
            format!("{id} is a service name; use the ID of an instance on this node: {ids}")
        } else if !self.remote.is_empty() {
            let mut members = Vec::from_iter(self.remote.iter().map(|it| it.member.to_string()));
            members.sort();
            members.dedup();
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
