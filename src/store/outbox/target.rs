//! Configuration of handlers and webhooks.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use super::SerfFilter;
use crate::json;
use crate::member::{TagMap, Tags};
use crate::node::Logged;
use crate::time::doubled;

/// The kind with which a handler subscribes to queries.
pub(crate) const QUERY_KIND: &str = "query";
/// The kind with which a target subscribes to problems.
pub(crate) const PROBLEM_KIND: &str = "problem";

/// Default number of attempts per delivery. With the pauses below, they span about two minutes.
pub const ATTEMPTS_DEFAULT: u32 = 8;
/// Maximum number of attempts per delivery.
pub const ATTEMPTS_MAX: u32 = 100;
/// Default timeout of one attempt.
pub const TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);
/// Maximum timeout of one attempt.
pub const TIMEOUT_MAX: Duration = Duration::from_hours(1);

/// Pause after the first failed attempt; it doubles with each.
const RETRY_MIN: Duration = Duration::from_secs(1);
/// Longest pause between two attempts.
const RETRY_MAX: Duration = Duration::from_secs(300);

/// A handler or webhook.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// A unique name, which follows the rules for member names.
    pub name: String,
    /// The program to run or the URL to post to.
    pub action: Action,
    /// Selects the events to deliver.
    pub filter: Filter,
    /// Timeout of one attempt.
    pub timeout: Duration,
    /// Number of failed attempts after which a delivery is parked, so that only an operator can retry it.
    pub attempts: u32,
}

/// The way in which events are delivered to a target.
#[derive(Clone, PartialEq, Eq)]
pub enum Action {
    /// Run a program with the event on its stdin and in its environment.
    Program {
        /// The program and its arguments, run without a shell.
        command: Vec<String>,
    },
    /// Send the event in an HTTP POST request.
    Webhook {
        /// An `http://` or `https://` URL.
        url: String,
        /// Additional request headers.
        headers: BTreeMap<String, String>,
    },
}

/// Selects the events that match all three fields. An empty field matches everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filter {
    /// Event kinds, such as `member-dead` or `user`. `query` and `problem` match only if they are listed.
    ///
    /// A Serf handler lists Serf's filters instead, each with the prefix `serf:`, such as
    /// `serf:user:deploy` or `serf:*`. Its program gets Serf's variables and input.
    pub kinds: Vec<String>,
    /// Member names for member events, and event names for user events.
    pub names: Vec<String>,
    /// Tags required of the affected member, or of a user event's origin.
    pub tags: Tags,
}

/// The properties of an event that a [`Filter`] examines.
#[derive(Clone, Copy, Debug)]
pub struct Subject<'a> {
    /// The event kind.
    pub kind: &'a str,
    /// The member's name, or the event's.
    pub name: &'a str,
    /// The tags of the member, when they are known.
    pub tags: Option<&'a dyn TagMap>,
}

impl<'a> Subject<'a> {
    /// Describes a log entry, without tags.
    pub(crate) fn of(what: &'a Logged) -> Self {
        Subject {
            kind: json::kind(what),
            name: match what {
                Logged::User(event) => event.name.as_str(),
                Logged::Conflict(conflict) => conflict.event.name.as_str(),
                Logged::Health(event) => &event.service,
                // A rejected event matches no name. A handler that selects an event's name expects a payload, which
                // this entry lacks.
                Logged::Rejected(_) => "",
                _ => what.member().as_str(),
            },
            tags: None,
        }
    }
}

/// Omits possible secrets: arguments, header values and the URL's credentials, path and query.
impl fmt::Debug for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Action::Program { command } => {
                let mut program = f.debug_struct("Program");
                program
                    .field("program", &command.first())
                    .finish_non_exhaustive()
            }
            Action::Webhook { url, headers } => f
                .debug_struct("Webhook")
                .field("url", &origin_of(url))
                .field("headers", &headers.keys().collect::<Vec<_>>())
                .finish(),
        }
    }
}

/// Scheme, host and port of a URL.
pub(crate) fn origin_of(url: &str) -> String {
    let parsed = url.parse::<http::Uri>().ok();
    let part = |uri: &http::Uri| {
        let port = uri.port().map(|port| format!(":{port}"));
        let scheme = uri.scheme_str()?;
        let host = uri.host()?;
        Some(format!("{scheme}://{host}{}", port.unwrap_or_default()))
    };
    parsed.as_ref().and_then(part).unwrap_or_default()
}

