//! The requests that wait for the task that owns the registry. They outlive a client that gives up.
//!
//! A request gets 503 if 4 MiB of registrations and saved tags, or 6 MiB of other changes, are waiting to be applied.
//! Each of these limits is a `Mailbox`, and both feed one `Inbox`.
//!
//! An *addition* is an edit that is refused unless it can be saved, such as a persistent registration. The *keys* of an
//! edit are the instances and checks that it concerns.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio::time::timeout;

use crate::daemon::services::local_registry::edit::{Edit, Edited, Kind, Share};
use crate::daemon::services::local_registry::error::RegistryError;
use crate::daemon::services::local_registry::keys::Key;
use crate::daemon::services::local_registry::state::{Output, State};
use crate::member::ServiceSet;
use crate::node::{RegisterError, Stopped};

/// The cost of a request besides its content.
const REQUEST_BYTES: usize = 1024;
/// How long a reply waits for its change to be saved.
pub(crate) const SAVE_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) enum Request {
    Edit(Edit, Reply<Edited>),
    /// A TTL report. It is so frequent that it changes the state in place, instead of on a copy. The `Edit` does the
    /// same, and is used if the registration of its check is still being written.
    Report(Edit, Report, Reply<()>),
    List(Output, Reply<Arc<ServiceSet>>),
    Read(Box<dyn FnOnce(&State) + Send>),
    /// A change that needs no gossip, and is saved at once.
    Note(Box<dyn FnOnce(&mut State) + Send>, Reply<Option<Saving>>),
    /// A write even if nothing has changed, which tests the disk.
    Rewrite(Reply<Option<Saving>>),
}

impl Request {
    fn edit(&self) -> Option<&Edit> {
        match self {
            Request::Edit(edit, _) | Request::Report(edit, ..) => Some(edit),
            Request::List(..) | Request::Read(_) | Request::Note(..) | Request::Rewrite(_) => None,
        }
    }

    fn is_addition(&self) -> bool {
        self.edit().is_some_and(|edit| edit.kind == Kind::Addition)
    }

    fn keys(&self) -> impl Iterator<Item = &Key> {
        self.edit().into_iter().flat_map(|edit| &edit.keys)
    }
}

/// Records a TTL report, and returns whether that has changed the check's state.
pub(crate) type Report = Arc<dyn Fn(&mut State) -> Result<bool, RegistryError> + Send + Sync>;

/// The result of a write.
pub(crate) type Written = Result<(), Arc<RegistryError>>;
/// Receives the result when a write has ended.
pub(crate) type Saving = watch::Receiver<Written>;

/// Waits for the write, if there is one, for at most `limit`.
pub(crate) async fn await_write(saving: Option<Saving>, limit: Duration) -> Written {
    let Some(mut saving) = saving else {
        return Ok(());
    };
    if timeout(limit, saving.changed()).await.is_err() {
        tracing::warn!("the disk is not responding; the state of services is not saved yet");
        return Err(Arc::new(RegistryError::DiskTimeout));
    }
    saving.borrow().clone()
}

type Respond<T> = Box<dyn FnOnce(Result<T, RegistryError>, Option<Saving>) + Send + Sync>;

/// The way back to the sender.
pub(crate) struct Reply<T> {
    respond: Respond<T>,
    /// The request's bytes in its mailbox. They are freed when the last clone of this is dropped.
    pub(crate) share: Share,
}

impl<T> Reply<T> {
    /// The sender waits a moment for `saving` before it returns `result`.
    pub(crate) fn send(self, result: Result<T, RegistryError>, saving: Option<Saving>) {
        (self.respond)(result, saving);
    }
}

impl Reply<()> {
    /// The same reply for a result that the sender does not need.
    pub(super) fn discarding<T>(self) -> Reply<T> {
        let Reply { respond, share } = self;
        Reply {
            respond: Box::new(|result, saving| respond(result.map(drop), saving)),
            share,
        }
    }
}

