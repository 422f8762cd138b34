//! The process's limit on open files, and its division among the agent's parts.
//!
//! The agent divides its limit on open files as follows:
//!
//! | Use | Share |
//! |---|---|
//! | HTTP connections | 9/16 |
//! | Running checks | 1/8 |
//! | Health pages that take over 200 ms | 1/64 |
//! | Lock requests, of which half may block; further requests get 503 | 1/16 |
//! | Requests that wait for a lock, only at the leader of the voters | 1/8 |
//! | DNS over TCP, up to 128 connections; beyond that, the oldest is closed | 1/32 |
//! | Lookups at DNS recursors, the servers to which other names are forwarded | 1/32 |
//!
//! A *health page* is the body of the response to an HTTP check. It may still be arriving after the check has ended.
//!
//! The *voters* are the agents that grant locks. Their leader needs no connections for its own clients' lock requests,
//! so its 1/8 includes that 1/16. The lock service computes it as twice `Shares::locks`.
//!
//! Up to 64 further descriptors test whether the service instances of unreachable members still accept connections.

use rustix::process::{Resource, getrlimit, setrlimit};

/// Enough for all HTTP connections, checks and gossip. The agent asks for no more, because its
/// children inherit the limit and some programs loop over every possible descriptor.
const WANTED: u64 = 16_384;
/// macOS reports no hard limit, but may refuse more than this.
const UNSTATED_MAX: u64 = 10_240;

/// The descriptors that clients can cause the agent to hold. The rest is reserved for gossip,
/// voters and the parts with small fixed limits: the store, lookups and handlers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Shares {
    /// Connections to the HTTP API.
    pub(crate) http: usize,
    /// Sockets and pipes of running health checks.
    pub(crate) checks: usize,
    /// Connections of finished HTTP checks whose response is still arriving.
    pub(crate) pages: usize,
    /// Connections to the DNS server.
    pub(crate) dns: usize,
    /// Sockets for queries to DNS recursors.
    pub(crate) recursors: usize,
    /// Connections to voters on behalf of clients.
    #[cfg(feature = "locks")]
    pub(crate) locks: usize,
}

/// Divides the current soft limit.
pub(crate) fn shares() -> Shares {
    // `None` means that there is no limit.
    let limit = getrlimit(Resource::Nofile).current;
    let limit = limit.map_or(WANTED, |limit| limit.min(WANTED)) as usize;
    Shares {
        http: limit * 9 / 16,
        checks: limit / 8,
        pages: limit / 64,
        dns: limit / 32,
        recursors: limit / 32,
        #[cfg(feature = "locks")]
        locks: limit / 16,
    }
}

/// Raises the soft limit, which is often 1,024, as far as the hard limit allows.
pub(crate) fn raise_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    let wanted = limit.maximum.unwrap_or(UNSTATED_MAX).min(WANTED);
    if limit.current.is_some_and(|current| current < wanted) {
        limit.current = Some(wanted);
        if let Err(error) = setrlimit(Resource::Nofile, limit) {
            tracing::warn!(%error, "cannot raise the limit on open files; use `ulimit -n`");
        }
    }
}
