//! Counts the datagrams that the kernel refuses to send.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use crate::time::Instant;

/// The minimum interval between warnings.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum destinations listed per interval.
const DESTINATIONS_MAX: usize = 1024;

/// The UDP sends of an interval in which some failed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SendFailures {
    /// All sends, including those that failed.
    pub sends: u64,
    /// The sends that failed.
    pub failed: u64,
    /// The failed sends of each of the first 1,024 destinations.
    pub destinations: BTreeMap<SocketAddr, u64>,
    /// The last error.
    pub error: String,
}

/// Collects the `SendFailures` of the current interval.
#[derive(Debug, Default)]
pub(in crate::node) struct SendTally {
    current: SendFailures,
    last_error: Option<io::ErrorKind>,
    warns_at: Instant,
}

impl SendTally {
    pub(in crate::node) fn count(&mut self, to: SocketAddr, result: io::Result<usize>) {
        self.current.sends += 1;
        if let Err(error) = result {
            self.current.failed += 1;
            self.current.error = format!("{error}, to {to}");
            self.last_error = Some(error.kind());
            let destinations = &mut self.current.destinations;
            if destinations.len() < DESTINATIONS_MAX || destinations.contains_key(&to) {
                *destinations.entry(to).or_default() += 1;
            }
        }
    }

    /// Ends the interval. If any sends have failed, warns and returns them.
    pub(in crate::node) fn take(&mut self, now: Instant) -> Option<SendFailures> {
        let taken = std::mem::take(&mut self.current);
        if taken.failed == 0 {
            return None;
        }

        if now >= self.warns_at {
            self.warns_at = now + WARNING_INTERVAL;
            let SendFailures {
                sends,
                failed,
                error,
                ..
            } = &taken;
            let remedy = match self.last_error {
                // Linux reports this for a send from a loopback address to another host.
                Some(io::ErrorKind::InvalidInput) => {
                    "check the routes, and that this node is not bound to a loopback address"
                }
                _ => "check this host's firewall, routes and conntrack table",
            };
            tracing::warn!(
                failed,
                sends,
                error,
                "UDP sends fail in the kernel; {remedy}"
            );
        }
        Some(taken)
    }
}
