//! The real voters, gateways and store, on a simulated network in virtual time.

mod availability;
mod client;
mod faults;
mod leases;
mod planted;
mod queue;
mod setup;
mod store;
mod world;

use support::lock_history as history;
