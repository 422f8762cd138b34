//! The embedding API: starting a node and using it through its handle.

// The page of `Node` shows its methods in the order of these modules, so the everyday ones come first.
// The blank lines keep rustfmt from sorting them.
pub(super) mod handle;

pub(super) mod embedding;

mod services;

pub(super) mod followed;

#[cfg(feature = "tower")]
pub(super) mod endpoints;

mod local;

pub(super) mod tag_changes;

pub(super) mod ring_changes;

mod events;

mod queries;

mod coordinates;

mod peer;

mod convergence;

pub(super) mod keys;

mod diagnosis;

mod samples;

// These modules add no public methods to `Node`.
pub(super) mod builder;
#[cfg(feature = "serde")]
mod deserialization;
#[cfg(feature = "locks")]
mod locks;
pub(super) mod network;
pub(super) mod start;
pub(super) mod subscription;
mod thread;
mod wakeup;
