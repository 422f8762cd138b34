//! Measurements of convergence, failure detection, event delivery and cost.

mod catalog;
pub mod compare;
pub mod converge;
pub mod detect;
pub mod events;
pub(crate) mod idle;
pub mod interval;
pub mod scale;
pub(crate) mod services;
mod settled;
pub(crate) mod stalls;
pub mod sync_cost;
pub(crate) mod textbook;
pub(crate) mod traffic;
pub(crate) mod zones;
