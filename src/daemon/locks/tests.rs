//! The real voters, gateways and store, on a simulated network in virtual time.

mod client;
mod faults;
#[path = "../../../tests/support/lock_history.rs"]
mod history;
mod leases;
mod planted;
mod setup;
mod store;
mod world;
