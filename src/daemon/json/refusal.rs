//! The explanation of a refused join, for responses and the log.

use crate::protocol::RefusalReason;

/// Why a join was refused and what to do, in one line.
pub(in crate::daemon) const fn refusal(reason: RefusalReason) -> &'static str {
    match reason {
        RefusalReason::Cluster => {
            "the peer belongs to another cluster; check --cluster on both nodes"
        }
        RefusalReason::NameConflict => {
            "a running node already uses this name; choose another with --name, or stop that node"
        }
        RefusalReason::FutureGeneration => {
            "this node's generation is more than a day ahead of the peer's clock; check the \
             clock on both hosts"
        }
        RefusalReason::Record => {
            "the peer rejected this node's record as invalid; upgrade the older node"
        }
        RefusalReason::Forgotten => {
            "this node was removed from the cluster; restart it, or run rumord join ADDRESS"
        }
        RefusalReason::Key => {
            "the peer encrypts with another key, or only one side uses encryption; compare \
             --key-file on both nodes"
        }
        RefusalReason::Unavailable => "the peer is leaving or busy; the join will be retried",
    }
}
