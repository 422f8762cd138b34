//! A stream of the tags under a prefix, across all members.

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use arc_swap::ArcSwap;
use futures_core::Stream;

use super::wakeup::Wakeup;
use crate::member::{TagChange, TagTracker};
use crate::node::api::handle::Node;
use crate::node::driver::Driver;
use crate::node::snapshot::row_history::RowCursor;
use crate::node::snapshot::service_cache::ServiceCache;
use crate::node::snapshot::{Snapshot, position};

/// The tags under a prefix on all members, including this one: first the current values, then the
/// changes. Use it as a [`Stream`] or call [`next`](Self::next).
///
/// Each item has the value that the node holds when the item is read, so a slow reader skips
/// intermediate values and never slows the node. There is no order between keys.
///
/// A member's tags are removed when it dies, leaves or is forgotten, and set again if it returns.
/// They stay while it is [present](crate::node::MemberView::is_present), as it does in a ring. The
/// stream does not keep the node running, and ends once that has stopped.
///
/// [`Node::member`](crate::node::Node::member) keeps the last values of a member that has died or left.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = rumord::Node::builder().name("web-1").spawn().await?;
/// node.set_tag("shard:7", "0.4").await?;
/// let mut shards = node.follow_tags("shard:");
/// # node.stop().await;
/// while let Some(change) = shards.next().await {
///     match change.value {
///         Some(load) => println!("{} has {} at {load}", change.member, change.key),
///         None => println!("{} no longer has {}", change.member, change.key),
///     }
/// }
/// # Ok(())
/// # }
/// ```
pub struct TagChanges {
    snapshot: Arc<ArcSwap<Snapshot>>,
    /// Tells which members have changed since the last read.
    cursor: RowCursor,
    /// Holds each member's last metadata, and the changes that the reader has yet to take.
    tracker: TagTracker,
    /// The node's index of each member's metadata. It knows the keys that differ from the previous version, which saves
    /// comparing all tags unless this reader has skipped a version.
    indexes: ServiceCache,
    wakeup: Wakeup,
}

/// # Following tags
impl Node {
    /// Follows the tags whose key starts with `prefix`. An empty prefix selects all.
    #[must_use]
    pub fn follow_tags(&self, prefix: impl Into<String>) -> TagChanges {
        TagChanges {
            snapshot: Arc::clone(&self.snapshot),
            cursor: self.history.cursor(),
            tracker: TagTracker::new(prefix.into()),
            indexes: self.services.clone(),
            wakeup: Wakeup::new(self.changes()),
        }
    }

    /// From now on, logs changes of tags and services as [`Logged::Update`](crate::node::Logged::Update),
    /// which names their keys.
    #[doc(hidden)]
    pub async fn log_changed_keys(&self) {
        // A stopped node logs nothing anyway.
        let _ = self.call(Driver::log_changed_keys).await;
    }

    /// From now on, sends the changes of instances and maintenance that log entries do not describe to `queue`. They
    /// are dropped while it is full.
    pub(crate) async fn report_unlogged(
        &self,
        queue: tokio::sync::mpsc::Sender<crate::node::Unlogged>,
    ) {
        let _ = self.call(|driver| driver.report_unlogged(queue)).await;
    }
}

impl TagChanges {
    /// Waits for the next change. Returns `None` once the node has stopped and all changes are read.
    /// Cancel safe.
    pub async fn next(&mut self) -> Option<TagChange> {
        poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }

    /// The next change, without waiting. After `None`, the reader has all that the node knows.
    pub fn try_next(&mut self) -> Option<TagChange> {
        let snapshot = self.snapshot.load();
        let members = &snapshot.members;
        // The cursor gives the positions of the changed members. If it cannot, as after a member was added or removed,
        // the tracker drops the members that are gone, and all others are compared.
        let replaced = self.cursor.advance(&snapshot).unwrap_or_else(|| {
            self.tracker.retain(|name| position(members, name).is_ok());
            (0..members.len()).collect()
        });

        for member in replaced.into_iter().map(|at| &members[at]) {
            let new = if member.is_present() {
                member.metadata.as_ref()
            } else {
                None
            };
            self.tracker.replace_with(&member.name, new, |old| {
                self.indexes.get(&member.name, new?)?.known_changes(old)
            });
        }

        self.tracker.pop()
    }
}

impl Stream for TagChanges {
    type Item = TagChange;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<TagChange>> {
        Wakeup::poll(
            self.get_mut(),
            |stream| &mut stream.wakeup,
            Self::try_next,
            context,
        )
    }
}

impl fmt::Debug for TagChanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TagChanges").finish_non_exhaustive()
    }
}
