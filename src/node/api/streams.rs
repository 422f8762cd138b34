//! Streams of changes, which are derived from the event log or from snapshots.

pub(crate) mod ring_changes;
pub(crate) mod subscription;
pub(crate) mod tag_changes;
mod wakeup;
