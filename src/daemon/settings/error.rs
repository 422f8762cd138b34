//! Configuration errors and their locations.

use std::path::PathBuf;
use std::{fmt, io};

use crate::daemon::credentials::redact::redact;
use crate::system::files::may_pass;
use crate::util::text::ELLIPSIS;

/// Exit code for a setting that this host may be able to satisfy later.
const FAILED: u8 = 1;
/// Exit code for an invalid command line.
const USAGE: u8 = 2;
/// Exit code for an invalid environment variable or file. It is `EX_CONFIG` of `sysexits.h`.
const BAD_CONFIGURATION: u8 = 78;

/// The source of a value, ordered by increasing precedence.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Location {
    /// In a file, at a line counted from 1.
    Line(PathBuf, usize),
    /// In an environment variable.
    Variable(String),
    /// As a flag.
    Flag(String),
}

/// An invalid setting. Displays as one line with the location, the cause and the remedy,
/// but without a value that may be a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettingsError {
    origin: Origin,
    problem: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Origin {
    /// A value that is invalid by itself.
    Value(Location),
    /// A value that is valid by itself but conflicts with another.
    Conflict(Location),
    /// An interface, network or host name that has no address at present.
    Unresolved(Location),
    /// A file that is unusable as a whole.
    WholeFile(PathBuf),
    /// A file that cannot be read for a reason that may be temporary.
    Unavailable(PathBuf),
    /// The host name, which is the default member name.
    Host,
    /// The user's home, which holds the default data directory.
    Home,
}

impl SettingsError {
    /// An error at `place`.
    pub(crate) fn at(place: &Location, problem: String) -> Self {
        Self::new(Origin::Value(place.clone()), &problem)
    }

    /// Marks the error as a conflict between values. That changes the exit code if its location is a flag.
    pub(super) fn into_conflict(self) -> Self {
        let origin = match self.origin {
            Origin::Value(place) => Origin::Conflict(place),
            other => other,
        };
        SettingsError { origin, ..self }
    }

    /// A file that cannot be read at all.
    pub(crate) fn file(path: PathBuf, problem: &str) -> Self {
        Self::new(Origin::WholeFile(path), problem)
    }

    /// A file that the system could not read.
    pub(crate) fn unreadable(path: PathBuf, error: &io::Error) -> Self {
        let problem = format!("cannot be read ({error}); check the path and its permissions");
        if may_pass(error) {
            Self::new(Origin::Unavailable(path), &problem)
        } else {
            Self::file(path, &problem)
        }
    }

    /// A valid address that does not resolve.
    pub(super) fn unresolved(place: &Location, problem: &str) -> Self {
        Self::new(Origin::Unresolved(place.clone()), problem)
    }

    /// Whether a file, the host name or the home may become usable without a change of the settings.
    pub(crate) fn is_unavailable(&self) -> bool {
        matches!(
            self.origin,
            Origin::Unavailable(_) | Origin::Host | Origin::Home
        )
    }

    /// The host name is not a valid member name.
    pub(crate) fn host(problem: String) -> Self {
        Self::new(Origin::Host, &problem)
    }

    /// The user's home cannot hold the default data directory.
    pub(crate) fn no_home(problem: &str) -> Self {
        Self::new(Origin::Home, problem)
    }

    fn new(origin: Origin, problem: &str) -> Self {
        // Keep the message on one line, whatever the input contained.
        let problem = redact(problem).replace(char::is_control, " ");
        SettingsError { origin, problem }
    }

    /// The process exit code: 1 for an address that does not resolve; 2 for an invalid flag; 78 for
    /// an invalid variable or file, and for conflicting values from any source.
    #[must_use]
    pub fn exit_code(&self) -> u8 {
        match self.origin {
            Origin::Unresolved(_) => FAILED,
            Origin::Value(Location::Flag(_)) => USAGE,
            _ => BAD_CONFIGURATION,
        }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Location::Flag(name) | Location::Variable(name) => f.write_str(name),
            Location::Line(path, line) => write!(f, "{}:{line}", path.display()),
        }
    }
}

impl fmt::Display for SettingsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let problem = &self.problem;
        match &self.origin {
            Origin::Value(place) | Origin::Conflict(place) | Origin::Unresolved(place) => {
                write!(f, "{place}: {problem}")
            }
            Origin::WholeFile(path) | Origin::Unavailable(path) => {
                write!(f, "{}: {problem}", path.display())
            }
            Origin::Host => write!(f, "cannot use the host name: {problem}; set --name"),
            Origin::Home => write!(
                f,
                "no default data directory: {problem}; pass --data-dir DIR, or --data-dir off to \
                 keep nothing across restarts"
            ),
        }
    }
}

impl std::error::Error for SettingsError {}

/// Cuts a message off at its first double quote, because text quoted from the configuration may be a secret. It also
/// cuts at an ellipsis: if the middle of a long message was left out, the opening quote may have gone with it.
pub(crate) fn without_value(message: String) -> String {
    match message.split_once(['"', ELLIPSIS]) {
        Some((start, _)) => format!("{start}... (see the log)"),
        None => message,
    }
}
