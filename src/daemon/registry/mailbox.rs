//! The requests that wait for the registry's owner. They outlive a client that gives up.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};
use tokio::time::timeout;

use super::edit::{Edit, Edited};
use super::error::RegistryError;
use super::state::State;
use crate::daemon::checks::Outcome;
use crate::daemon::credentials::scope::Scopes;
use crate::member::ServiceSet;
use crate::node::{RegisterError, Stopped};

/// The cost of a request besides its content.
const REQUEST_BYTES: usize = 1024;
/// How long a reply waits for its change to be saved.
const SAVE_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) enum Request {
    /// An edit that is refused unless it can be saved.
    Add(Edit, Reply<Edited>),
    /// An edit that applies whatever the state of the disk.
    Update(Edit, Reply<Edited>),
    /// A report for the TTL check with this ID.
    Report(String, Outcome, Scopes, Reply<()>),
    List(Reply<Arc<ServiceSet>>),
    Read(Box<dyn FnOnce(&State) + Send>),
    Flush(Reply<Saving>),
}

/// Closes when a write has ended.
pub(super) type Saving = watch::Receiver<()>;

/// The way back to the sender. It holds the request's share of the mailbox.
pub(super) struct Reply<T> {
    sender: oneshot::Sender<(Result<T, RegistryError>, Option<Saving>)>,
    _share: Option<OwnedSemaphorePermit>,
}

impl<T> Reply<T> {
    /// The sender waits a moment for `saving` before it returns `result`.
    pub(super) fn send(self, result: Result<T, RegistryError>, saving: Option<Saving>) {
        // The sender may have stopped waiting.
        let _ = self.sender.send((result, saving));
    }
}

/// A queue that is bounded in bytes. Clones share it.
#[derive(Clone)]
pub(super) struct Mailbox {
    requests: mpsc::UnboundedSender<Request>,
    free: Arc<Semaphore>,
    capacity: u32,
}

impl Mailbox {
    pub(super) fn new(capacity: u32) -> (Self, mpsc::UnboundedReceiver<Request>) {
        let (requests, receiver) = mpsc::unbounded_channel();
        let free = Arc::new(Semaphore::new(capacity as usize));
        (
            Mailbox {
                requests,
                free,
                capacity,
            },
            receiver,
        )
    }

    /// Sends a request with `bytes` of content. One that exceeds the capacity must be alone. The
    /// agent's own requests have no size, and are never refused.
    pub(super) async fn ask<T>(
        &self,
        bytes: Option<usize>,
        request: impl FnOnce(Reply<T>) -> Request,
    ) -> Result<T, RegistryError> {
        let admit = |bytes| {
            let cost = u32::try_from(REQUEST_BYTES + bytes).unwrap_or(u32::MAX);
            Arc::clone(&self.free).try_acquire_many_owned(cost.min(self.capacity))
        };
        let _share = bytes
            .map(admit)
            .transpose()
            .map_err(|_| RegistryError::Busy)?;
        let (sender, reply) = oneshot::channel();
        // If the owner has stopped, `reply` reports that.
        let _ = self.requests.send(request(Reply { sender, _share }));
        let (result, saving) = reply.await.map_err(|_| RegisterError::from(Stopped))?;
        if let Some(mut saving) = saving
            && timeout(SAVE_TIMEOUT, saving.changed()).await.is_err()
        {
            tracing::warn!("the disk is not responding; the state of services will be saved later");
        }
        result
    }
}
