//! Handlers for rumord's own API, one module per resource.

pub(crate) mod diagnostics;
pub(crate) mod events;
pub(crate) mod keys;
pub(crate) mod local;
#[cfg(feature = "locks")]
pub(crate) mod locks;
pub(crate) mod membership;
pub(crate) mod outbox;
pub(crate) mod queries;
pub(crate) mod services;
#[cfg(feature = "locks")]
pub(crate) mod voters;
