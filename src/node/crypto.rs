//! Gossip encryption at the socket boundary.

pub(super) mod encryption;
pub mod key_text;
pub(super) mod rejected_sources;
