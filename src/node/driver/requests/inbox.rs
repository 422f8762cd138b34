//! The queue of requests from the handles.
//!
//! There are two kinds of requests. *Prompt* ones run in their order of arrival. Those *in turn* keep their order among
//! themselves, but may have to wait, and prompt ones then overtake them. The requests in turn are the changes of tags,
//! and a departure, which must follow those.
//!
//! `Node::update_tags` reads the tags, edits them on the caller's task and writes them back. For that it gets a
//! [`Turn`], during which the other requests in turn wait. The caller's future may never be polled again, so a turn is
//! not a lock: once its time is up, it passes to the next request that waits, and the late write is not run.

use std::collections::VecDeque;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::{Instant, sleep_until};

use crate::node::driver::Driver;
use crate::node::error::Stopped;

/// The capacity of the queue, and the number of requests that wait for their turn. Further callers wait
/// in order.
const REQUESTS_MAX: usize = 64;

/// A call from a handle, which runs on the driver's task.
pub(in crate::node) type Request = Box<dyn FnOnce(&mut Driver) + Send + Sync>;

/// The right to make the next change of the tags.
pub(in crate::node) struct Turn {
    /// The time for which other writers wait.
    pub(in crate::node) length: Duration,
    /// Delivers the holder's change, which ends the turn.
    pub(in crate::node) write: oneshot::Receiver<Request>,
}

enum Arrival {
    Prompt(Request),
    InTurn(Waiting),
}

struct Waiting {
    request: Request,
    /// The turn that the request begins.
    turn: Option<Turn>,
    /// Bounds the waiting requests, which have left the channel and no longer count against its capacity.
    _place: OwnedSemaphorePermit,
}

/// The handles' end of the queue.
#[derive(Clone)]
pub(in crate::node) struct Requests {
    arrivals: mpsc::Sender<Arrival>,
    places: Arc<Semaphore>,
}

impl Requests {
    pub(in crate::node) async fn send(&self, request: Request) -> Result<(), Stopped> {
        self.deliver(Arrival::Prompt(request)).await
    }

    /// Queues a request that runs after all earlier ones and their turns. If it has a `turn`, that begins as it runs.
    pub(in crate::node) async fn send_in_turn(
        &self,
        request: Request,
        turn: Option<Turn>,
    ) -> Result<(), Stopped> {
        let place = Arc::clone(&self.places).acquire_owned().await;
        let waiting = Waiting {
            request,
            turn,
            _place: place.map_err(|_| Stopped)?,
        };
        self.deliver(Arrival::InTurn(waiting)).await
    }

    async fn deliver(&self, arrival: Arrival) -> Result<(), Stopped> {
        self.arrivals.send(arrival).await.map_err(|_| Stopped)
    }

    pub(in crate::node) fn is_closed(&self) -> bool {
        self.arrivals.is_closed()
    }

    pub(in crate::node) async fn closed(&self) {
        self.arrivals.closed().await;
    }
}

/// The driver's end of the queue.
pub(in crate::node) struct Inbox {
    arrivals: mpsc::Receiver<Arrival>,
    turns: Turns,
    /// Whether the previous request was one in turn, so that a prompt one goes next if there is any.
    was_last_in_turn: bool,
}

#[derive(Default)]
struct Turns {
    waiting: VecDeque<Waiting>,
    /// The end of the current turn, and its write.
    current: Option<(Instant, oneshot::Receiver<Request>)>,
}

impl Inbox {
    pub(in crate::node) fn new() -> (Requests, Self) {
        let (sender, arrivals) = mpsc::channel(REQUESTS_MAX);
        let requests = Requests {
            arrivals: sender,
            places: Arc::new(Semaphore::new(REQUESTS_MAX)),
        };
        let inbox = Inbox {
            arrivals,
            turns: Turns::default(),
            was_last_in_turn: false,
        };
        (requests, inbox)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.arrivals.is_empty() && self.turns.waiting.is_empty()
    }

    /// The next request, or `None` once all handles are gone. Cancel safe.
    pub(crate) async fn next(&mut self) -> Option<Request> {
        loop {
            let arrival = tokio::select! {
                biased;
                // The two kinds alternate, so that a health report does not wait behind all queued
                // tags.
                request = self.turns.next(), if !self.was_last_in_turn || self.arrivals.is_empty() => {
                    self.was_last_in_turn = true;
                    return Some(request);
                }
                arrival = self.arrivals.recv() => arrival?,
            };

            match arrival {
                Arrival::InTurn(waiting) => self.turns.waiting.push_back(waiting),
                Arrival::Prompt(request) => {
                    self.was_last_in_turn = false;
                    return Some(request);
                }
            }
        }
    }
}

impl Turns {
    /// The write of the current turn, or else the next waiting request.
    async fn next(&mut self) -> Request {
        if let Some((end, write)) = &mut self.current {
            let written = tokio::select! {
                biased;
                // An error means that the holder has given up its turn.
                written = write => written.ok(),
                // A turn outlasts its time for as long as nobody else waits.
                () = sleep_until(*end), if !self.waiting.is_empty() => None,
            };
            self.current = None;
            if let Some(request) = written {
                return request;
            }
        }

        let Some(Waiting { request, turn, .. }) = self.waiting.pop_front() else {
            return pending().await;
        };
        self.current = turn.map(|turn| (Instant::now() + turn.length, turn.write));
        request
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
