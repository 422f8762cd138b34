//! The discrete-event engine: simulated processes, their timers, streams and storage.

mod cipher;
pub mod deadlines;
pub mod digest;
mod disk;
pub(crate) mod instances;
pub mod invariants;
pub mod odometer;
pub mod process;
mod process_id;
pub mod queue;
pub mod store;
pub mod streams;
pub mod trace;
pub mod world;
