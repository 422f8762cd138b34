//! The tests of the examples, as a crate of their own.
//!
//! `.ci/check-programs` copies this file into `tests/it`, beside the last release's examples. It is no target of
//! Cargo, because it would only repeat those tests with today's examples.

#![allow(dead_code, reason = "other tests use the rest of the fixtures")]

mod examples;
mod locks;

mod library {
    mod consumer;
    mod embedded_agent;
    mod examples;
    pub mod fixtures;
}
