//! Follows a state on a thread of its own, and keeps only its latest value.
//!
//! After an isolation of the agent, the list is delivered again, so that a proxy forgets the servers that failed
//! meanwhile. If instances are missing from an incomplete list, or from the first list after an error, the watch waits
//! 5 s in case they reappear.

use std::{io, thread};

use tokio::sync::watch;

use crate::cli::{EXIT_FAILED, Failure};

/// The text to print or to pass on, or the failure that has ended the feed.
type Update = Result<String, Failure>;

/// The sending end of the thread.
pub(in crate::cli) struct Updates(watch::Sender<Update>);

impl Updates {
    pub(in crate::cli) fn send(&self, text: String) {
        self.0.send_modify(|update| *update = Ok(text));
    }
}

/// The receiving end of the thread.
pub(super) struct Feed(watch::Receiver<Update>);

impl Feed {
    pub(super) fn start(
        follow: impl FnOnce(&Updates) -> Result<!, Failure> + Send + 'static,
    ) -> io::Result<Self> {
        let (sender, receiver) = watch::channel(Err(stopped()));
        thread::Builder::new().name("feed".into()).spawn(move || {
            let updates = Updates(sender);
            let Err(failure) = follow(&updates);
            updates.0.send_modify(|update| *update = Err(failure));
        })?;
        Ok(Feed(receiver))
    }

    /// Waits for an update that [`latest`](Self::latest) has not returned yet.
    pub(super) async fn changed(&mut self) {
        // If the thread has ended, `latest` returns the reason.
        let _ = self.0.changed().await;
    }

    pub(super) fn latest(&mut self) -> Update {
        let has_ended = self.0.has_changed().is_err();
        let line = self.0.borrow_and_update().clone()?;
        if has_ended { Err(stopped()) } else { Ok(line) }
    }
}

fn stopped() -> Failure {
    Failure::new(
        EXIT_FAILED,
        "the watch has stopped unexpectedly; start it again",
    )
}
