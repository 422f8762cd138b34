//! Gossip-based cluster membership and failure detection.
//!
#![cfg_attr(feature = "runtime", doc = include_str!("embedding.md"))]
//! # How it works
//!
//! Members probe each other over UDP, directly and indirectly (SWIM). A phi accrual detector turns their
//! silence into verdicts, and gossip spreads changes in O(log N) time. `docs/guide/how-it-works.md` in the
//! repository explains these, and [`protocol`] lists the subsystems.
//!
//! # Code map
//!
//! A module imports only those above it in this table.
//!
//! | Module | Contents |
//! |---|---|
//! | [`time`] | an integer `Instant` supplied by the caller |
//! | `util` | small tools, such as sorted vectors and the parsers of durations and sizes |
//! | [`member`] | names, generations, statuses, records and their merge order |
//! | `discovery` | the rule that decides which instances a lookup offers |
//! | `wire` | frames, messages, bounded decoding and encryption |
//! | [`protocol`] | the sans-IO state machine: inputs in, messages and events out |
//! | `api` | the JSON responses of the HTTP API, for the agent and its clients |
//! | `system` | files, and the calls that differ between operating systems |
//! | `node` | the tokio driver and embedding API: sockets, snapshots, the event log |
//! | `json` | conversions between the library's types and those of `api` |
//! | `telemetry` | Prometheus metrics |
//! | `store` | the SQLite database of a data directory |
//! | `embedded` | a node with the store and the metrics |
//! | `connector` | outgoing TCP, TLS and HTTP |
//! | `follower` | HTTP clients for programs that are not members |
//! | `daemon` | the agent: settings, HTTP, DNS, checks, handlers and locks |
//! | `cli` | the commands, which are clients of the HTTP API |
//!
//! [`protocol::Node`] documents the contract of the core.
//! `docs/internals/architecture.md` in the repository describes the subsystems.
//!
//! # Invariants
//!
//! 1. Nothing under `time`, `member`, `wire` and `protocol` reads a clock, a socket, a file, an
//!    environment variable or global randomness, or iterates in hash order.
//! 2. `protocol::Node::handle_command` cannot fail: invalid packets are counted and otherwise ignored.
//! 3. Only `wire` uses the codec, and only `telemetry` uses the metrics library.
//! 4. Every queue, list and loop is bounded. [`protocol::limits`] lists the limits and what happens
//!    when they are reached.
//! 5. Readers get an immutable snapshot and never wait for the protocol.
//! 6. A generation is durable before the first packet that carries it is sent.
//! 7. There is no `unsafe`.
//!
//! # Writing your own driver
//!
//! With no features enabled, the crate contains only the core: no runtime, sockets or clock. A
//! driver creates a node with [`protocol::Node::start`], and then repeats three steps:
//!
//! 1. Wait for a packet, a request from the program, or [`protocol::Node::next_deadline`].
//! 2. Pass it to [`protocol::Node::handle_command`] as a [`protocol::Command`], with the current time.
//!    Packets and deadlines are [`protocol::Input`]s, which convert into commands.
//! 3. Drain the [`protocol::Effects`]: act on the notifications and events, and send the messages.
//!
//! `examples/core.rs` is a minimal driver for membership on threads and channels. It has no sockets,
//! encryption or storage.
//!
//! # Features
//!
//! | Feature | Adds |
//! |---|---|
//! | none | the core: `time`, `member` and `protocol` |
//! | `runtime` | `node`: run a member inside a tokio program, and test it in virtual time |
//! | `srv` | joining through DNS SRV records |
//! | `tower` | `node::Endpoints`: a service's members as a `tower::discover::Discover` |
//! | `follower` | `follower`: register and follow services through an agent, without being a member |
//! | `follower-tls` | `follower`, and HTTPS with CA and client certificates |
//! | `serde-config` | serde for [`protocol::Config`] and names, without the runtime |
//! | `serde` | also for keys, members and events, in the format of the HTTP API |
//! | `metrics` | `serde`, and the agent's Prometheus metrics |
//! | `store` | `metrics`, and `daemon::EmbeddedAgent`: a node with the agent's SQLite store |
//! | `daemon` (default), or `status` | `store`, the web page and read-only API as an axum router, and the `rumord` binary |
//! | `locks` (default) | `daemon`, locks in the agent and its commands, and `daemon::election` |
//!
//! Features are additive. CI limits the dependency tree to 35 crates without features and 55 with
//! `runtime`.
//!
//! # Versions
//!
//! A program that follows the last release's manual and examples keeps working, unless the changelog gives an
//! upgrade step. What this documentation does not show may change in any release. Nodes of this release and the
//! last one work in one cluster, and stored data opens in every later release.
//!
//! The minimum supported Rust version is 1.100. It is raised only in minor versions.

#![deny(missing_docs)]
#![cfg_attr(docsrs, feature(doc_cfg))]
// Smaller builds keep the helpers that only the agent calls, and leave their removal to the linker. That saves a
// feature condition on each, and the full build still finds unused code.
#![cfg_attr(
    not(all(feature = "locks", feature = "follower", unix)),
    allow(dead_code, unused_imports, unused_macros)
)]

// The modules that need Unix are left out below, so that this is the only error.
#[cfg(all(feature = "store", not(unix)))]
compile_error!(
    "rumord's agent, and its features `store`, `status`, `daemon` and `locks`, need Linux or macOS; to \
     embed a node here, set `default-features = false, features = [\"runtime\"]`"
);

// The dependency only selects features of other crates; see Cargo.toml.
#[cfg(feature = "_dev")]
use proptest as _;

#[cfg(any(feature = "follower", feature = "serde"))]
mod api;
#[cfg(all(feature = "daemon", unix))]
mod cli;
#[cfg(any(feature = "daemon", feature = "follower"))]
mod connector;
#[cfg(all(feature = "daemon", unix))]
pub mod daemon;
#[cfg(feature = "runtime")]
#[deny(clippy::disallowed_methods, clippy::disallowed_types)]
mod discovery;
#[cfg(all(feature = "store", unix))]
mod embedded;
#[cfg(feature = "follower")]
pub mod follower;
#[doc(hidden)]
pub mod internals;
#[cfg(feature = "serde")]
mod json;
#[deny(clippy::disallowed_methods, clippy::disallowed_types)]
pub mod member;
#[cfg(feature = "runtime")]
pub mod node;
#[deny(clippy::disallowed_methods, clippy::disallowed_types)]
#[deny(clippy::print_stdout, clippy::print_stderr)]
pub mod protocol;
#[cfg(all(feature = "store", unix))]
mod store;
#[cfg(feature = "runtime")]
mod system;
#[cfg(feature = "metrics")]
pub mod telemetry;
#[deny(clippy::disallowed_methods, clippy::disallowed_types)]
pub mod time;
mod util;
#[deny(clippy::disallowed_methods, clippy::disallowed_types)]
mod wire;

/// The part of the agent that the feature `store` provides.
#[cfg(all(feature = "store", not(feature = "daemon"), unix))]
pub mod daemon {
    pub use crate::embedded::{EmbeddedAgent, OpenError};
}

#[cfg(feature = "runtime")]
#[doc(no_inline)]
pub use crate::node::{
    Builder, FollowedService, Logged, MemberView, Node, Notice, Query, Readiness, RingChange,
    Selection, Snapshot, TestNetwork,
};
#[doc(no_inline)]
pub use crate::{
    member::{Health, Key, NodeName, ServiceInstance, Status, ring::Ring},
    protocol::{Config, EventKind},
};