/// The owner's end of all mailboxes.
pub(crate) struct Inbox {
    requests: mpsc::UnboundedReceiver<Request>,
    queued: VecDeque<Request>,
    was_last_addition: bool,
}

impl Inbox {
    /// An inbox, and a mailbox for each of the `capacities`, in bytes.
    pub(crate) fn new<const N: usize>(capacities: [u32; N]) -> (Self, [Mailbox; N]) {
        let (sender, requests) = mpsc::unbounded_channel();
        let mailboxes = capacities.map(|capacity| Mailbox {
            requests: sender.clone(),
            free: Arc::new(Semaphore::new(capacity as usize)),
            capacity,
        });
        let inbox = Inbox {
            requests,
            queued: VecDeque::new(),
            was_last_addition: false,
        };
        (inbox, mailboxes)
    }

    /// The next request, or `None` once all mailboxes are gone. That is the oldest one, but after each addition
    /// another kind of request may go first. A flood of additions thus delays only the changes of the same
    /// instances and checks. Cancel-safe.
    pub(crate) async fn next(&mut self) -> Option<Request> {
        if self.queued.is_empty() {
            self.queued.push_back(self.requests.recv().await?);
        }
        let arrived = std::iter::from_fn(|| self.requests.try_recv().ok());
        self.queued.extend(arrived);
        let overtaker = self.was_last_addition.then(|| self.overtaker()).flatten();
        let request = self.queued.remove(overtaker.unwrap_or(0))?;
        self.was_last_addition = request.is_addition();
        Some(request)
    }

    /// The position of the first request that is no addition and shares no key with an earlier one.
    fn overtaker(&self) -> Option<usize> {
        let mut earlier = BTreeSet::new();
        self.queued.iter().position(|request| {
            // `any` would stop at the first known key, and leave the others unrecorded.
            let known = request.keys().filter(|&key| !earlier.insert(key)).count();
            known == 0 && !request.is_addition()
        })
    }
}

/// A share of the inbox that is bounded in bytes. Clones share it.
#[derive(Clone)]
pub(crate) struct Mailbox {
    requests: mpsc::UnboundedSender<Request>,
    free: Arc<Semaphore>,
    capacity: u32,
}

impl Mailbox {
    /// Sends a request with `bytes` of content, and waits for the reply. One that exceeds the capacity is admitted only
    /// to an empty mailbox. The agent's own requests have no size, and are never refused.
    pub(crate) async fn ask<T: Send + 'static>(
        &self,
        bytes: Option<usize>,
        request: impl FnOnce(Reply<T>) -> Request,
    ) -> Result<T, RegistryError> {
        let (value, _) = self.ask_and_save(bytes, request).await?;
        Ok(value)
    }

    /// Like [`ask`](Self::ask), but also returns the result of the write that the reply has waited for.
    pub(crate) async fn ask_and_save<T: Send + 'static>(
        &self,
        bytes: Option<usize>,
        request: impl FnOnce(Reply<T>) -> Request,
    ) -> Result<(T, Written), RegistryError> {
        let admit = |bytes| {
            let cost = u32::try_from(REQUEST_BYTES + bytes).unwrap_or(u32::MAX);
            Arc::clone(&self.free).try_acquire_many_owned(cost.min(self.capacity))
        };
        let share = bytes
            .map(admit)
            .transpose()
            .map_err(|_| RegistryError::Busy)?
            .map(Arc::new);
        let (sender, reply) = oneshot::channel();
        // The sender may have stopped waiting.
        let respond = Box::new(|result, saving| drop(sender.send((result, saving))));
        // If the owner has stopped, `reply` reports that.
        let _ = self.requests.send(request(Reply { respond, share }));
        let (result, saving) = reply.await.map_err(|_| RegisterError::from(Stopped))?;
        let written = await_write(saving, SAVE_TIMEOUT).await;
        Ok((result?, written))
    }
}
