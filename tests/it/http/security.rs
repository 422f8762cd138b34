//! HTTP security: tokens, certificates and slow clients.

mod edits;
mod files;
#[cfg(feature = "follower-tls")]
mod follower;
mod local;
mod networks;
mod scopes;
mod secrets;
mod slow;
mod tls;
mod tokens;
