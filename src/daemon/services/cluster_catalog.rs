//! The service instances of the whole cluster, as HTTP and DNS read them.
//!
//! ```text
//! gossip ─► snapshot ─► View ─► Catalog ─► HTTP, DNS
//! ```
//!
//! A *snapshot* is an immutable copy of the member table. A `View` pairs it with a `Directory`, which indexes its
//! services. A `Catalog` reads the hosts and instances of a view.

pub(crate) mod address;
mod directory;
mod hosts;
mod indexes;
pub(crate) mod retirement;
pub(crate) mod table;
mod views;

pub(crate) use self::directory::Topic;
pub(crate) use self::directory::postings::Property;
pub(crate) use self::directory::versions::Versions;
pub(crate) use self::directory::{Directory, Providers};
pub(crate) use self::hosts::Catalog;
#[cfg(test)]
pub(crate) use self::hosts::tests;
pub(crate) use self::indexes::Held;
pub(crate) use self::table::{Host, Instance, drop_replaced, routable};
pub(crate) use self::views::{View, Views};
