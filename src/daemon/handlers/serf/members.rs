//! Queues Serf's member events, such as `member-join`, in the outbox, the stored queue of deliveries to handlers.
//!
//! The events are derived by comparing the member table with what the handlers were last told, so rapid changes are
//! combined. They have no entry in the event log, so the outbox lists them with the event id 0.
//!
//! The outbox also stores which members the handlers know as running. After a restart, an agent with a data directory
//! can therefore report those that disappeared while it was down. It does so 5 s after its search for peers ends, which
//! is after 35 s in all if it finds none.
//!
//! A member that restarts before it is declared dead causes no event. When a reload adds or changes a handler, that
//! handler first gets `member-join` for all running members.

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::watch;
use tokio::time::sleep;

use super::reported::{Event, Member, Reported};
use crate::node::{Node, Readiness};
use crate::store::outbox::{MemberCalls, Outbox, Subject, Target};

/// Minimum time between comparisons, and between attempts to use the outbox.
const INTERVAL: Duration = Duration::from_millis(100);
/// The time that a restarted node's table takes to fill once the node has stopped looking for peers. Until then, a
/// member that is missing from it is not reported as failed.
const FILLING: Duration = Duration::from_secs(5);

/// The body of one delivery: an event and the members that it applies to.
#[derive(Serialize, Deserialize)]
pub(super) struct Batch {
    pub(super) kind: String,
    pub(crate) members: Vec<Member>,
}

/// Queues the member events of the `current` handlers. As in Serf, each starts with a join of all
/// running members.
pub(crate) async fn watch(
    mut current: watch::Receiver<Vec<Target>>,
    node: Node,
    outbox: Arc<dyn Outbox>,
) {
    let mut reported = resume(outbox.as_ref()).await;
    let mut targets = current.borrow_and_update().clone();
    let mut changes = node.changes();
    let mut last_searching = Instant::now();

    loop {
        changes.mark_unchanged();
        let snapshot = node.snapshot();
        // This node's own leave would stay in the outbox and be delivered after the next start.
        if snapshot.node.readiness == Readiness::Leaving {
            return;
        }
        if snapshot.view() == crate::protocol::ClusterView::Searching {
            last_searching = Instant::now();
        }

        let mut batch = MemberCalls::default();
        let known = std::mem::replace(&mut targets, current.borrow_and_update().clone());
        // A new or changed handler first learns of all members that the others know as running. This precedes
        // `advance`, or the handler would get the joins of this round twice.
        for target in targets.iter().filter(|target| !is_among(target, &known)) {
            batch.add(target, Event::Join, &reported.running());
        }

        let is_complete = last_searching.elapsed() >= FILLING;
        for (event, members) in reported.advance(&snapshot.members, is_complete) {
            batch.record(event, &members);
            for target in &targets {
                batch.add(target, event, &members);
            }
        }
        drop(snapshot);

        // `reported` has moved on, so the batch must not be lost to a store error.
        while !batch.is_empty() && outbox.enqueue(batch.clone()).await.is_err() {
            sleep(INTERVAL).await;
        }

        sleep(INTERVAL).await;
        tokio::select! {
            Ok(()) = changes.changed() => {}
            Ok(()) = current.changed() => {}
            // The end of `FILLING` causes no change, so the loop polls while a member of the last run is unaccounted
            // for.
            () = sleep(INTERVAL), if reported.is_waiting() => {}
            else => return,
        }
    }
}

/// Loads the members that the handlers knew as running when the last run ended.
async fn resume(outbox: &dyn Outbox) -> Reported {
    loop {
        if let Ok(bodies) = outbox.running_members().await {
            let members = bodies.iter().map(|body| serde_json::from_str(body));
            return Reported::resume(members.flatten());
        }
        sleep(INTERVAL).await;
    }
}

/// Whether the same program has been getting the same events. Timeout and attempts do not matter.
fn is_among(target: &Target, known: &[Target]) -> bool {
    known.iter().any(|other| {
        (&other.name, &other.action, &other.filter)
            == (&target.name, &target.action, &target.filter)
    })
}

impl MemberCalls {
    fn is_empty(&self) -> bool {
        self.calls.is_empty() && self.running.is_empty()
    }

    /// Adds a delivery for those of `members` that `target` selects.
    fn add(&mut self, target: &Target, event: Event, members: &[Member]) {
        let kind = event.as_str();
        let selected = members.iter().filter(|Member { name, tags, .. }| {
            let tags = Some(tags as _);
            target.filter.takes(&Subject { kind, name, tags })
        });
        let batch = Batch {
            kind: kind.into(),
            members: selected.cloned().collect(),
        };
        if !batch.members.is_empty() {
            let body = json!(batch).to_string();
            self.calls.push((target.name.clone(), body));
        }
    }

    /// Updates the stored list of running members, from which the next run resumes.
    fn record(&mut self, event: Event, members: &[Member]) {
        let is_running = matches!(event, Event::Join | Event::Update);
        self.running.extend(members.iter().map(|member| {
            let body = is_running.then(|| json!(member).to_string());
            (member.name.to_ascii_lowercase(), body)
        }));
    }
}
