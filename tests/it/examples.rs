//! The example programs, compiled as modules so that tests can call them.

#![allow(dead_code, reason = "each example has a `main`")]
#![allow(clippy::duplicate_mod, reason = "the examples share a module")]

#[cfg(feature = "tower")]
#[path = "../../examples/balance.rs"]
pub mod balance;
#[path = "../../examples/core.rs"]
pub mod core;
#[path = "../../examples/debit.rs"]
pub mod debit;
#[cfg(feature = "locks")]
#[path = "../../examples/leader.rs"]
pub mod leader;
#[path = "../../examples/members.rs"]
pub mod members;
#[path = "../../examples/service.rs"]
pub mod service;
#[path = "../../examples/shards.rs"]
pub mod shards;
