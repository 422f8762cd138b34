//! Scenarios: what a cluster of real cores does in virtual time.
//!
//! Every test is a function of a seed and runs for several. A figure that a test prints is virtual
//! time; see it with `cargo test -p rumord-sim --test scenarios -- --nocapture`.

mod events;
mod gossip;
mod lifecycle;
mod membership;
mod metadata;
mod probe;
mod security;
mod simulator;
mod support;
mod swarm;
