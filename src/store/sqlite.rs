//! Keeps SQLite's files durable. The lock service's database uses these too.

pub(super) mod files;
pub(super) mod page_cache;
pub(crate) mod wal;
