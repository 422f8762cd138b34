//! Embedded nodes, the follower and the examples.

mod consumer;
mod embedding;
mod examples;
#[cfg(feature = "follower")]
mod follower;
mod nodes;
mod queries;
mod resources;
#[cfg(feature = "follower")]
mod services;
mod slow_peers;
mod startup;
