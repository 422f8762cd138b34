//! The tasks that perform deliveries: one per target, and one for all Serf handlers.
//!
//! A *target* is a handler program or a webhook. Its deliveries, the `Call`s, wait in the outbox, a queue in the
//! store. Besides events, a target may take alerts about the problems that `rumord doctor` lists.
//!
//! Serf handlers, the scripts that follow Serf's conventions, share a task so that they see events in order.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::task::JoinSet;

use super::SigningKeys;
use super::delivery::{self, await_due, deliver};
use super::queries::QueryHandlers;
use super::serf_queue::SerfQueue;
use crate::node::Node;
use crate::store::outbox::{Call, Calls, Outbox, Settled, Target};
use crate::util::task::SpawnBoxed;

/// The default time for which a problem must last before it is sent, so that a brief one alerts nobody.
const AFTER_DEFAULT: Duration = Duration::from_secs(60);

/// A handler or webhook with all its settings.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Recipient {
    pub(crate) target: Target,
    pub(crate) keys: Option<SigningKeys>,
    pub(crate) held_back: HeldBack,
    /// The time for which a problem must last before it is sent.
    pub(crate) after: Duration,
}

/// Records which alerts have been sent. Several agents may queue the same alert, and a target should get it once.
pub(crate) trait Receipts: Send + Sync {
    /// Whether any agent has told `target` all that `body` says.
    fn is_delivered(&self, target: &str, body: &str) -> bool;

    fn note_delivered(&self, target: &str, body: &str);
}

/// The later deliveries that wait while an earlier one is retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HeldBack {
    None,
    /// Those with the same event name, or about the same member.
    Related,
    All,
}

impl From<Target> for Recipient {
    fn from(target: Target) -> Self {
        Recipient {
            target,
            keys: None,
            held_back: HeldBack::Related,
            after: AFTER_DEFAULT,
        }
    }
}

/// The delivery tasks. Dropping this stops them and kills running handlers, whose deliveries stay
/// in the outbox for the next run.
pub struct Callers {
    /// The outbox, through the smaller interface that tests can supply without an `Agent`.
    calls: Arc<dyn Calls>,
    agent: Option<Agent>,
    /// The task of each target by its name, with the settings that it was started with.
    running: BTreeMap<String, (Recipient, JoinSet<()>)>,
}

/// The parts that need a node. Only tests run without them.
struct Agent {
    node: Node,
    outbox: Arc<dyn Outbox>,
    receipts: Arc<dyn Receipts>,
    queries: QueryHandlers,
    serf: Option<SerfQueue>,
}

impl Callers {
    /// Starts a task for each target.
    #[cfg(test)]
    fn start(targets: &[Target], calls: Arc<dyn Calls>) -> Self {
        let mut callers = Callers {
            calls,
            agent: None,
            running: BTreeMap::new(),
        };
        callers.serve(targets);
        callers
    }

    /// Starts a task for each recipient, the queue of the Serf handlers, and the task that answers queries.
    pub(crate) fn start_on(
        node: &Node,
        recipients: &[Recipient],
        outbox: Arc<dyn Outbox>,
        receipts: Arc<dyn Receipts>,
    ) -> Self {
        let mut callers = Callers {
            calls: outbox.clone(),
            agent: Some(Agent {
                node: node.clone(),
                outbox,
                receipts,
                queries: QueryHandlers::start(node, &Recipient::targets(recipients)),
                serf: None,
            }),
            running: BTreeMap::new(),
        };
        callers.replace(recipients);
        callers
    }

    /// Calls `replace` with the default settings for each target.
    #[cfg(test)]
    fn serve(&mut self, targets: &[Target]) {
        self.replace(&Vec::from_iter(
            targets.iter().cloned().map(Recipient::from),
        ));
    }

    /// Replaces the set of targets. Unchanged targets are not interrupted. A changed target's task is restarted and
    /// repeats any delivery that was in progress.
    pub(crate) fn replace(&mut self, recipients: &[Recipient]) {
        // Without an agent there is no Serf queue, and each Serf handler gets a task like any other target.
        let has_queue = self.agent.is_some();
        let (serf, others): (Vec<_>, Vec<_>) = (recipients.iter().cloned())
            .partition(|recipient| has_queue && recipient.target.is_serf());
        if let Some(agent) = &mut self.agent {
            agent.queries.replace(&Recipient::targets(recipients));
            agent.serve_serf(Recipient::targets(&serf));
        }

        // The tasks that are not kept stop when they are dropped.
        let mut previous = std::mem::take(&mut self.running);
        for recipient in others {
            let name = recipient.target.name.clone();
            let kept = previous.remove(&name).filter(|(old, _)| *old == recipient);
            let running = kept.unwrap_or_else(|| {
                let outbox = self.agent.as_ref().map(|agent| Arc::clone(&agent.outbox));
                let receipts = self.agent.as_ref().map(|agent| Arc::clone(&agent.receipts));
                let receipts = receipts.filter(|_| recipient.target.filter.takes_problems());
                let mut task = JoinSet::new();
                task.spawn_boxed(recipient.clone().serve(
                    Arc::clone(&self.calls),
                    outbox,
                    receipts,
                ));
                (recipient, task)
            });
            self.running.insert(name, running);
        }
    }
}

impl Agent {
    fn serve_serf(&mut self, targets: Vec<Target>) {
        match &self.serf {
            _ if targets.is_empty() => self.serf = None,
            Some(queue) => queue.replace(targets),
            None => self.serf = Some(SerfQueue::start(targets, &self.node, &self.outbox)),
        }
    }
}

impl Recipient {
    pub(crate) fn targets(all: &[Recipient]) -> Vec<Target> {
        all.iter()
            .map(|recipient| recipient.target.clone())
            .collect()
    }

