//! The lost members that may still be running, as the readers of a snapshot see them.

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

/// Whether an isolated node has lost sight of this member through its isolation. That begins for all peers
/// at once, although their verdicts come one at a time.
pub(in crate::node) fn is_hidden_by_isolation(row: &MemberView) -> bool {
    row.isolated_verdict || (row.status.is_active() && !row.local)
}
