//! Checks that run before the handlers.

pub(super) mod auth;
pub(super) mod guard;
pub(super) mod idempotency;
pub(super) mod scope;
