//! Checks that run before the handlers.

mod auth;
pub(crate) mod guard;
pub(crate) mod idempotency;
pub(crate) mod parameters;
pub(crate) mod scope;
