//! The HTTP and DNS interfaces of running agents.

pub mod discovery;
mod idempotency;
mod manual;
mod metrics;
mod proxy;
pub mod security;
