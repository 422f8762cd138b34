//! The Rust items that the last release's manual names. `.ci/check-programs` has rustdoc resolve every link.
//!
//! The script finds the tutorial's links, and all paths such as `Node::query`. This file has the names that need
//! their context: those without a type, and those in fragments of code.
//!
//! - The tutorial: [`AgentClient::register_with`], [`Node::follow_service`], [`AgentClient::follow_service`],
//!   [`LogEntry`], [`Key`]
//! - The network API: [`Credentials::token`], [`Credentials::ca_certificates`], [`AgentClient::with_credentials`]
//! - Sites: [`Selection::nearby_at_least`]
//! - Leader election: [`Election::new`], [`Election::campaign`], [`Leadership::lost`], [`Leadership::token`],
//!   [`Leadership::resign`]
//!
#![doc = include_str!("paths.md")]
#![doc = include_str!("embedding.md")]
#![allow(unused_imports, reason = "only links use them")]

use rumord::daemon::EmbeddedAgent;
use rumord::daemon::election::{Election, Leadership};
use rumord::follower::{AgentClient, Credentials};
use rumord::node::LogEntry;
use rumord::protocol::ClusterView;
use rumord::*;
use rustls::crypto::CryptoProvider;
