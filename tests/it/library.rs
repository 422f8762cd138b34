//! Embedded nodes, the follower and the examples.

#[cfg(feature = "follower")]
pub mod agent_client;
mod consumer;
mod doubt;
mod embedded_agent;
mod embedding;
mod examples;
pub mod fixtures;
mod followed_service;
#[cfg(feature = "follower")]
mod follower;
mod join_attempts;
mod local_member;
mod nearby;
mod nodes;
mod notices;
mod queries;
#[cfg(feature = "follower")]
mod registration;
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
