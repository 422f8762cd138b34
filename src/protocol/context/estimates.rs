//! What a node measures about itself and the network.

pub(super) mod backoff;
pub(super) mod local_health;
pub(super) mod loss;
pub(super) mod round_trip;
pub(super) mod stalls;
