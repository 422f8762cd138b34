//! Embedded nodes, the follower and the examples.

mod consumer;
pub(crate) mod discovery;
mod embedded_agent;
mod embedding;
mod examples;
pub mod fixtures;
mod lifecycle;
mod local_member;
mod many_nodes;
mod nodes;
mod notices;
mod queries;
mod resources;
mod serialization;
mod slow_peers;
mod tag_changes;
mod test_network;