impl Filter {
    /// Returns whether the event matches.
    #[must_use]
    pub fn takes(&self, subject: &Subject<'_>) -> bool {
        let tagged = || {
            self.tags.iter().all(|(key, value)| {
                let held = subject
                    .tags
                    .and_then(|tags| crate::member::metadata::tags::get(tags, key));
                held == Some(value.as_str())
            })
        };
        self.takes_kind_and_name(subject) && tagged()
    }

    pub(crate) fn takes_kind_and_name(&self, subject: &Subject<'_>) -> bool {
        let matches = |name: &String| name.eq_ignore_ascii_case(subject.name);
        self.takes_kind(subject) && (self.names.is_empty() || self.names.iter().any(matches))
    }

    pub(crate) fn takes_problems(&self) -> bool {
        self.kinds
            .iter()
            .any(|kind| kind.eq_ignore_ascii_case(PROBLEM_KIND))
    }

    fn takes_kind(&self, subject: &Subject<'_>) -> bool {
        if self.kinds.is_empty() {
            return ![QUERY_KIND, PROBLEM_KIND].contains(&subject.kind);
        }
        self.kinds
            .iter()
            .any(|kind| match SerfFilter::from_kind(kind) {
                Some(filter) => filter.matches(subject.kind, subject.name),
                None => kind.eq_ignore_ascii_case(subject.kind),
            })
    }
}

impl Target {
    /// Returns the backoff after `attempts` failures, or `None` if no attempts remain.
    #[must_use]
    pub fn pause_after(&self, attempts: u32) -> Option<Duration> {
        if attempts >= self.attempts {
            return None;
        }
        Some(doubled(RETRY_MIN, attempts.saturating_sub(1), RETRY_MAX))
    }

    /// Whether this handler follows Serf's conventions.
    pub(crate) fn is_serf(&self) -> bool {
        let mut kinds = self.filter.kinds.iter();
        kinds.any(|kind| SerfFilter::from_kind(kind).is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tags(pairs: &[(&str, &str)]) -> Tags {
        let pair = |&(key, value): &(&str, &str)| (key.to_owned(), value.to_owned());
        pairs.iter().map(pair).collect()
    }

    #[test]
    fn filter_requires_every_field_to_match() {
        let have = tags(&[("role", "db"), ("zone", "a")]);
        let subject = Subject {
            kind: "member-dead",
            name: "n3",
            tags: Some(&have),
        };
        let filter = |kinds: &[&str], names: &[&str], wanted: &[(&str, &str)]| Filter {
            kinds: kinds.iter().map(|&kind| kind.into()).collect(),
            names: names.iter().map(|&name| name.into()).collect(),
            tags: tags(wanted),
        };
        assert!(filter(&[], &[], &[]).takes(&subject));
        assert!(filter(&["user", "member-dead"], &["N3"], &[("role", "db")]).takes(&subject));
        assert!(!filter(&["user"], &[], &[]).takes(&subject));
        assert!(!filter(&[], &["n4"], &[]).takes(&subject));
        assert!(!filter(&[], &[], &[("role", "web")]).takes(&subject));
        let unknown = Subject {
            tags: None,
            ..subject
        };
        assert!(!filter(&[], &[], &[("role", "db")]).takes(&unknown));
        assert!(filter(&[], &["n3"], &[]).takes(&unknown));
    }

    #[test]
    fn serf_filters_and_queries_match_only_their_own_events() {
        for (kinds, kind, name, expected) in [
            ("", "query", "load", false),
            ("query", "query", "load", true),
            ("serf:*", "query", "load", true),
            ("serf:*", "member-join", "n1", true),
            ("serf:*", "member-up", "n1", false),
            ("serf:member-join serf:user:a:b", "user", "a:b", true),
            ("serf:user:deploy", "user", "Deploy", false),
            ("serf:user:deploy", "query", "deploy", false),
        ] {
            let filter = Filter {
                kinds: kinds.split_whitespace().map(str::to_owned).collect(),
                ..Filter::default()
            };
            let subject = Subject {
                kind,
                name,
                tags: None,
            };
            assert_eq!(filter.takes(&subject), expected, "{kinds}: {subject:?}");
        }
    }

    #[test]
    fn backoff_doubles_up_to_a_limit_until_attempts_run_out() {
        let target = Target {
            name: "pager".into(),
            action: Action::Program {
                command: vec!["true".into()],
            },
            filter: Filter::default(),
            timeout: TIMEOUT_DEFAULT,
            attempts: 30,
        };
        let seconds = |n| target.pause_after(n).map(|pause| pause.as_secs());
        assert_eq!(seconds(1), Some(1));
        assert_eq!(seconds(4), Some(8));
        assert_eq!(seconds(29), Some(300));
        assert_eq!(seconds(30), None);
    }
}
