//! The lost members that may still be running, as the readers of a snapshot see them.
//!
//! To gossip, a blocked port looks the same as hosts that have died. A node that misses most of its cluster
//! therefore holds the missing members in *doubt*, and connects to their instances. Lookups offer those
//! that accept as a [last resort](super::tier).
//!
//! The last resort applies after a lookup's filters, and before it is narrowed to nearby instances.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use super::MemberView;
use crate::member::NodeName;

/// The default limit on a member's time in doubt.
pub(crate) const DOUBT_TIMEOUT: Duration = Duration::from_secs(3600);

/// The members that are in doubt in one snapshot.
pub(crate) type Doubts = Arc<BTreeMap<NodeName, Doubt>>;

/// The evidence about a member in doubt.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(crate) struct Doubt {
    /// The addresses of its instances that accept no connection, in canonical form.
    pub(crate) unreachable: BTreeSet<IpAddr>,
    /// Whether this node's isolation hides the member. The failed connections then prove nothing.
    pub(crate) is_hidden: bool,
}

impl Doubt {
    /// Whether connections to the host of an instance have failed. One without an `address` is never tried.
    pub(crate) fn rules_out(&self, address: Option<SocketAddr>) -> bool {
        address.is_some_and(|address| self.unreachable.contains(&address.ip().to_canonical()))
    }
}

/// Whether the node with these `rows` has lost contact with all members.
pub(in crate::node) fn is_isolated(rows: &[MemberView]) -> bool {
    rows.iter().any(|row| row.isolated_verdict)
}

/// Whether an isolated node has lost sight of this member through its isolation. That begins for all peers
/// at once, although their verdicts come one at a time.
pub(in crate::node) fn is_hidden_by_isolation(row: &MemberView) -> bool {
    row.isolated_verdict || (row.status.is_active() && !row.local)
}
