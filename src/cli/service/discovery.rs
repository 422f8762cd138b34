//! Blocking lookups of the instances that receive traffic, for `service watch` and `wait`.

use std::thread;
use std::time::Duration;

use serde_json::Value;

use super::NOT_FOUND;
use super::list::{PATH, advise_upgrade};
use crate::api::ServiceInstances;
use crate::cli::api::{blocking, read};
use crate::cli::client::{Answer, Client};
use crate::cli::{EXIT_FAILED, Failure};
use crate::member::NodeName;

/// The pause after a refusal, which the agent sends without blocking.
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
        let mut query = vec![("passing", true.to_string())];
        query.extend_from_slice(selection);
        if let index @ 1.. = std::mem::take(&mut self.index) {
            query.extend(blocking(index, wait));
        }
        let answer = client.send_blocking(PATH, &query, wait)?;
        let reason = if answer.is_temporary_failure() {
            answer.problem()
        } else {
            let body = accept(answer)?.body;
            let list: ServiceInstances<'_> = read(&body)?;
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

/// Like [`Answer::done`], with advice if the agent is too old for the lookup.
fn accept(answer: Answer) -> Result<Answer, Failure> {
    // Only an agent repeats the status in the body.
    let lacks_route = answer.body["status"] == NOT_FOUND;
    if lacks_route || answer.problem().contains(r#""passing": unknown parameter"#) {
        let message = "the agent is older than 0.3.0 and cannot follow a service; upgrade it";
        return Err(Failure::new(EXIT_FAILED, message));
    }
    answer.done().map_err(advise_upgrade)
}
