//! Parsing and formatting of setting values.

use std::fmt::Debug;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;
use ureq::http::uri::Authority;

use crate::daemon::dns::Zone;
use crate::member::NodeName;

use super::choices::{HttpWrites, LogFormat, Profile, Sealing, TlsClientAuth};
use crate::protocol::Schedule;

/// A value that can be parsed from a flag, variable or file.
pub(crate) trait Text: Sized {
    /// Parses `text`. The error quotes it and says what was expected.
    fn read(text: &str) -> Result<Self, String>;
}

/// The standard message for a value that cannot be parsed.
pub(super) fn invalid(what: &str, text: &str, expected: &str) -> String {
    format!("invalid {what} {text:?}: expected {expected}")
}

/// Parses a member name, shortening it if it is too long for the wire.
pub(crate) fn parse_member_name(text: &str) -> Result<NodeName, String> {
    NodeName::shorten(text)
        .map_err(|_| invalid("name", text, "1-253 characters from A-Z a-z 0-9 . _ -"))
}

/// Parses a number of bytes with an optional decimal (`kB`) or binary (`KiB`) unit.
pub(super) fn parse_size<T: TryFrom<u64>>(text: &str) -> Result<T, String> {
    let size = text.trim().trim_start_matches('+').trim_end_matches("/s");
    let bytes = parse_size::parse_size(size)
        .map_err(|_| invalid("size", text, "bytes, such as 65536 or 64KiB"))?;
    T::try_from(bytes).map_err(|_| invalid("size", text, "less than 4GiB"))
}

/// Parses `text` into `slot`.
pub(super) fn put<T: Text>(slot: &mut T, text: &str) -> Result<(), String> {
    *slot = T::read(text)?;
    Ok(())
}

impl<T: Text> Text for Option<T> {
    fn read(text: &str) -> Result<Self, String> {
        T::read(text).map(Some)
    }
}

impl Text for Duration {
    fn read(text: &str) -> Result<Self, String> {
        humantime::parse_duration(text).map_err(|_| {
            invalid(
                "duration",
                text,
                "a number with a unit, such as 500ms or 5s",
            )
        })
    }
}

impl Text for NodeName {
    fn read(text: &str) -> Result<Self, String> {
        text.parse()
            .map_err(|_| invalid("name", text, "1-63 characters from A-Z a-z 0-9 . _ -"))
    }
}

impl Text for Zone {
    fn read(text: &str) -> Result<Self, String> {
        text.parse()
            .map_err(|error| format!("invalid zone {text:?}: {error}"))
    }
}

impl Text for PathBuf {
    fn read(text: &str) -> Result<Self, String> {
        if text.is_empty() {
            return Err("the path is empty; specify one or omit the setting".into());
        }
        Ok(text.into())
    }
}

impl Text for bool {
    fn read(text: &str) -> Result<Self, String> {
        match normalize_word(text).as_str() {
            "on" => Ok(true),
            "off" => Ok(false),
            _ => Err(invalid("value", text, "one of on, off")),
        }
    }
}

impl Text for f64 {
    fn read(text: &str) -> Result<Self, String> {
        text.trim()
            .parse()
            .map_err(|_| invalid("number", text, "a decimal, such as 4 or 9.4"))
    }
}

impl Text for u32 {
    fn read(text: &str) -> Result<Self, String> {
        integer(text)
    }
}

impl Text for usize {
    fn read(text: &str) -> Result<Self, String> {
        integer(text)
    }
}

fn integer<T: FromStr>(text: &str) -> Result<T, String> {
    text.trim()
        .parse()
        .map_err(|_| invalid("number", text, "a non-negative integer, such as 3"))
}

macro_rules! text_of_choice {
    ($($choice:ident)+) => {$(
        impl Text for $choice {
            fn read(text: &str) -> Result<Self, String> {
                let expected = || format!("one of {}", $choice::WORDS.join(", "));
                $choice::from_word(&normalize_word(text))
                    .ok_or_else(|| invalid("value", text, &expected()))
            }
        }
    )+};
}
text_of_choice!(Profile HttpWrites LogFormat Sealing Schedule TlsClientAuth);

