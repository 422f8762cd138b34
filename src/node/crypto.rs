//! Gossip encryption at the socket boundary.

pub(super) mod encryption;
mod nonces;
pub(super) mod rejected_sources;
