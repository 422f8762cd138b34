//! Output formats, and printing that tolerates a closed pipe.

use std::io::{self, IsTerminal, Write};
use std::time::SystemTime;

use clap::ValueEnum;
use serde_json::Value;

use super::{EXIT_FAILED, Failure};

/// Clears the screen and goes to its top left corner.
const CLEAR: &str = "\u{1b}[2J\u{1b}[H";

/// Output format of a command.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Format {
    #[value(alias = "table")]
    Text,
    Json,
}

/// Output format of a command that prints a list.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ListFormat {
    #[value(alias = "text")]
    Table,
    Json,
}

impl From<ListFormat> for Format {
    fn from(format: ListFormat) -> Self {
        match format {
            ListFormat::Table => Format::Text,
            ListFormat::Json => Format::Json,
        }
    }
}

/// Prints `body` as JSON, or formatted by `text`.
///
/// # Errors
/// As [`print`].
pub(super) fn show(
    format: impl Into<Format>,
    body: &Value,
    text: impl FnOnce(&Value) -> String,
) -> Result<(), Failure> {
    match format.into() {
        Format::Json => print(&format!("{body:#}\n")),
        Format::Text => print(&text(body)),
    }
}

/// Replaces the screen with `text` on a terminal. Otherwise appends it after a timestamp.
///
/// # Errors
/// As [`print`].
pub(super) fn refresh(text: &str) -> Result<(), Failure> {
    if io::stdout().is_terminal() {
        return print(&format!("{CLEAR}{text}"));
    }
    let now = humantime::format_rfc3339_seconds(SystemTime::now());
    print(&format!("{now}\n{text}\n"))
}

/// Formats and escapes an optional table cell.
pub(super) fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".into(), |value| escape(&value.to_string()))
}

/// Prints a message to stderr.
pub(super) fn print_stderr(message: &str) {
    // A failure to write to stderr cannot be reported.
    let _ = writeln!(io::stderr().lock(), "rumord: {message}");
}

/// Prints `text` as it is.
///
/// # Errors
/// The write failed. A closed pipe, as in `rumord members | head -1`, gives exit code 0.
pub(super) fn print(text: &str) -> Result<(), Failure> {
    let mut stdout = io::stdout().lock();
    match stdout
        .write_all(text.as_bytes())
        .and_then(|()| stdout.flush())
    {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Err(Failure::broken_pipe()),
        Err(error) => Err(Failure::new(
            EXIT_FAILED,
            format!("cannot write to stdout ({error})"),
        )),
    }
}

/// A number with its noun: `1 tag`, `2 tags`.
pub(super) fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Describes the local health score, which runs from 0 (timers fire on time) to 8.
pub(super) fn local_health(score: u32) -> String {
    match score {
        0 => "local health: good".into(),
        _ => format!("local health: degraded ({score}/8)"),
    }
}

/// Escapes control characters and bidirectional marks, so that untrusted text is safe to print.
pub(super) fn escape(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_control() || reorders(character) {
            shown.extend(character.escape_unicode());
        } else {
            shown.push(character);
        }
    }
    shown
}

/// Whether `character` is one of Unicode's bidirectional controls, which change the order in which text is displayed.
const fn reorders(character: char) -> bool {
    matches!(
        character,
        '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(escape("zone=a é"), "zone=a é");
        assert_eq!(escape("\u{1b}[2Jx\n"), "\\u{1b}[2Jx\\u{a}");
        assert_eq!(escape("\u{202e}x"), "\\u{202e}x");
    }
}
