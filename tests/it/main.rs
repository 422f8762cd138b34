//! Integration tests: the public API and the built binary, never internals.

#![cfg(test)]

#[path = "../../fuzz/src/lib.rs"]
#[allow(dead_code, reason = "the fuzz targets use more of it")]
mod cases;
mod cli;
mod cluster;
mod compatibility;
mod core;
mod examples;
mod generated;
mod http;
mod isolation;
mod library;
#[cfg(feature = "locks")]
mod locks;
mod manual;
mod packaging;
#[path = "../../benches/hostile/payload.rs"]
mod payload;
mod routines;
mod tidy;

use support::tools;

#[expect(deprecated, reason = "the agent is built only with ring")]
fn tls_provider() -> std::sync::Arc<rustls::crypto::CryptoProvider> {
    rustls::crypto::ring::default_provider().into()
}
