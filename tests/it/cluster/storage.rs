//! The data directory, and disks that fail.

mod data_files;
mod default_data_dir;
#[cfg(target_os = "linux")]
mod power_cuts;
mod slow_disk;
pub(super) mod store;
