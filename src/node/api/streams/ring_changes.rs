//! A stream of the changes of a hash ring.

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use arc_swap::ArcSwap;
use futures_core::Stream;

use super::wakeup::Wakeup;
use crate::member::NodeName;
use crate::member::ring::Ring;
use crate::node::api::handle::Node;
use crate::node::snapshot::Snapshot;
use crate::node::snapshot::rings::RingTracker;
use crate::node::snapshot::selection::Selection;

/// Two consecutive rings of a [`RingChanges`] stream.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RingChange {
    /// This node's name.
    pub local: NodeName,
    /// The ring of the previous change; empty at first.
    pub previous: Arc<Ring>,
    /// The ring now.
    pub current: Arc<Ring>,
}

impl RingChange {
    /// Whether this node has become the owner of `key`.
    #[must_use]
    pub fn gained(&self, key: impl AsRef<[u8]>) -> bool {
        self.owns(&key) && self.previous.owner(key) != Some(&self.local)
    }

    /// Whether this node has ceased to be the owner of `key`.
    #[must_use]
    pub fn lost(&self, key: impl AsRef<[u8]>) -> bool {
        self.previous.owner(&key) == Some(&self.local) && !self.owns(key)
    }

    /// Whether this node owns `key` now.
    #[must_use]
    pub fn owns(&self, key: impl AsRef<[u8]>) -> bool {
        self.current.owner(key) == Some(&self.local)
    }
}

/// The changes of a [ring](Snapshot::ring), starting from an empty one. Use it as a [`Stream`] or call
/// [`next`](Self::next).
///
/// The node gains no keys before it is ready, and has lost them all before the stream ends. A slow
/// reader gets several changes as one. The stream does not keep the node running.
pub struct RingChanges {
    snapshot: Arc<ArcSwap<Snapshot>>,
    tracker: RingTracker,
    ring: Arc<Ring>,
    wakeup: Wakeup,
}

/// # Sharding
impl Node {
    /// The current hash ring of the members that match `selection`; see [`Snapshot::ring`].
    /// [`follow_ring`](Node::follow_ring) reports its changes. The rings of the last 16 selections are
    /// reused while they are unchanged, so this is cheap enough to call for every request. After a change,
    /// concurrent callers wait for the one that builds the new ring.
    #[must_use]
    pub fn ring(&self, selection: &Selection) -> Ring {
        self.rings.ring(selection, &self.snapshot, &self.history)
    }

    /// Follows the hash ring of the members that match `selection`.
    #[must_use]
    pub fn follow_ring(&self, selection: &Selection) -> RingChanges {
        RingChanges {
            snapshot: Arc::clone(&self.snapshot),
            tracker: RingTracker::new(selection, &self.history),
            ring: Arc::default(),
            wakeup: Wakeup::new(self.changes()),
        }
    }
}

impl RingChanges {
    /// Waits for the next change. Returns `None` once the node has stopped and all changes are read.
    /// Cancel safe.
    pub async fn next(&mut self) -> Option<RingChange> {
        poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }

    /// The next change, without waiting.
    pub fn try_next(&mut self) -> Option<RingChange> {
        let snapshot = self.snapshot.load();
        let current = Arc::new(self.tracker.advance(&snapshot));
        (current != self.ring).then(|| RingChange {
            local: snapshot.local.clone(),
            previous: std::mem::replace(&mut self.ring, Arc::clone(&current)),
            current,
        })
    }
}

impl Stream for RingChanges {
    type Item = RingChange;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<RingChange>> {
        Wakeup::poll(
            self.get_mut(),
            |stream| &mut stream.wakeup,
            Self::try_next,
            context,
        )
    }
}

impl fmt::Debug for RingChanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RingChanges").finish_non_exhaustive()
    }
}
