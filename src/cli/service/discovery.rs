//! Blocking lookups of the instances that receive traffic, for `service watch` and `wait`.

use std::thread;
use std::time::Duration;

use serde_json::Value;

use super::list::PATH;
use crate::api::ServiceInstances;
use crate::cli::Failure;
use crate::cli::client::Client;
use crate::cli::client::requests::{blocking, read};
use crate::member::NodeName;

/// The pause after a refusal. The agent refuses at once, so the caller's loop would otherwise spin.
const REFUSAL_PAUSE: Duration = Duration::from_millis(300);

/// Query parameters that select instances.
pub(in crate::cli) type Selection = Vec<(&'static str, String)>;

/// Selects the instances of `service` that have all `tags`.
pub(in crate::cli) fn select(service: &NodeName, tags: &[String]) -> Selection {
    let mut selection = vec![("service", service.as_str().to_owned())];
    selection.extend(tags.iter().map(|tag| ("instance_tag", tag.clone())));
    selection
}

/// The result of a lookup.
pub(in crate::cli) enum Lookup {
    /// The instances, as JSON and as values. If there are none, the agent is sure of that.
    Found(Value, ServiceInstances<'static>),
    /// The reason why the agent cannot answer at present.
    Refused(String),
}

/// The position in a series of lookups with the same selection.
#[derive(Default)]
pub(in crate::cli) struct Cursor {
    /// The agent's index of the previous result, which a blocking query waits to change. It is 0 if there is none.
    index: u64,
}

impl Cursor {
    /// Waits up to `wait` for the instances to differ from the previous result. It does not block
    /// at first or after a failure, because the agent may have restarted.
    ///
    /// # Errors
    /// The agent is unreachable, or it has rejected the request itself.
    pub(in crate::cli) fn next(
        &mut self,
        client: &Client,
        selection: &Selection,
        wait: Duration,
    ) -> Result<Lookup, Failure> {
        // `passing` selects the instances that receive traffic.
        let mut query = vec![("passing", true.to_string())];
        query.extend_from_slice(selection);
        // The index is stored again only after a success, so the call that follows a failure does not block.
        if let index @ 1.. = std::mem::take(&mut self.index) {
            query.extend(blocking(index, wait));
        }
        let answer = client.send_blocking(PATH, &query, wait)?;
        let reason = if answer.is_temporary_failure() {
            answer.problem()
        } else {
            let body = answer.done()?.body;
            let list: ServiceInstances<'_> = read(&body)?;
            // An empty list from an agent that does not know the whole cluster proves nothing.
            if list.complete || !list.instances.is_empty() {
                self.index = list.index;
                return Ok(Lookup::Found(body, list));
            }
            "the agent is not ready or is isolated; see `rumord doctor`".into()
        };
        thread::sleep(REFUSAL_PAUSE.min(wait));
        Ok(Lookup::Refused(reason))
    }
}
