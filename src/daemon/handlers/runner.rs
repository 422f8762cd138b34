//! One task per target, which performs that target's deliveries sequentially.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;

use super::failure::{Failure, Retry};
use super::program::{self, Capture};
use super::queries::QueryHandlers;
use super::{
    Action, Call, Calls, NextCall, Settled, Signing, SigningKeys, Target, native, serf, webhook,
};
use crate::node::Node;

/// Delay before retrying after a store error.
const STORE_PAUSE: Duration = Duration::from_secs(1);

/// An outbox that also takes deliveries that have no entry in the event log.
pub(crate) trait Enqueue: Calls {
    /// Queues `body` for `target`, and replies once it is durable. Its event id is 0.
    fn enqueue(&self, target: &str, body: &str) -> oneshot::Receiver<()>;
}

/// The delivery tasks. Dropping this stops them and kills running handlers, whose deliveries stay
/// in the outbox for the next run.
pub struct Callers {
    calls: Arc<dyn Calls>,
    /// The source of Serf's member events, and their outbox.
    agent: Option<(Node, Arc<dyn Enqueue>)>,
    queries: Option<QueryHandlers>,
    running: BTreeMap<String, Worker>,
}

/// A running task and the configuration that it was started with.
struct Worker {
    target: Target,
    keys: Option<SigningKeys>,
    _task: JoinSet<()>,
}

impl Callers {
    /// Starts a task for each target.
    #[must_use]
    pub fn start(targets: &[Target], calls: Arc<dyn Calls>) -> Self {
        let mut callers = Callers {
            calls,
            agent: None,
            queries: None,
            running: BTreeMap::new(),
        };
        callers.serve(targets);
        callers
    }

    /// Like [`Self::start`], with webhook signatures, queries and Serf's member events.
    pub(crate) fn start_on(
        node: &Node,
        targets: &[Target],
        signing: &Signing,
        outbox: Arc<dyn Enqueue>,
    ) -> Self {
        let mut callers = Callers {
            calls: outbox.clone(),
            agent: Some((node.clone(), outbox)),
            queries: Some(QueryHandlers::start(node, targets)),
            running: BTreeMap::new(),
        };
        callers.serve_signed(targets, signing);
        callers
    }

    /// Replaces the set of targets. Unchanged targets are not interrupted. A changed target's task
    /// is restarted and repeats any delivery that was in progress.
    pub fn serve(&mut self, targets: &[Target]) {
        self.serve_signed(targets, &Signing::new());
    }

    /// Like [`Self::serve`], with webhook signatures.
    pub(crate) fn serve_signed(&mut self, targets: &[Target], signing: &Signing) {
        if let Some(queries) = &self.queries {
            queries.replace(targets);
        }
        self.running.retain(|name, worker| {
            targets.contains(&worker.target) && signing.get(name) == worker.keys.as_ref()
        });
        for target in targets {
            self.running.entry(target.name.clone()).or_insert_with(|| {
                let keys = signing.get(&target.name).cloned();
                let mut task = JoinSet::new();
                let node = self.agent.as_ref().map(|(node, _)| node.clone());
                task.spawn(serve(
                    target.clone(),
                    keys.clone(),
                    node,
                    Arc::clone(&self.calls),
                ));
                if let Some((node, outbox)) = self.agent.clone()
                    && target.is_serf()
                {
                    task.spawn(serf::members::watch(target.clone(), node, outbox));
                }
                Worker {
                    target: target.clone(),
                    keys,
                    _task: task,
                }
            });
        }
    }
}

async fn serve(
    target: Target,
    keys: Option<SigningKeys>,
    node: Option<Node>,
    calls: Arc<dyn Calls>,
) {
    let mut changed = calls.calls_changed();
    loop {
        changed.mark_unchanged();
        match calls.next_call(&target.name, SystemTime::now()).await {
            Ok(NextCall::Now(call)) => {
                let result = attempt(&target, keys.as_ref(), node.as_ref(), &call).await;
                settle(&target, &call, result, calls.as_ref()).await;
            }
            Ok(NextCall::At(time)) => {
                let left = time.duration_since(SystemTime::now());
                wait(&mut changed, Some(left.unwrap_or_default())).await;
            }
            Ok(NextCall::Later) => wait(&mut changed, None).await,
            Err(_) => tokio::time::sleep(STORE_PAUSE).await,
        }
    }
}

