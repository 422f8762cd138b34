//! Probes over TCP.

pub(super) mod check;
pub(super) mod fallback;
pub(super) mod ping;
mod relay;
