//! Embedded nodes, the follower and the examples.

mod consumer;
mod embedded_agent;
mod embedding;
mod examples;
pub mod fixtures;
#[cfg(feature = "follower")]
mod follower;
mod local_member;
mod nearby;
mod nodes;
mod notices;
mod queries;
mod resources;
mod rings;
mod serialization;
#[cfg(feature = "follower")]
mod services;
mod slow_peers;
mod startup;
mod stopping;
mod tag_changes;
mod test_network;
