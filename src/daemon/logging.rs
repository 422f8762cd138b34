//! Log lines: text on a terminal, JSON for machines, always on stderr.

mod fields;
pub(super) mod throttle;
mod writer;

use std::io::IsTerminal;
use std::sync::Arc;

use thiserror::Error;
use tracing_subscriber::filter::EnvFilter;
use tracing_subscriber::fmt::SubscriberBuilder;
use tracing_subscriber::fmt::format::{DefaultFields, Format};

use self::fields::EscapedFields;
use self::writer::LineWriter;
use crate::util::choice::choice;

/// The valid level names.
const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];

choice! {
    /// Log output format.
    LogFormat {
        /// Text on a terminal, otherwise JSON.
        Auto = "auto",
        /// Human-readable text.
        Text = "text",
        /// One JSON object per line.
        Json = "json",
    }
}

/// An error from configuring logging.
#[derive(Debug, Error)]
pub enum LoggingError {
    /// The value is neither a level nor a list of `target=level` directives.
    #[error("invalid log level {0:?}; choose one of off, error, warn, info, debug or trace")]
    Level(String),
    /// The embedding program has a logger of its own.
    #[error("the embedding program installed its own logger; set the level there")]
    Foreign,
    /// The writer thread could not be created.
    #[error("cannot start the log writer ({0})")]
    Thread(#[from] std::io::Error),
}

/// Replaces the log filter and returns whether that succeeded. It fails if our subscriber was dropped instead of
/// installed, because the embedding program already had one.
type SetFilter = Arc<dyn Fn(EnvFilter) -> bool + Send + Sync>;

/// Flushes the log when dropped, waiting up to half a second.
#[must_use = "the last lines may be lost when it is dropped early"]
pub struct LogGuard {
    writer: LineWriter,
    set_filter: SetFilter,
}

/// A handle for changing the log level at run time.
pub struct LogLevel(SetFilter);

impl LogGuard {
    /// Returns a handle for changing the log level.
    #[must_use]
    pub fn level(&self) -> LogLevel {
        LogLevel(Arc::clone(&self.set_filter))
    }
}

impl LogLevel {
    /// Sets the level or filter directives.
    ///
    /// # Errors
    /// Fails if `level` is invalid or the embedding program installed its own logger.
    pub fn set(&self, level: &str) -> Result<(), LoggingError> {
        if (self.0)(filter(level)?) {
            Ok(())
        } else {
            Err(LoggingError::Foreign)
        }
    }
}

impl Drop for LogGuard {
    fn drop(&mut self) {
        self.writer.flush();
    }
}

/// Starts logging to stderr, unless the process already has a global subscriber.
///
/// Dropping the result waits briefly for the last lines.
///
/// # Errors
/// Fails if `level` is invalid or the writer thread cannot be created.
pub fn init(format: LogFormat, level: &str) -> Result<LogGuard, LoggingError> {
    let filter = filter(level)?;
    let terminal = std::io::stderr().is_terminal();
    let colour = terminal && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    let writer = LineWriter::start(std::io::stderr(), stderr_is_journal())?;
    let text = match format {
        LogFormat::Text => true,
        LogFormat::Auto => terminal,
        LogFormat::Json => false,
    };
    let set_filter = if text {
        start_text(filter, writer.clone(), colour)
    } else {
        start_json(filter, writer.clone())
    };
    Ok(LogGuard { writer, set_filter })
}

/// Whether stderr is connected to the systemd journal. A process can inherit `JOURNAL_STREAM` with
/// stderr redirected, so the device and inode numbers in it must match.
pub(crate) fn stderr_is_journal() -> bool {
    let stream = std::env::var("JOURNAL_STREAM").ok();
    let stderr = rustix::fs::fstat(std::io::stderr());
    stderr.is_ok_and(|file| stream == Some(format!("{}:{}", file.st_dev, file.st_ino)))
}

fn start_text(filter: EnvFilter, writer: LineWriter, colour: bool) -> SetFilter {
    let builder = builder(filter, writer)
        .fmt_fields(EscapedFields)
        .with_ansi(colour)
        .with_filter_reloading();
    let handle = builder.reload_handle();
    set(builder.finish());
    Arc::new(move |filter| handle.reload(filter).is_ok())
}

fn start_json(filter: EnvFilter, writer: LineWriter) -> SetFilter {
    let builder = builder(filter, writer)
        .json()
        .flatten_event(true)
        .with_current_span(false)
        .with_filter_reloading();
    let handle = builder.reload_handle();
    set(builder.finish());
    Arc::new(move |filter| handle.reload(filter).is_ok())
}

fn set(subscriber: impl tracing::Subscriber + Send + Sync) {
    // An error means that the embedding program has a logger; its choice stands.
    let _ = tracing::subscriber::set_global_default(subscriber);
}

fn builder(
    filter: EnvFilter,
    writer: LineWriter,
) -> SubscriberBuilder<DefaultFields, Format, EnvFilter, LineWriter> {
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(writer)
}

/// A bare word must be a level: the filter syntax would take any other for a target's name.
fn filter(level: &str) -> Result<EnvFilter, LoggingError> {
    let refuse = || LoggingError::Level(level.to_owned());
    let bare = !level.contains(['=', ',', '[']);
    if bare && !LEVELS.contains(&level.to_ascii_lowercase().as_str()) {
        return Err(refuse());
    }
    let filter = EnvFilter::try_new(level).map_err(|_| refuse())?;
    // openraft, the Raft library behind locks, logs every missed heartbeat as an error. It is therefore silenced unless
    // `level` names it.
    match "openraft=off".parse() {
        Ok(quiet) if !level.contains("openraft") => Ok(filter.add_directive(quiet)),
        _ => Ok(filter),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_and_filters_are_accepted_and_typos_are_not() {
        for level in ["info", "WARN", "off", "warn,rumord::node=debug"] {
            assert!(filter(level).is_ok(), "{level}");
        }
        for level in ["", "verbose", "rumord=loud"] {
            let error = filter(level).expect_err("no level");
            assert!(error.to_string().contains("choose one"), "{error}");
        }
    }
}
