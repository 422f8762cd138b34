//! Keeps SQLite's files durable. The lock service's database uses these too.

pub(crate) mod files;
pub(super) mod page_cache;
pub(crate) mod wal;
pub(crate) mod watermark;
