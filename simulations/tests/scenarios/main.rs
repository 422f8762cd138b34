//! Scenarios: what a cluster of real cores does in virtual time.
//!
//! Most tests run with several seeds. To see their measurements, in virtual time, run `cargo test
//! -p rumord-sim --profile sim --test scenarios -- --nocapture`.

mod coordinates;
mod events;
mod gossip;
mod lifecycle;
mod membership;
mod metadata;
mod probe;
mod queries;
mod security;
mod simulator;
mod support;
mod swarm;
