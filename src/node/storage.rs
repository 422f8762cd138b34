//! The internals of the event log, for programs that implement their own [`Store`].

pub use super::events::backlog::{BACKLOG_BYTES_MAX, BACKLOG_EVENTS_MAX, Backlog, Place};
pub use super::events::first_second::FirstSecond;
pub use super::events::log::{
    EVENT_AGE_MAX, EVENT_BYTES_MAX, EVENTS_MAX, IDS_PER_GENERATION, Lookup, Page, Reservation,
    Reset,
};
pub use super::events::marks::{MARK_GENERATIONS_MAX, Marks};
pub use super::events::memory_store::MemoryStore;
pub use super::events::store::{Arrival, Durable, Kept, Offer, Restored, Store};
pub use crate::protocol::{LastRun, StoredAges};
