//! The real voters, gateways and store, on a simulated network in virtual time.

mod client;
mod faults;
mod leases;
mod planted;
mod setup;
mod store;
mod world;

use support::lock_history as history;
