//! Answers queries with handler programs.
//!
//! A query is a request from a member, its *origin*, which waits for the responses. Unlike an event, it therefore
//! bypasses the outbox, the stored queue of deliveries, and a handler runs at most once for it.
//!
//! All matching handlers run in order, those of `[[handler]]` tables before those of `event_handler`. The response is
//! the first output of a handler that succeeds. Without one, it is the first error, or else empty. If all handlers are
//! in Serf's format, the query is declined instead of getting an empty response, as if this node had no handler.

use std::sync::Arc;

use arc_swap::ArcSwap;
use base64::Engine;
use base64::prelude::BASE64_STANDARD as BASE64;
use serde_json::json;
use tokio::task::JoinSet;

use super::program::Capture;
use super::{native, program, serf};
use crate::member::QUERY_BYTES_MAX;
use crate::node::{IncomingQuery, Node, Responder};
use crate::store::outbox::{Action, QUERY_KIND, Subject, Target};
use crate::util::task::SpawnBoxed;

/// Maximum queries whose handlers are running. Further queries fail immediately.
const RUNNING_MAX: usize = 32;

type Targets = Arc<ArcSwap<Vec<Target>>>;

/// The task that answers queries. Dropping it kills the running handlers.
pub(super) struct QueryHandlers {
    targets: Targets,
    _task: JoinSet<()>,
}

impl QueryHandlers {
    pub(super) fn start(node: &Node, targets: &[Target]) -> Self {
        let targets = Arc::new(ArcSwap::from_pointee(targets.to_vec()));
        let mut task = JoinSet::new();
        task.spawn_boxed(serve(
            node.responder_matching(|_| true),
            node.clone(),
            Arc::clone(&targets),
        ));
        QueryHandlers {
            targets,
            _task: task,
        }
    }

    /// Applies to later queries. Running handlers are not interrupted.
    pub(super) fn replace(&self, targets: &[Target]) {
        self.targets.store(targets.to_vec().into());
    }
}

async fn serve(mut responder: Responder, node: Node, targets: Targets) {
    let mut running = JoinSet::new();
    while let Some(query) = responder.next().await {
        // Finished tasks are removed, so that they do not count towards the limit.
        while running.try_join_next().is_some() {}

        // A handler's filter may select by the tags of the query's origin.
        let origin = node.member(query.origin().as_str());
        let tags = origin.and_then(|origin| Some(origin.metadata?.user_tags()));
        let subject = Subject {
            kind: QUERY_KIND,
            name: query.name(),
            tags: tags.as_ref().map(|tags| tags as _),
        };
        let matching: Vec<_> = targets
            .load()
            .iter()
            .filter(|target| target.filter.takes(&subject))
            .cloned()
            .collect();
        if matching.is_empty() {
            query.decline();
        } else if running.len() >= RUNNING_MAX {
            query.fail(format!(
                "handlers are still running for {RUNNING_MAX} queries; retry later"
            ));
        } else {
            running.spawn_boxed(answer(query, matching, node.clone()));
        }
    }
}

/// Runs every handler in order and sends the first response, as Serf does.
async fn answer(query: IncomingQuery, handlers: Vec<Target>, node: Node) {
    let body = body(&query, &node);
    let mut unanswered = Some(query);
    let mut first_error = None;
    for handler in &handlers {
        match run(handler, &body, &node).await {
            Ok(Some(response)) => {
                if let Some(query) = unanswered.take() {
                    query.respond(response);
                }
            }
            Ok(None) => {}
            Err(error) => {
                tracing::warn!(name = handler.label(), error, "a query handler failed");
                first_error.get_or_insert(error);
            }
        }
    }
    match (unanswered, first_error) {
        (Some(query), Some(error)) => query.fail(error),
        // In Serf, a script that prints nothing sends no response.
        (Some(query), None) if handlers.iter().all(Target::is_serf) => query.decline(),
        (Some(query), None) => query.respond(""),
        (None, _) => {}
    }
}

/// Returns the handler's output, unless it printed nothing.
async fn run(handler: &Target, body: &str, node: &Node) -> Result<Option<Vec<u8>>, String> {
    let Action::Program { command } = &handler.action else {
        return Err("a webhook cannot answer queries".into());
    };
    let (input, capture) = if handler.is_serf() {
        let input = serf::input(body, Some(node)).ok_or("the query has no Serf form")?;
        (input, Capture::Merged(QUERY_BYTES_MAX))
    } else {
        (native::input(body), Capture::Stdout(QUERY_BYTES_MAX))
    };
    // The query's own timeout does not apply: killing a script halfway could do harm.
    let output = program::run(command, input, capture, handler.timeout).await?;
    Ok(Some(output).filter(|output| !output.is_empty()))
}

/// The query as JSON, with the field names of a user event.
fn body(query: &IncomingQuery, node: &Node) -> String {
    let (field, payload) = match std::str::from_utf8(query.payload()) {
        Ok(text) => ("payload", text.to_owned()),
        Err(_) => ("payload_base64", BASE64.encode(query.payload())),
    };
    let body = json!({
        "kind": QUERY_KIND,
        "id": query.id(),
        "name": query.name(),
        "origin": query.origin().as_str(),
        "reporter": node.snapshot().local.as_str(),
        field: payload,
    });
    body.to_string()
}
