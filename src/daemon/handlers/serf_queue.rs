//! Runs all Serf handlers from one queue, so that scripts see events in the order of their occurrence.
//!
//! A Serf handler is a script that follows Serf's conventions, and a `Target` holds its settings. One task adds member
//! events to the outbox, the stored queue of deliveries. The other performs the deliveries, oldest first.

use std::sync::Arc;
use std::time::SystemTime;

use tokio::sync::watch;
use tokio::task::JoinSet;

use super::delivery::{await_due, deliver};
use super::serf::members;
use crate::node::Node;
use crate::store::outbox::{Outbox, Target};
use crate::util::task::SpawnBoxed;

/// The tasks of the Serf handlers. Dropping this kills the running script.
pub(crate) struct SerfQueue {
    targets: watch::Sender<Vec<Target>>,
    _tasks: JoinSet<()>,
}

impl SerfQueue {
    pub(crate) fn start(targets: Vec<Target>, node: &Node, outbox: &Arc<dyn Outbox>) -> Self {
        let (targets, current) = watch::channel(targets);
        let mut tasks = JoinSet::new();
        tasks.spawn_boxed(members::watch(
            current.clone(),
            node.clone(),
            Arc::clone(outbox),
        ));
        tasks.spawn_boxed(serve(current, node.clone(), Arc::clone(outbox)));
        SerfQueue {
            targets,
            _tasks: tasks,
        }
    }

    /// Interrupts the running script only if its handler has changed.
    pub(crate) fn replace(&self, targets: Vec<Target>) {
        self.targets.send_replace(targets);
    }
}

async fn serve(mut current: watch::Receiver<Vec<Target>>, node: Node, outbox: Arc<dyn Outbox>) {
    let mut changed = outbox.calls_changed();
    // `deliver` guards against the first delivery being the one that ended the agent's last run.
    let mut is_first = true;
    // This fails only once the `SerfQueue` has been dropped.
    while current.has_changed().is_ok() {
        let targets = current.borrow_and_update().clone();
        let names = targets.iter().map(|target| target.name.clone()).collect();
        changed.mark_unchanged();
        let next = outbox.next_in_order(names, SystemTime::now()).await;
        // `position` is that of the delivery's handler in `targets`. Both are `None` after a store error.
        let (position, next) = next.ok().unzip();
        let call = tokio::select! {
            call = await_due(next, &mut changed) => call,
            _ = current.changed() => None,
        };
        if let Some((call, target)) = call.zip(position.and_then(|at| targets.get(at))) {
            // A reload that changes or removes this handler kills its script. The delivery stays in the outbox.
            let replaced = async { drop(current.wait_for(|all| !all.contains(target)).await) };
            tokio::select! {
                _ = deliver(target, None, Some(&node), &call, is_first, outbox.as_ref()) => {}
                () = replaced => {}
            }
            is_first = false;
        }
    }
}
