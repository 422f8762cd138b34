//! HTTP security: tokens, certificates and slow clients.

mod admin;
mod edits;
pub mod files;
#[cfg(feature = "follower-tls")]
mod follower;
mod local;
mod networks;
mod renewal;
mod scopes;
mod secrets;
mod slow;
mod tls;
mod tokens;
