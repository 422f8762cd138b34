//! Follows the events that this node has published, until every member has them.

pub(super) mod acks;
mod handover;
pub(super) mod pending_acks;
pub(super) mod retry;
