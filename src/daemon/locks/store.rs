//! `locks.db`: a voter's id, group, vote, log and snapshot.
//!
//! They share one file so that they are lost together: a voter that has forgotten its promises has
//! also forgotten the id under which it made them.

mod checksums;
pub(super) mod database;
pub(super) mod log;
pub(super) mod machine;
pub(super) mod speed;
mod watermark;