/// Waits for a change in the outbox, for at most `limit`.
async fn wait(changed: &mut watch::Receiver<u64>, limit: Option<Duration>) {
    let woken = changed.changed();
    match limit {
        Some(limit) => drop(tokio::time::timeout(limit, woken).await),
        None => {
            if woken.await.is_err() {
                tokio::time::sleep(STORE_PAUSE).await;
            }
        }
    }
}

async fn settle(target: &Target, call: &Call, result: Result<(), Failure>, calls: &dyn Calls) {
    let (settled, pause) = match result {
        Ok(()) => {
            tracing::debug!(name = target.name, event = call.event, "delivered an event");
            (Settled::Done, None)
        }
        Err(failure) => (after_failure(target, call, &failure), failure.retry_after()),
    };
    // Until the result is stored, the same delivery would be due again immediately.
    while calls.settle_call(call.id, settled.clone()).await.is_err() {
        tokio::time::sleep(STORE_PAUSE).await;
    }
    // `Retry-After` applies to the receiver, so later deliveries wait as well.
    if let Some(pause) = pause {
        tokio::time::sleep(pause).await;
    }
}

async fn attempt(
    target: &Target,
    keys: Option<&SigningKeys>,
    node: Option<&Node>,
    call: &Call,
) -> Result<(), Failure> {
    let timeout = target.timeout;
    match &target.action {
        Action::Program { command } => {
            let input = if target.is_serf() {
                serf::input(&call.body, node).ok_or_else(|| Failure {
                    error: "the event was queued for a handler in another format".into(),
                    retry: Retry::Never,
                })?
            } else {
                native::input(&call.body)
            };
            let result = program::run(command, input, Capture::Nothing, timeout).await;
            result.map(drop).map_err(Failure::retryable)
        }
        Action::Webhook { url, headers } => {
            let request = webhook::Request {
                url: url.clone(),
                headers: headers.clone(),
                keys: keys.cloned(),
                call: call.clone(),
                timeout,
            };
            request.send().await
        }
    }
}

