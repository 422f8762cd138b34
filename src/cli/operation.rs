//! The commands that run and configure an agent.

pub(super) mod agent;
pub(super) mod config;
pub(super) mod dev;
pub(super) mod keys;
pub(super) mod maintenance;
pub(super) mod reload;
pub(super) mod restart;
