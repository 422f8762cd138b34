//! Runs the blocking loop of a watch on a thread of its own, and hands its values to the asynchronous side.
//!
//! Only the latest value is kept, so a slow command skips the values in between.

use std::{io, thread};

use tokio::sync::watch;

use crate::cli::{EXIT_FAILED, Failure};

/// The text to print or to pass on, or the failure that has ended the feed.
type Update = Result<String, Failure>;

/// The end through which the thread sends new values.
pub(in crate::cli) struct Updates(watch::Sender<Update>);

impl Updates {
    pub(in crate::cli) fn send(&self, text: String) {
        self.0.send_modify(|update| *update = Ok(text));
    }
}

/// The end that receives the thread's values.
pub(super) struct Feed(watch::Receiver<Update>);

impl Feed {
    pub(super) fn start(
        follow: impl FnOnce(&Updates) -> Result<!, Failure> + Send + 'static,
    ) -> io::Result<Self> {
        // The initial value is read only if the thread panics before it has sent anything.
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
