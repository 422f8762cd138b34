//! Service discovery in embedding programs.

#[cfg(feature = "follower")]
pub mod agent_client;
mod doubt;
mod followed_service;
#[cfg(feature = "follower")]
mod follower;
mod nearby;
#[cfg(feature = "follower")]
mod registration;
mod rings;
#[cfg(feature = "follower")]
mod services;
