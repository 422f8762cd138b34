//! The resources that the agent takes from the operating system: descriptors, listening sockets and child processes.

pub(super) mod descriptors;
pub(super) mod listen;
pub(crate) mod subprocess;

/// The wall clock in seconds since 1970, or 0 if it is set earlier than that.
pub(super) fn unix_seconds() -> u64 {
    let elapsed = std::time::SystemTime::UNIX_EPOCH.elapsed();
    elapsed.unwrap_or_default().as_secs()
}
