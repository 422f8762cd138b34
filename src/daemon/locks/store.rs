//! `locks.db`: a voter's id, group, vote, log and snapshot.
//!
//! They share one file so that they are lost together: a voter that has forgotten its promises has
//! also forgotten the id under which it made them.
//!
//! A voter that may have lost a write starts again with a new id, as a *spare* outside the group. That happens if the
//! file is missing or has a damaged row, or if the count in `locks.commits` shows lost commits. It also happens if the
//! last writes in `locks.db-wal` are unreadable, unless the voter saw those writes fail and so never relied on them. A
//! running voter that finds a damaged row stops, and restarts as a spare.

mod checksums;
pub(super) mod database;
pub(super) mod error;
pub(super) mod log;
pub(super) mod machine;
mod speed;

pub(crate) const FILE_NAME: &str = "locks.db";
