//! Formatting of times and numbers in JSON documents.

use std::time::{Duration, SystemTime};

/// RFC 3339 in UTC with milliseconds.
pub(crate) fn timestamp(time: SystemTime) -> String {
    // The formatter knows the years 1970 to 9999 only; a clock outside them is shown at the edge.
    let latest = SystemTime::UNIX_EPOCH + Duration::from_secs(253_402_300_799);
    let shown = time.clamp(SystemTime::UNIX_EPOCH, latest);
    humantime::format_rfc3339_millis(shown).to_string()
}

/// Rounds a measurement to three decimals.
pub(crate) fn thousandths(value: f64) -> f64 {
    (value * 1000.0).round() / 1000.0
}

/// `ago` before `time`, at the earliest the epoch.
pub(crate) fn before(time: SystemTime, ago: Duration) -> SystemTime {
    time.checked_sub(ago).unwrap_or(SystemTime::UNIX_EPOCH)
}

/// Whole milliseconds.
pub(crate) fn millis(length: Duration) -> u64 {
    u64::try_from(length.as_millis()).unwrap_or(u64::MAX)
}