/// Maps the usual spellings of a keyword to the canonical one.
pub(super) fn normalize_word(text: &str) -> String {
    let word = text.trim().to_ascii_lowercase().replace('_', "-");
    match word.as_str() {
        "true" | "yes" | "enabled" => "on".into(),
        "false" | "no" | "none" | "disabled" => "off".into(),
        "warning" => "warn".into(),
        "err" => "error".into(),
        _ => word,
    }
}

pub(super) fn parse_switch(text: &str) -> Result<bool, String> {
    match normalize_word(text).as_str() {
        "on" => Ok(true),
        "off" => Ok(false),
        _ => Err(invalid("value", text, "one of on, off")),
    }
}

/// Validates and normalises a log filter: comma-separated `LEVEL` or `TARGET=LEVEL` directives.
///
/// `EnvFilter` alone is too lenient. It treats a misspelt level as a target name, and it compiles
/// conditions on span fields as regular expressions, which can take minutes.
pub(super) fn log_directives(text: &str) -> Result<String, String> {
    let error = || {
        invalid(
            "log level",
            text,
            "error, warn, info, debug, trace or off, or TARGET=LEVEL",
        )
    };
    if text.contains(['{', '}']) {
        return Err(error());
    }
    let mut directives = Vec::new();
    for directive in text.split(',').map(str::trim) {
        directives.push(match directive.rsplit_once('=') {
            Some((target, level)) => format!("{}={}", target.trim(), normalize_word(level)),
            None if directive.contains('[') => directive.to_owned(),
            None => {
                let level = normalize_word(directive);
                let numeric = level.bytes().all(|byte| byte.is_ascii_digit());
                if numeric || level.parse::<LevelFilter>().is_err() {
                    return Err(error());
                }
                level
            }
        });
    }
    let filter = directives.join(",");
    EnvFilter::try_new(&filter).map_err(|_| error())?;
    Ok(filter)
}

/// Whether a URL has a valid port or none. The URL parser silently replaces an invalid port with
/// the scheme's default.
pub(crate) fn has_possible_port(authority: &Authority) -> bool {
    let text = authority.as_str();
    let host_port = text
        .rsplit_once('@')
        .map_or(text, |(_, host_port)| host_port);
    let has_port = host_port.len() > authority.host().len();
    !has_port || authority.port_u16().is_some_and(|port| port != 0)
}

/// Formats a number. Floats keep their decimal point, as in `4.0`.
pub(super) fn write_number(number: &impl Debug) -> String {
    format!("{number:?}")
}

/// Formats a duration in the largest unit that divides it.
pub(super) fn write_duration(duration: &Duration) -> String {
    const UNITS: [(u128, &str); 6] = [
        (3_600_000_000_000, "h"),
        (60_000_000_000, "m"),
        (1_000_000_000, "s"),
        (1_000_000, "ms"),
        (1_000, "us"),
        (1, "ns"),
    ];
    let nanos = duration.as_nanos();
    let unit = UNITS
        .iter()
        .find(|(size, _)| nanos > 0 && nanos.is_multiple_of(*size));
    unit.map_or_else(
        || "0s".into(),
        |(size, unit)| format!("{}{unit}", nanos / size),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_round_trip() {
        for text in ["24h", "90m", "5s", "500ms", "1500ms", "200us", "7ns", "0s"] {
            let duration = Duration::read(text).expect(text);
            assert_eq!(write_duration(&duration), text);
        }
        assert!(
            Duration::read("5")
                .expect_err("no unit")
                .contains("500ms or 5s")
        );
    }

    #[test]
    fn a_misspelt_log_level_is_not_taken_for_a_target() {
        for good in [
            "info",
            "WARN",
            "info,rumord::node=debug",
            "off",
            "info,rumord[join]=trace",
        ] {
            assert!(log_directives(good).is_ok(), "{good}");
        }
        for bad in ["", "loud", "info,", "rumord=loud", "3", "info,rumord"] {
            let message = log_directives(bad).expect_err(bad);
            assert!(message.contains("trace or off"), "{message}");
        }
    }

    #[test]
    fn url_ports_must_be_in_range() {
        let possible = |text: &str| text.parse().is_ok_and(|it| has_possible_port(&it));
        for good in ["h", "h:80", "[::1]", "[::1]:65535", "u:p@h", "u:p@h:1"] {
            assert!(possible(good), "{good}");
        }
        for bad in ["h:", "h:0", "h:65536", "[::1]:99999", "u:80@h:0"] {
            assert!(!possible(bad), "{bad}");
        }
    }
}
