//! Formats the fields of text log lines.
//!
//! Any field may contain text from a client, a peer or a handler. Escaping it here means that no
//! call site can let such text start a new line or send commands to a terminal.

use std::fmt::{self, Write};

use tracing::field::{Field, Visit};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::Writer;

/// Writes `message key=value key="two words"`, with unprintable characters escaped.
pub(super) struct EscapedFields;

impl<'a> FormatFields<'a> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'a>, fields: R) -> fmt::Result {
        let mut line = Line(String::new());
        fields.record(&mut line);
        for character in line.0.trim_start_matches(' ').chars() {
            match character {
                ' '..='~' => writer.write_char(character)?,
                _ => write!(writer, "{}", character.escape_debug())?,
            }
        }
        Ok(())
    }
}

/// Collects the fields. Writing to a `String` cannot fail.
struct Line(String);

impl Visit for Line {
    fn record_str(&mut self, field: &Field, value: &str) {
        let _ = write!(self.0, " {field}={value:?}");
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let text = format!("{value:?}");
        if field.name() == "message" {
            let _ = write!(self.0, " {text}");
        } else if text.contains(|c: char| !c.is_ascii_graphic() && !c.is_alphanumeric() || c == '"')
        {
            // Unquoted, the value could imitate further fields.
            self.record_str(field, &text);
        } else {
            let _ = write!(self.0, " {field}={text}");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::Mutex;

    use super::*;

    #[test]
    fn every_kind_of_field_is_escaped() {
        let (reader, writer) = io::pipe().expect("a pipe");
        let subscriber = tracing_subscriber::fmt()
            .fmt_fields(EscapedFields)
            .with_ansi(false)
            .with_writer(Mutex::new(writer));
        let text = "é\n\x1b[2J\u{9b}\u{202e} x=1";
        tracing::subscriber::with_default(subscriber.finish(), || {
            tracing::error!(a = text, b = %text, n = 7, "got {text}");
        });
        let line = io::read_to_string(reader).expect("text");
        let escaped = r"é\n\u{1b}[2J\u{9b}\u{202e} x=1";
        let expected = format!(": got {escaped} a=\"{escaped}\" b=\"{escaped}\" n=7\n");
        assert!(line.ends_with(&expected), "{line}");
    }
}
