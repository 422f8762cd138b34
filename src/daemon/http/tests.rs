//! The API over real sockets, on real nodes or on built snapshots.

mod agreement;
mod api;
mod authentication;
mod blocking;
mod consul;
mod control;
mod events;
mod idempotency;
mod incremental;
mod input;
mod keys;
mod limits;
mod metadata;
mod nodes;
mod page;
mod problems;
mod prometheus;
mod publish;
mod reachability;
mod reads;
mod ring;
mod scopes;
mod sites;
mod stage;
mod table;

pub(crate) use self::table::snapshot;
