//! Points in time as operators write them.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::value::{InvalidValue, duration};

/// Parses a duration before now, or a date with an optional time and offset. The default is UTC.
pub(crate) fn parse(text: &str) -> Result<SystemTime, InvalidValue> {
    if let Ok(ago) = duration(text.trim().trim_end_matches("ago")) {
        return Ok(SystemTime::now().checked_sub(ago).unwrap_or(UNIX_EPOCH));
    }
    let expected = "a duration such as 2h, or a time such as 2026-12-28T09:30:00Z";
    timestamp(text).ok_or_else(|| InvalidValue::new("time", text, expected))
}

/// Parses a time of day such as `17:30`, with an optional offset, as its last occurrence up to `latest`.
#[cfg(feature = "daemon")]
pub(crate) fn time_of_day(text: &str, latest: SystemTime) -> Option<SystemTime> {
    const DAY: u64 = 24 * 3600;
    let text = text.trim();
    let padding = "0".repeat(2_usize.checked_sub(text.find(':')?)?);
    // On the second day, no offset leads before the epoch.
    let first = timestamp(&format!("1970-01-02T{padding}{text}"))?;
    let days = latest.duration_since(first).ok()?.as_secs() / DAY;
    first.checked_add(Duration::from_secs(days * DAY))
}

/// Parses a date with an optional time and offset.
pub(crate) fn timestamp(text: &str) -> Option<SystemTime> {
    const MIDNIGHT: &str = "T00:00:00";
    let text = text.trim().to_ascii_uppercase();
    let (date, rest) = text
        .split_at_checked("2026-12-28".len())
        .filter(|_| text.is_ascii())?;
    let (time, zone) = rest.split_at(rest.find(['Z', '+', '-']).unwrap_or(rest.len()));
    let omitted = MIDNIGHT.get(time.len()..).unwrap_or_default();
    let local = humantime::parse_rfc3339_weak(&[date, time, omitted].concat()).ok()?;
    if matches!(zone, "" | "Z") {
        return Some(local);
    }
    let digits = Some(zone[1..].replace(':', "")).filter(|it| it.len() == 4)?;
    let digits: u64 = digits.parse().ok()?;
    let offset = Duration::from_secs(digits / 100 * 3600 + digits % 100 * 60);
    match &zone[..1] {
        "+" => local.checked_sub(offset),
        "-" => local.checked_add(offset),
        _ => None,
    }
}

#[cfg(all(test, feature = "daemon"))]
mod tests {
    use super::*;

    #[test]
    fn a_time_of_day_is_its_last_occurrence() {
        let now = timestamp("2026-12-28T12:00").unwrap();
        for (text, expected) in [
            ("9:30", Some("2026-12-28T09:30")),
            ("12:00", Some("2026-12-28T12:00")),
            ("17:30:15z", Some("2026-12-27T17:30:15")),
            ("12:30+01:00", Some("2026-12-28T11:30")),
            ("24:30", None),
            ("2h", None),
            ("2026-12-28T09:30", None),
        ] {
            assert_eq!(
                time_of_day(text, now),
                expected.and_then(timestamp),
                "{text}"
            );
        }
    }
}
