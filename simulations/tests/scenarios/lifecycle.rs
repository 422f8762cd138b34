//! Joins, leaves, restarts and member identity.

mod addresses;
mod announced_restart;
mod conflicts;
mod copies;
mod departure;
mod forget;
mod founding;
mod half_known;
mod identity;
mod join;
mod leave;
mod minority;
mod off_for_maintenance;
mod peer_cache;
mod rejoin;
mod restart;
mod saved_peers;
mod seeds;
mod views;
