//! The UDP and TCP transport, and the addresses it uses.

pub(super) mod address;
pub(super) mod address_checks;
pub(super) mod advertise;
mod connection;
#[cfg(feature = "srv")]
pub(crate) mod dns;
pub(super) mod memory;
pub(super) mod rate_limit;
mod recent;
pub(super) mod resolver;
pub(super) mod sockets;
pub(super) mod stream;
pub(super) mod tcp;
pub(super) mod udp;
