//! The simulated network: link models, fault rules and packet accounting.

pub mod bottleneck;
pub mod link;
pub mod network;
pub mod rules;
pub(crate) mod topology;
