//! Tags, services and maintenance.

pub mod maintenance;
mod tags;
