//! Embedded nodes, the follower and the examples.

mod consumer;
mod embedded_agent;
mod embedding;
mod examples;
mod fixtures;
#[cfg(feature = "follower")]
mod follower;
mod local_member;
mod nodes;
mod queries;
mod resources;
mod serialization;
#[cfg(feature = "follower")]
mod services;
mod slow_peers;
mod startup;
mod tag_changes;
