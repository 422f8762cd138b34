//! The service instances of the whole cluster, as HTTP and DNS read them.
//!
//! ```text
//! gossip ─► snapshot ─► View ─► Catalog ─► HTTP, DNS
//! ```

pub(crate) mod address;
mod directory;
#[cfg(feature = "daemon")]
mod hosts;
#[cfg(feature = "daemon")]
mod indexes;
pub(crate) mod retirement;
pub(crate) mod table;
mod views;

pub(crate) use self::directory::Topic;
#[cfg(test)]
pub(in crate::daemon) use self::hosts::tests;
pub(crate) use self::views::{View, Views};
#[cfg(feature = "daemon")]
pub(crate) use self::{
    directory::{Directory, versions::Versions},
    hosts::Catalog,
    indexes::Held,
    table::{Host, Instance, drop_replaced, routable},
};
