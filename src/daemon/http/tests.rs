//! The API over real sockets, with a node that a test controls.

mod agreement;
mod api;
mod authentication;
mod blocking;
mod consul;
mod control;
mod events;
mod fake;
mod idempotency;
mod incremental;
mod input;
mod keys;
mod limits;
mod metadata;
mod page;
mod problems;
mod prometheus;
mod publish;
mod reachability;
mod reads;
mod ring;
mod scopes;
mod sites;

pub(in crate::daemon) use self::fake::snapshot;
