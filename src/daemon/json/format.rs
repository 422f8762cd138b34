//! Formatting of times and numbers in JSON documents.

use std::time::{Duration, SystemTime};

use crate::protocol::RefusalReason;

/// RFC 3339 in UTC with milliseconds.
pub(in crate::daemon) fn timestamp(time: SystemTime) -> String {
    // The formatter knows the years 1970 to 9999 only; a clock outside them is shown at the edge.
    let latest = SystemTime::UNIX_EPOCH + Duration::from_secs(253_402_300_799);
    let shown = time.clamp(SystemTime::UNIX_EPOCH, latest);
    humantime::format_rfc3339_millis(shown).to_string()
}

/// Rounds a measurement to three decimals.
pub(in crate::daemon) fn thousandths(value: f64) -> f64 {
    (value * 1000.0).round() / 1000.0
}

/// `ago` before `time`, at the earliest the epoch.
pub(in crate::daemon) fn before(time: SystemTime, ago: Duration) -> SystemTime {
    time.checked_sub(ago).unwrap_or(SystemTime::UNIX_EPOCH)
}

/// Whole milliseconds.
pub(in crate::daemon) fn millis(length: Duration) -> u64 {
    u64::try_from(length.as_millis()).unwrap_or(u64::MAX)
}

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
