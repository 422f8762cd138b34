//! The event log and the interface to persistent storage.
//!
//! ```text
//!  client --> backlog --> Store::accept  --> log --> Durable::Own      --> core broadcasts
//!  core delivers -------> Store::receive --> log --> Durable::Received --> core acknowledges
//! ```
//!
//! A user event is durable before it is logged, broadcast or acknowledged. The store deduplicates
//! by sequence number (`marks`) and by idempotency key, so each event is logged once.

pub(super) mod backlog;
pub(super) mod cursor;
pub(super) mod expiry;
pub(super) mod first_second;
pub(super) mod health;
pub(super) mod log;
pub(super) mod marks;
pub(super) mod memory_store;
pub(super) mod store;
pub(super) mod unlogged;
pub(super) mod update;
