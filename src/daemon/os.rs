//! The resources that the agent takes from the operating system: descriptors, listening sockets and child processes.

pub(super) mod descriptors;
pub(super) mod listen;
pub(crate) mod subprocess;
