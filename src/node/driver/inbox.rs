//! The queues of requests from the handles.
//!
//! Writers of tags have a queue of their own, which alternates with that of all other requests. A writer
//! that edits the tags on its own task holds that queue for its [`Turn`]. It may never be polled again, so
//! the turn is not a lock: after its time, it passes to the next writer that waits.

use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};

use super::Driver;

/// The capacity of each queue. Further callers wait in order.
const REQUESTS_MAX: usize = 64;

/// A call from a handle, which runs on the driver's task.
pub(in crate::node) type Request = Box<dyn FnOnce(&mut Driver) + Send + Sync>;

/// A request that reads or writes the tags, and the turn that it begins, if any.
pub(in crate::node) type TagRequest = (Request, Option<Turn>);

/// The right to make the next change of the tags.
pub(in crate::node) struct Turn {
    /// The time for which other writers wait.
    pub(in crate::node) length: Duration,
    pub(in crate::node) write: oneshot::Receiver<Request>,
}

/// The driver's end of both queues.
pub(in crate::node) struct Inbox {
    tags: TagQueue,
    others: mpsc::Receiver<Request>,
    was_last_for_tags: bool,
}

struct TagQueue {
    requests: mpsc::Receiver<TagRequest>,
    /// The end of the current turn, and its write.
    turn: Option<(Instant, oneshot::Receiver<Request>)>,
}

impl Inbox {
    pub(in crate::node) fn new() -> (mpsc::Sender<Request>, mpsc::Sender<TagRequest>, Self) {
        let (sender, others) = mpsc::channel(REQUESTS_MAX);
        let (tag_sender, requests) = mpsc::channel(REQUESTS_MAX);
        let tags = TagQueue {
            requests,
            turn: None,
        };
        (
            sender,
            tag_sender,
            Inbox {
                tags,
                others,
                was_last_for_tags: false,
            },
        )
    }

    pub(super) fn is_empty(&self) -> bool {
        self.others.is_empty() && self.tags.requests.is_empty()
    }

    /// The next request, or `None` once all handles are gone. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<Request> {
        if std::mem::take(&mut self.was_last_for_tags)
            && let Ok(request) = self.others.try_recv()
        {
            return Some(request);
        }
        tokio::select! {
            biased;
            Some(request) = self.tags.next() => {
                self.was_last_for_tags = true;
                Some(request)
            }
            request = self.others.recv() => request,
        }
    }
}

impl TagQueue {
    async fn next(&mut self) -> Option<Request> {
        let (request, turn) = loop {
            let Some((end, write)) = &mut self.turn else {
                break self.requests.recv().await?;
            };
            let successor = async {
                sleep_until(*end).await;
                self.requests.recv().await
            };
            tokio::select! {
                biased;
                write = write => match write {
                    Ok(request) => break (request, None),
                    Err(_) => self.turn = None,
                },
                next = successor => break next?,
            }
        };
        self.turn = turn.map(|turn| (Instant::now() + turn.length, turn.write));
        Some(request)
    }
}

/// A request that runs `action`, and its result, which arrives once its effects are in the snapshot.
pub(in crate::node) fn with_reply<T: Send + 'static>(
    action: impl FnOnce(&mut Driver) -> T + Send + Sync + 'static,
) -> (Request, oneshot::Receiver<T>) {
    let (reply, result) = oneshot::channel();
    let request = |driver: &mut Driver| {
        let result = action(driver);
        driver.waiters.await_flush(reply, result);
    };
    (Box::new(request), result)
}
