//! Values that only the agent's settings have, and the formatting of defaults.

pub(super) mod addresses;
pub(super) mod choices;
pub(crate) mod clients;
pub(crate) mod listen_addresses;
pub(super) mod metadata;
pub(super) mod security;
pub(super) mod write_networks;

use std::fmt::Debug;
use std::path::PathBuf;
use std::time::Duration;

use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

use crate::daemon::dns::Zone;
use crate::member::NodeName;
pub(crate) use crate::time::write_duration;
use crate::util::value::{self, Choice, InvalidValue, normalize_word};

use self::choices::{HttpWrites, LinkMarking, LogFormat, Profile, Sealing, TlsClientAuth};
use self::security::HttpReads;

/// A value that can be parsed from a flag, variable or file.
pub(crate) trait Text: Sized {
    /// Parses `text`. The error quotes it and says what was expected.
    fn read(text: &str) -> Result<Self, String>;
}

pub(crate) fn on_or_off(flag: bool) -> String {
    if flag { "on" } else { "off" }.into()
}

/// The standard message for a value that cannot be parsed.
pub(crate) fn invalid(what: &'static str, text: &str, expected: &str) -> String {
    InvalidValue::new(what, text, expected).into()
}

/// Parses a member name, shortening it if it is too long for the wire.
pub(crate) fn parse_member_name(text: &str) -> Result<NodeName, String> {
    NodeName::shorten(text)
        .map_err(|_| invalid("name", text, "1-253 characters from A-Z a-z 0-9 . _ -"))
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
        Ok(value::duration(text)?)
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

impl<T: Choice> Text for T {
    fn read(text: &str) -> Result<Self, String> {
        Ok(value::choice(text)?)
    }
}

/// Implements [`Choice`] for each enum by forwarding to its own `WORDS` and `from_word`.
macro_rules! choices {
    ($($choice:ident)+) => {$(
        impl Choice for $choice {
            const WORDS: &[&str] = $choice::WORDS;

            fn from_word(word: &str) -> Option<Self> {
                $choice::from_word(word)
            }
        }
    )+};
}
choices!(Profile HttpWrites LinkMarking LogFormat Sealing TlsClientAuth HttpReads);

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
    // Braces hold the conditions on span fields.
    if text.contains(['{', '}']) {
        return Err(error());
    }
    let mut directives = Vec::new();
    for directive in text.split(',').map(str::trim) {
        directives.push(match directive.rsplit_once('=') {
            Some((target, level)) => format!("{}={}", target.trim(), normalize_word(level)),
            // A directive such as `[span]` names no level, and is left to `EnvFilter`.
            None if directive.contains('[') => directive.to_owned(),
            None => {
                let level = normalize_word(directive);
                // `LevelFilter` would also accept a number or an empty string.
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

/// Formats a number. Floats keep their decimal point, as in `4.0`.
pub(super) fn write_number(number: &impl Debug) -> String {
    format!("{number:?}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_round_trip() {
        for text in ["24h", "90m", "5s", "500ms", "1500ms", "200us", "7ns", "0s"] {
            let duration = value::duration(text).expect(text);
            assert_eq!(write_duration(&duration), text);
        }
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
}
