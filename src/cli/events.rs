//! The commands that send and read events and queries.

pub(super) mod entry;
pub(super) mod event;
pub(super) mod history;
pub(super) mod outbox;
pub(super) mod query;
pub(super) mod watch;
