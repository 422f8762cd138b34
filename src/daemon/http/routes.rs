//! Handlers for rumord's own API, one module per resource.

pub(super) mod agreement;
pub(super) mod coordinates;
pub(super) mod events;
pub(super) mod explain;
pub(super) mod forget;
pub(super) mod health;
pub(super) mod keys;
pub(super) mod lifecycle;
pub(super) mod local;
#[cfg(feature = "locks")]
pub(super) mod locks;
pub(super) mod maintenance;
pub(super) mod members;
pub(super) mod metadata;
pub(super) mod outbox;
pub(super) mod paths;
#[cfg(feature = "daemon")]
pub(super) mod queries;
pub(super) mod reachability;
#[cfg(feature = "daemon")]
pub(super) mod registration;
pub(super) mod ring;
pub(super) mod scrape;
pub(super) mod services;
#[cfg(feature = "locks")]
pub(super) mod voters;