/// Decides whether to retry or park a failed delivery, and logs the decision.
fn after_failure(target: &Target, call: &Call, failure: &Failure) -> Settled {
    // The log field is `name` because tracing already uses `target`.
    let (name, event) = (target.name.as_str(), call.event);
    let (attempts, error) = (call.attempts + 1, failure.error.clone());
    match target.pause_after(attempts) {
        Some(backoff) if failure.retry != Retry::Never => {
            let retry_in = backoff.max(failure.retry_after().unwrap_or_default());
            tracing::info!(name, event, attempts, ?retry_in, error, "delivery failed");
            Settled::Retry {
                at: SystemTime::now() + retry_in,
                error,
            }
        }
        _ => {
            tracing::warn!(
                name,
                event,
                attempts,
                error,
                call = call.id,
                "delivery failed and was parked; retry it with `rumord outbox redrive {}`",
                call.id
            );
            Settled::Parked { error }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use tokio::sync::oneshot;

    use super::super::{CallCursor, CallView, Filter, Redriven, TIMEOUT_DEFAULT};
    use super::*;

    /// An in-memory outbox that records the result of each attempt.
    struct Memory {
        due: Mutex<Vec<(String, Call)>>,
        settled: Mutex<Vec<(u64, Settled)>>,
        changed: watch::Sender<u64>,
    }

    impl Calls for Memory {
        fn next_call(&self, target: &str, _now: SystemTime) -> oneshot::Receiver<NextCall> {
            let (reply, answer) = oneshot::channel();
            let mut due = self.due.lock().expect("no panic");
            let place = due.iter().position(|(name, _)| name == target);
            let next = place.map_or(NextCall::Later, |place| NextCall::Now(due.remove(place).1));
            reply.send(next).expect("it waits");
            answer
        }

        fn settle_call(&self, id: u64, settled: Settled) -> oneshot::Receiver<()> {
            self.settled.lock().expect("no panic").push((id, settled));
            self.changed.send_modify(|changes| *changes += 1);
            let (reply, answer) = oneshot::channel();
            reply.send(()).expect("it waits");
            answer
        }

        fn list_calls(
            &self,
            _after: Option<CallCursor>,
            _limit: usize,
        ) -> oneshot::Receiver<Vec<CallView>> {
            oneshot::channel().1
        }

        fn redrive_call(&self, _id: u64) -> oneshot::Receiver<Redriven> {
            oneshot::channel().1
        }

        fn discard_call(&self, _id: u64) -> oneshot::Receiver<bool> {
            oneshot::channel().1
        }

        fn calls_changed(&self) -> watch::Receiver<u64> {
            self.changed.subscribe()
        }
    }

    fn target(name: &str, script: &str, attempts: u32) -> Target {
        let command = ["sh", "-c", script].map(str::to_owned).to_vec();
        Target {
            name: name.into(),
            action: Action::Program { command },
            filter: Filter::default(),
            timeout: TIMEOUT_DEFAULT,
            attempts,
        }
    }

    fn call(id: u64, attempts: u32) -> Call {
        Call {
            id,
            event: 100 + id,
            body: "{}".into(),
            attempts,
        }
    }

    /// See hashicorp/serf#369.
    #[tokio::test]
    async fn blocked_target_does_not_delay_others() {
        let calls = Arc::new(Memory {
            due: Mutex::new(vec![
                ("slow".into(), call(1, 0)),
                ("good".into(), call(2, 0)),
                ("good".into(), call(3, 0)),
                ("bad".into(), call(4, 0)),
                ("bad".into(), call(5, 1)),
            ]),
            settled: Mutex::default(),
            changed: watch::channel(0).0,
        });
        let targets = [
            target("slow", "sleep 1000", 2),
            target("good", "true", 2),
            target("bad", "exit 1", 2),
        ];
        let shared: Arc<dyn Calls> = calls.clone();
        let tasks = Callers::start(&targets, shared);
        let mut changed = calls.calls_changed();
        let all = changed.wait_for(|&settled| settled >= 4);
        let all = tokio::time::timeout(Duration::from_secs(60), all).await;
        assert!(all.is_ok(), "four calls end");
        drop(tasks);
        let mut settled = calls.settled.lock().expect("no panic").clone();
        settled.sort_by_key(|&(id, _)| id);
        assert_eq!(settled[0], (2, Settled::Done));
        assert_eq!(settled[1], (3, Settled::Done));
        assert!(matches!(&settled[2], (4, Settled::Retry { error, .. }) if error.contains('1')));
        assert!(matches!(settled[3], (5, Settled::Parked { .. })));
    }

    #[tokio::test]
    async fn replacing_targets_leaves_unchanged_ones_running() {
        let calls = Arc::new(Memory {
            due: Mutex::new(vec![
                ("stays".into(), call(1, 0)),
                ("new".into(), call(2, 0)),
            ]),
            settled: Mutex::default(),
            changed: watch::channel(0).0,
        });
        let stays = target("stays", "sleep 1000", 2);
        let shared: Arc<dyn Calls> = calls.clone();
        let mut callers = Callers::start(&[stays.clone(), target("gone", "true", 2)], shared);
        while calls.due.lock().expect("no panic").len() > 1 {
            tokio::task::yield_now().await;
        }
        callers.serve(&[stays.clone(), target("new", "true", 2)]);
        let mut changed = calls.calls_changed();
        let one = changed.wait_for(|&settled| settled >= 1);
        let one = tokio::time::timeout(Duration::from_secs(60), one).await;
        assert!(one.is_ok(), "the new one is called");
        assert_eq!(
            *calls.settled.lock().expect("no panic"),
            [(2, Settled::Done)]
        );
        let names: Vec<&String> = callers.running.keys().collect();
        assert_eq!(names, ["new", "stays"]);
    }
}
