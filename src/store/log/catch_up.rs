//! Reads events that are no longer in memory, for peers that are catching up.
//!
//! Reads run on the writer thread between transactions. They therefore work for an in-memory
//! database and survive a reconnect. Each read is bounded, so it delays commits only briefly.

use std::sync::Arc;
use std::time::Duration;

use rusqlite::Connection;
use tokio::sync::oneshot;

use crate::member::{EventRange, UserEvent};
use crate::node::Restored;
use crate::store::SqliteStore;
use crate::store::tables::clock::Reading;
use crate::store::tables::event_rows::{self, Budget};
use crate::store::writer::inbox::Request;

/// The size of one reply to a peer.
const FETCH_BUDGET: Budget = Budget {
    entries: 4096,
    bytes: 1 << 20,
};

impl SqliteStore {
    /// Sets how long user events are served to absent members and, optionally, the size limit of
    /// the stored log. Call this before starting the node.
    ///
    /// The default size is 256 MiB on disk. An in-memory store by default holds only the entries
    /// of the node's [`EventLog`](crate::node::EventLog).
    pub fn set_retention(&self, age: Duration, bytes: Option<u64>) {
        let mut retention = self.shared.retention();
        retention.age = age;
        retention.bytes = bytes.or(retention.bytes);
    }

    /// Replies with the unexpired events of `ranges`, until [`FETCH_BUDGET`] is spent.
    pub(crate) fn read_ranges(
        &self,
        ranges: Vec<EventRange>,
        reply: oneshot::Sender<Vec<Arc<UserEvent>>>,
    ) {
        let cutoff = self.retention_cutoff();
        self.query(reply, move |connection| {
            let mut events = Vec::new();
            let mut budget = FETCH_BUDGET;
            for range in &ranges {
                events.extend(event_rows::read_range(
                    connection,
                    range,
                    cutoff,
                    &mut budget,
                )?);
            }
            Ok(events)
        });
    }

    /// Keeps a restart from extending the retention of events that have already expired.
    pub(crate) fn drop_expired(&self, restored: &mut Restored) {
        let cutoff = self.retention_cutoff();
        // `stored_at` has the time of each restored event, in the same order.
        let mut stored_at = self.stored_at.iter();
        restored
            .user_events
            .retain(|_| stored_at.next().is_none_or(|&at| at >= cutoff));
    }

    /// The time on the store's clock before which user events have expired.
    pub(crate) fn retention_cutoff(&self) -> Reading {
        self.shared.clock.now().before(self.shared.retention().age)
    }

    /// Runs `read` on the writer thread. Any failure, including a full queue, drops `reply`.
    pub(crate) fn query<T: Send + 'static>(
        &self,
        reply: oneshot::Sender<T>,
        read: impl FnOnce(&Connection) -> rusqlite::Result<T> + Send + 'static,
    ) {
        let request = Request::Read(Box::new(move |connection| {
            if !reply.is_closed() {
                let _ = reply.send(read(connection)?);
            }
            Ok(())
        }));
        if let Some(requests) = &self.requests {
            let _ = requests.try_send(request);
        }
    }
}