    /// Delivers an alert that the outbox could not store, because a failing disk must be reported too. It has the usual
    /// attempts, but is dropped after the last one.
    pub(crate) async fn deliver_unstored(self, body: String, receipts: Arc<dyn Receipts>) {
        let name = &self.target.name;
        // The alert is in neither the outbox nor the event log, so both ids are 0.
        let mut call = Call {
            id: 0,
            event: 0,
            body,
            attempts: 0,
        };
        while !receipts.is_delivered(name, &call.body) {
            let Err(failure) =
                delivery::attempt(&self.target, self.keys.as_ref(), None, &call).await
            else {
                return receipts.note_delivered(name, &call.body);
            };
            call.attempts += 1;
            tracing::warn!(name, call.attempts, failure.error, "cannot send problems");
            match failure.next_pause(&self.target, call.attempts) {
                Some(pause) => tokio::time::sleep(pause).await,
                None => return,
            }
        }
    }

    /// Performs this target's deliveries one at a time. `outbox` is `None` only in tests, and `receipts` also for a
    /// target that takes no alerts.
    async fn serve(
        self,
        calls: Arc<dyn Calls>,
        outbox: Option<Arc<dyn Outbox>>,
        receipts: Option<Arc<dyn Receipts>>,
    ) {
        let name = &self.target.name;
        let mut changed = calls.calls_changed();
        let mut is_first = true;
        loop {
            changed.mark_unchanged();
            let now = SystemTime::now();
            let next = match (&outbox, self.held_back) {
                (Some(outbox), HeldBack::None) => outbox.next_due(name, now).await,
                (Some(outbox), HeldBack::All) => {
                    let next = outbox.next_in_order(vec![name.clone()], now).await;
                    next.map(|(_, next)| next)
                }
                // This is `HeldBack::Related`, the only order that `Calls` offers.
                _ => calls.next_call(name, now).await,
            };
            let Some(call) = await_due(next.ok(), &mut changed).await else {
                continue;
            };
            // Several agents may have queued the same alert, and another one may have sent it by now.
            if receipts
                .as_ref()
                .is_some_and(|it| it.is_delivered(name, &call.body))
            {
                delivery::record(&call, Settled::Done, calls.as_ref()).await;
                continue;
            }

            let keys = self.keys.as_ref();
            let has_succeeded =
                deliver(&self.target, keys, None, &call, is_first, calls.as_ref()).await;
            if has_succeeded && let Some(receipts) = &receipts {
                receipts.note_delivered(name, &call.body);
            }
            is_first = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use tokio::sync::{oneshot, watch};

    use super::*;
    use crate::store::outbox::{Action, CallCursor, CallView, Filter, NextCall, Redriven};

    /// An in-memory outbox that records the result of each attempt.
    struct Memory {
        due: Mutex<Vec<(String, Call)>>,
        settled: Mutex<Vec<(u64, Settled)>>,
        changed: watch::Sender<u64>,
        /// The id of the newest delivery from before the start.
        last_earlier: u64,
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

        fn predates_start(&self, id: u64) -> bool {
            id <= self.last_earlier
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
            timeout: Duration::from_hours(1),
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
            last_earlier: 0,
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
        std::assert_matches!(&settled[2], (4, Settled::Retry { error, .. }) if error.contains('1'));
        std::assert_matches!(settled[3], (5, Settled::Parked { .. }));
    }

    /// The results that a target with two attempts records for `due`, of which the first two predate the start.
    async fn results_after_a_start(script: &str, due: &[Call], count: u64) -> Vec<String> {
        let calls = Arc::new(Memory {
            due: Mutex::new(due.iter().map(|call| ("a".into(), call.clone())).collect()),
            settled: Mutex::default(),
            changed: watch::channel(0).0,
            last_earlier: 2,
        });
        let _tasks = Callers::start(&[target("a", script, 2)], calls.clone());
        let mut changed = calls.calls_changed();
        let all = changed.wait_for(|&settled| settled >= count);
        tokio::time::timeout(support::BOUND, all)
            .await
            .unwrap()
            .unwrap();

        let settled = calls.settled.lock().unwrap();
        let describe = |(id, settled): &(u64, Settled)| match settled {
            Settled::Done => format!("{id} done"),
            Settled::Retry { attempt, .. } => format!("{id} failed attempt {attempt}"),
            Settled::Parked { attempt, .. } => format!("{id} parked after {attempt}"),
        };
        settled.iter().map(describe).collect()
    }

    #[tokio::test]
    async fn only_a_delivery_that_a_stop_may_have_interrupted_is_counted_in_advance() {
        let backlog = [call(1, 0), call(2, 0), call(3, 0)];
        assert_eq!(
            results_after_a_start("true", &backlog, 4).await,
            ["1 failed attempt 1", "1 done", "2 done", "3 done"]
        );
        assert_eq!(
            results_after_a_start("true", &[call(3, 0)], 1).await,
            ["3 done"]
        );
        assert_eq!(
            results_after_a_start("false", &[call(1, 0)], 2).await,
            ["1 failed attempt 1"; 2]
        );
        assert_eq!(
            results_after_a_start("true", &[call(1, 2), call(2, 0)], 2).await,
            ["1 parked after 3", "2 done"]
        );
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
            last_earlier: 0,
        });
        let stays = target("stays", "sleep 1000", 2);
        let shared: Arc<dyn Calls> = calls.clone();
        let mut callers = Callers::start(&[stays.clone(), target("gone", "true", 2)], shared);
        let taken = async {
            while calls.due.lock().expect("no panic").len() > 1 {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(support::BOUND, taken)
            .await
            .expect("the first call starts");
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
