//! The UDP and TCP transport, and the addresses it uses.

pub(super) mod accept_errors;
pub(super) mod address;
pub(super) mod address_checks;
pub(super) mod advertise;
pub(super) mod channels;
mod connection;
pub(super) mod inbound;
pub(super) mod interfaces;
pub(super) mod memory;
pub(super) mod network;
pub(super) mod nonces;
pub(super) mod outbound;
pub(super) mod rate_limit;
mod recent;
pub(super) mod resolver;
pub(super) mod send_failures;
pub(super) mod sockets;
pub(super) mod stream;
pub(super) mod tcp;
pub(super) mod udp;
pub(super) mod watch;
