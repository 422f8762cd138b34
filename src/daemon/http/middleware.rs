//! Checks that run before the handlers.

#[cfg(feature = "daemon")]
pub(super) mod auth;
#[cfg(feature = "daemon")]
pub(super) mod guard;
pub(super) mod idempotency;
