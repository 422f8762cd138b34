//! Points in time as operators write them.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use jiff::civil::{self, DateTime};
use jiff::fmt::temporal::Pieces;
use jiff::tz::Offset;

use super::value::{InvalidValue, duration};

/// Parses a duration before now, or a date with an optional time and offset. The default is UTC.
pub(crate) fn parse(text: &str) -> Result<SystemTime, InvalidValue> {
    if let Ok(ago) = duration(text.trim().trim_end_matches("ago")) {
        return Ok(SystemTime::now().checked_sub(ago).unwrap_or(UNIX_EPOCH));
    }
    let expected = "a duration such as 2h, or a time such as 2026-12-28T09:30:00Z";
    timestamp(text).ok_or_else(|| InvalidValue::new("time", text, expected))
}

/// Parses a time of day such as `17:30`, with an optional offset, as its last occurrence up to `latest`.
pub(crate) fn time_of_day(text: &str, latest: SystemTime) -> Option<SystemTime> {
    const DAY: u64 = 24 * 3600;
    let text = text.trim();
    let padding = "0".repeat(2_usize.checked_sub(text.find(':')?)?);
    // Parse it as a time on 2 January 1970, then add whole days. On 1 January, an offset could lead before the epoch.
    let first = timestamp(&format!("1970-01-02T{padding}{text}"))?;
    let days = latest.duration_since(first).ok()?.as_secs() / DAY;
    first.checked_add(Duration::from_secs(days * DAY))
}

/// Parses a date since 1970, with an optional time and offset.
pub(crate) fn timestamp(text: &str) -> Option<SystemTime> {
    const EPOCH: DateTime = civil::datetime(1970, 1, 1, 0, 0, 0, 0);
    let mut text = text.trim().to_owned();

    // ISO 8601 allows an offset only after a time.
    let date_length = "2026-12-28".len();
    if text
        .get(date_length..)
        .is_some_and(|rest| rest.starts_with(['Z', 'z', '+', '-']))
    {
        text.insert_str(date_length, "T00");
    }

    // There is no database of time zones, so a name such as `[Europe/Paris]` cannot be honoured.
    let pieces = Pieces::parse(&text).ok()?;
    if pieces.time_zone_annotation().is_some() {
        return None;
    }

    let local = pieces.date().to_datetime(pieces.time().unwrap_or_default());
    let offset = pieces.to_numeric_offset().unwrap_or(Offset::UTC);
    let since_epoch = local.duration_since(EPOCH) - offset.duration_since(Offset::UTC);
    UNIX_EPOCH.checked_add(since_epoch.try_into().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_date_may_have_a_time_and_an_offset() {
        for (text, expected) in [
            ("2026-12-28", "2026-12-28T00:00:00Z"),
            ("2026-12-28z", "2026-12-28T00:00:00Z"),
            ("2026-12-28+01:00", "2026-12-27T23:00:00Z"),
            ("2026-12-28T09", "2026-12-28T09:00:00Z"),
            (" 2026-12-28 09:30 ", "2026-12-28T09:30:00Z"),
            ("2026-12-28t09:30:15.25z", "2026-12-28T09:30:15.25Z"),
            ("2026-12-28 09:30-0030", "2026-12-28T10:00:00Z"),
            ("2026-12-28T09:30:00+02:00", "2026-12-28T07:30:00Z"),
            ("2016-12-31T23:59:60Z", "2016-12-31T23:59:59Z"),
            ("9999-12-31", "9999-12-31T00:00:00Z"),
        ] {
            let expected = humantime::parse_rfc3339(expected).unwrap();
            assert_eq!(timestamp(text), Some(expected), "{text}");
        }
        for text in [
            "2026-02-29",
            "1969-12-31",
            "01/02/2026",
            "1767225600",
            "2026-12-28T09:30[Europe/Paris]",
        ] {
            assert_eq!(timestamp(text), None, "{text}");
        }
    }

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
