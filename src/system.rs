//! The calls that differ between operating systems, with one module for each subject.
//!
//! `docs/reference/platforms.md` lists the differences that users can notice.
//!
//! On Windows, the features that need Unix fail with one error, which names the feature to use. SRV lookups
//! fail there because the node knows no name server. A killed process resets its connections there, but a
//! firewall can do the same, so peers do not take a reset for an exit.
//!
//! On Windows, the system chooses the source address of UDP replies, and the node's clock may not count sleep.
//!
//! On macOS, the databases use `fullfsync`, which is durable but slow. The agent can take longer to drop an HTTP client
//! whose host has vanished. If a listen address changes to a wildcard, the check before a restart cannot tell whether
//! the port is free.

pub(crate) mod clock;
#[cfg(all(feature = "store", unix))]
pub(crate) mod files;
pub(crate) mod host;
pub(crate) mod packet_info;
#[cfg(all(feature = "store", unix))]
pub(crate) mod secret_file;
pub(crate) mod sockets;
