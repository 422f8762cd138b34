//! The HTTP and DNS interfaces of running agents.

mod contract;
pub mod discovery;
mod idempotency;
mod manual;
mod metrics;
mod proxy;
pub mod security;
