//! The event log and the interface to persistent storage.

pub(super) mod backlog;
pub(super) mod first_second;
pub(super) mod log;
pub(super) mod marks;
pub(super) mod memory_store;
pub(super) mod store;
