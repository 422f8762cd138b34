//! The lost members that may still be running, as the readers of a snapshot see them.
//!
//! A member that is lost together with most of the cluster is *in doubt*, because a partition explains that as well
//! as a failure does. A node that reaches no peer at all is *isolated*.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::MemberView;
use crate::discovery::Doubt;
use crate::member::NodeName;

/// The default limit on a member's time in doubt.
pub(crate) const DOUBT_TIMEOUT: Duration = Duration::from_hours(1);

/// The members that are in doubt in one snapshot.
pub(crate) type Doubts = Arc<BTreeMap<NodeName, Doubt>>;

/// Whether the node with these `rows` has lost contact with all members.
pub(in crate::node) fn is_isolated(rows: &[MemberView]) -> bool {
    rows.iter().any(|row| row.isolated_verdict)
}

/// Whether this node, which must be isolated, has lost sight of this member through its isolation. That includes
/// the peers that it still lists as alive or suspect: it loses all of them at once, but declares them dead one at a
/// time.
pub(in crate::node) fn is_hidden_by_isolation(row: &MemberView) -> bool {
    row.isolated_verdict || (row.status.is_active() && !row.local)
}
