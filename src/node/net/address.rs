//! Address syntax.

/// Port used where an address is given without one.
pub const DEFAULT_GOSSIP_PORT: u16 = 7480;
