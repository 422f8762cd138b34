//! Integration tests: the public API and the built binary, never internals.

#[path = "../support/agent.rs"]
#[allow(
    dead_code,
    reason = "shared with the benchmark, which uses other parts"
)]
mod agent;
#[cfg(feature = "tower")]
#[path = "../../examples/balance.rs"]
#[allow(dead_code, reason = "an example, which is a program")]
mod balance;
#[path = "../support/captured.rs"]
mod captured;
#[path = "../../fuzz/src/lib.rs"]
#[allow(dead_code, reason = "shared with fuzzing, which uses more of it")]
mod cases;
#[path = "../support/catch_up.rs"]
mod catch_up;
mod cli;
mod cluster;
mod compatibility;
mod core;
#[path = "../../examples/core.rs"]
#[allow(dead_code, reason = "an example, which is a program")]
mod core_alone;
#[path = "../../examples/debit.rs"]
#[allow(dead_code, reason = "an example, which is a program")]
mod debit;
#[path = "../support/flood.rs"]
mod flood;
mod http;
mod library;
#[cfg(feature = "locks")]
#[path = "../support/locks.rs"]
mod lock_support;
#[cfg(feature = "locks")]
mod locks;
#[path = "../../examples/members.rs"]
#[allow(dead_code, reason = "an example, which is a program")]
mod members;
mod packaging;
#[path = "../../examples/service.rs"]
#[allow(dead_code, reason = "an example, which is a program")]
mod service;
#[path = "../../examples/shards.rs"]
#[allow(dead_code, reason = "an example, which is a program")]
mod shards;
mod support;
#[path = "../support/terminal.rs"]
mod terminal;
mod tidy;
mod tools;
#[path = "../support/watches.rs"]
mod watches;
