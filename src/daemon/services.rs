//! Service discovery: the registry of this node's instances and checks, and the cluster's catalog.
//!
//! ```text
//! settings, HTTP ─► Registry ─► member metadata ─► gossip ─► View ─► Catalog ─► HTTP, DNS
//!                      ▲
//!                  scheduler: runs checks and expires TTLs
//! ```

#[cfg(feature = "daemon")]
mod authority;
#[cfg(feature = "daemon")]
mod backlog;
#[cfg(feature = "daemon")]
pub(crate) mod catalog;
#[cfg(feature = "daemon")]
mod commit;
#[cfg(feature = "daemon")]
mod damping;
#[cfg(feature = "daemon")]
mod definition;
mod directory;
#[cfg(feature = "daemon")]
mod error;
#[cfg(feature = "daemon")]
mod files;
#[cfg(feature = "daemon")]
mod handover;
#[cfg(feature = "daemon")]
mod overflow;
#[cfg(feature = "daemon")]
mod registry;
#[cfg(feature = "daemon")]
mod saved;
#[cfg(feature = "daemon")]
mod scheduler;
#[cfg(feature = "daemon")]
mod state;
pub(crate) mod table;
#[cfg(test)]
mod tests;
mod views;

pub(crate) use self::directory::Scope;
pub(crate) use self::views::{View, Views};
#[cfg(feature = "daemon")]
pub(crate) use self::{
    definition::{Definition, Definitions, ServiceSpec, TagsSpec},
    directory::Directory,
    error::RegistryError,
    handover::{Handover, Window},
    registry::{Registration, Registry, Restored},
    saved::FILE_NAME,
    state::Origin,
};
