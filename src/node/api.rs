//! The embedding API: starting a node and using it through its handle.

pub(super) mod builder;
pub(super) mod compat;
mod coordinates;
#[cfg(feature = "serde")]
mod deserialization;
pub(super) mod embedding;
#[cfg(feature = "tower")]
pub(super) mod endpoints;
pub(super) mod followed;
pub(super) mod handle;
pub(super) mod keys;
mod local;
#[cfg(feature = "locks")]
mod locks;
pub(super) mod network;
pub(super) mod peer;
mod queries;
pub(super) mod ring_changes;
mod samples;
mod services;
pub(super) mod start;
pub(super) mod subscription;
pub(super) mod tag_changes;
mod thread;
mod wakeup;
