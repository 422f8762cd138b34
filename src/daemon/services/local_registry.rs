//! The registry of this node's service instances and checks.
//!
//! ```text
//! settings, HTTP ─► Registry ─► mailboxes ─► owner ─► member metadata
//!                                  runners ─►  └─► saver ─► files
//! ```
//!
//! One task owns the state. An addition that changes the persistent registrations is written before it
//! is applied, so nothing is ever rolled back. Any other change takes effect at once, even if the
//! disk is full or hangs, so that an instance can always be drained. [`saved`] lists what the next start restores.
//!
//! Changes that share a [key](keys) take effect in their order of arrival, so a change waits behind
//! the additions of its keys that are being written. A drain that can apply does not wait. It becomes
//! the last step of each of those additions as well, so that none of them undoes it.
//!
//! An *addition* is a registration, and a *drain* is a change that takes an instance out of traffic, such as
//! maintenance or a deregistration. The *runners* run the periodic checks, and the *saver* writes the files.

mod definition;
mod edit;
mod error;
mod handle;
mod keys;
mod leased;
mod owner;
mod saved;
mod state;
#[cfg(test)]
mod tests;

pub(crate) use self::definition::{Definition, Definitions, ServiceSpec, TagsSpec};
pub(crate) use self::edit::Precondition;
pub(crate) use self::error::RegistryError;
pub(crate) use self::handle::{Registration, Registry};
#[cfg(feature = "locks")]
pub(crate) use self::leased::LeaseId;
pub(crate) use self::saved::FILE_NAME;
pub(crate) use self::saved::restore::{DataDir, Restored};
pub(crate) use self::state::{Departure, Origin, Output, free_check_ids, refuse_reserved};
