//! Wakes the streams that are derived from snapshots.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::sync::watch;

/// Waits for changes of the table or the readiness.
pub(super) struct Wakeup {
    changes: watch::Receiver<u64>,
    /// Resolves at the next change, or when the node has stopped.
    changed: Option<Pin<Box<dyn Future<Output = ()> + Send + Sync>>>,
}

impl Wakeup {
    pub(crate) fn new(changes: watch::Receiver<u64>) -> Self {
        Wakeup {
            changes,
            changed: None,
        }
    }

    /// Calls `read` after each change until it finds an item or the node has stopped. The `Wakeup` is a field of
    /// `stream`, which `read` borrows as a whole, so it is passed as an accessor.
    pub(crate) fn poll<S, T>(
        stream: &mut S,
        wakeup: fn(&mut S) -> &mut Wakeup,
        read: fn(&mut S) -> Option<T>,
        context: &mut Context<'_>,
    ) -> Poll<Option<T>> {
        loop {
            // The channel is read before the snapshot, so that no change falls between the two.
            let mut changes = wakeup(stream).changes.clone();
            let has_stopped = changes.has_changed().is_err();
            changes.mark_unchanged();
            let item = read(stream);
            if item.is_some() || has_stopped {
                return Poll::Ready(item);
            }
            let changed = Box::pin(async move { _ = changes.changed().await });
            ready!(
                wakeup(stream)
                    .changed
                    .insert(changed)
                    .as_mut()
                    .poll(context)
            );
        }
    }
}
