//! Fault injection on real agents. A scenario comes from a file or a seed, runs in network
//! namespaces, and is checked during and after the run.

mod api;
mod disk;
mod exhaustion;
mod figures;
mod keys;
mod ledger;
mod load;
pub mod network;
mod node;
pub mod outages;
mod outcome;
pub mod plan;
pub mod play;
pub mod relay;
pub mod scenario;
mod stage;
mod tail;
