//! Fuzz targets, one function each, with their seeds and the harnesses that they share.
//!
//! A target panics if an invariant is violated. The integration tests run the same functions on the
//! seed corpus and on mutations of it, so they get some of this coverage without a fuzzer.
//!
//! Two harnesses run the protocol core: `machine` drives a single node, and `cluster` connects
//! several. Both check the `invariants` after every input.
//!
//! ```text
//! cargo install cargo-fuzz
//! cargo test --test it write_seeds -- --ignored     (writes fuzz/seeds)
//! cd fuzz
//! mkdir -p corpus/core
//! cargo fuzz run --sanitizer none core corpus/core seeds/core -- -max_total_time=600
//! ```

#![forbid(unsafe_code)]

pub mod cluster;
pub mod commands;
pub mod credentials;
pub mod cursor;
pub mod frames;
pub mod http;
pub mod invariants;
pub mod keys;
#[cfg(feature = "locks")]
pub mod locks;
pub mod machine;
pub mod mutation;
pub mod names;
pub mod patches;
pub mod peers;
mod saved;
pub mod script;
pub mod seeds;
pub mod services;
pub mod settings;
pub mod store;
pub mod streams;
pub mod temp_dir;
