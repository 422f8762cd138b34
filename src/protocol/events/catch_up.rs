//! Finds and fetches the events that gossip did not bring, and serves them to others.

pub(super) mod anti_entropy;
pub(super) mod departed;
mod fetch;
pub(super) mod fetch_queue;
pub(super) mod first_start;
pub(super) mod gaps;
mod serve;
