//! The agent as a Unix process: signals, readiness, reload and the service manager.

pub(crate) mod admin_socket;
pub mod ready;
pub(super) mod reload;
pub(crate) mod signals;
pub(crate) mod socket;
pub(crate) mod supervisor;
