//! Resolves join addresses and tracks join attempts.

pub(super) mod joins;
#[cfg(feature = "srv")]
mod resolv_conf;
pub(super) mod resolve;
#[cfg(feature = "srv")]
mod srv;
