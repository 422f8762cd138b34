//! Tags, services and maintenance.

pub mod maintenance;
mod patches;
mod tags;
