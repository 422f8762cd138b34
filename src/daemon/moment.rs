//! Points in time as operators write them.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::value::{InvalidValue, duration};

/// Parses a duration before now, or a date with an optional time and offset. The default is UTC.
pub(crate) fn parse(text: &str) -> Result<SystemTime, InvalidValue> {
    if let Ok(ago) = duration(text.trim().trim_end_matches("ago")) {
        return Ok(SystemTime::now().checked_sub(ago).unwrap_or(UNIX_EPOCH));
    }
    let expected = "a duration such as 2h, or a time such as 2026-12-28T09:30:00Z";
    timestamp(&text.trim().to_ascii_uppercase())
        .ok_or_else(|| InvalidValue::new("time", text, expected))
}

fn timestamp(text: &str) -> Option<SystemTime> {
    const MIDNIGHT: &str = "T00:00:00";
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
