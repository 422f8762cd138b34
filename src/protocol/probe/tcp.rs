//! Probes over TCP.

pub(super) mod check;
pub(super) mod fallback;
mod relay;
