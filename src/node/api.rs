//! The embedding API: starting a node and using it through its handle.

// The page of `Node` shows its methods in the order of these modules, so the everyday ones come first.
// The blank lines keep rustfmt from sorting them.
pub(super) mod handle;
pub(super) mod streams;

pub(super) mod embedding;

pub(super) mod services;

mod local;

mod events;

mod queries;

mod coordinates;

mod peer;

mod convergence;

pub(super) mod keys;

mod diagnosis;

// These modules add no public methods to `Node`.
pub(super) mod builder;
mod locks;
mod start;
