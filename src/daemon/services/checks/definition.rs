//! Validates a [`CheckSpec`], which gives a [`Check`].

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::grpc::GrpcCheck;
use super::http::HttpCheck;
use super::spec::{CheckSpec, InvalidField, endpoint};
use crate::connector::Endpoint;
use crate::connector::url::Url;
use crate::member::Health;
use crate::util::value;

const DEFAULT_INTERVAL: Duration = Duration::from_secs(10);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
const INTERVAL_MIN: Duration = Duration::from_millis(100);
const DURATION_MIN: Duration = Duration::from_millis(1);
/// Ten years. The bound keeps deadline arithmetic from overflowing.
const DURATION_MAX: Duration = Duration::from_hours(3650 * 24);
const NAME_BYTES_MAX: usize = 512;
const NOTES_BYTES_MAX: usize = 4096;

/// A validated check. It is serialised as its [`CheckSpec`].
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "CheckSpec", into = "CheckSpec")]
pub(crate) struct Check {
    pub(crate) spec: CheckSpec,
    pub(crate) kind: Kind,
    /// The status before the first result.
    pub(crate) initial: Health,
    /// The consecutive successes that it needs to recover. At least 1.
    pub(crate) rise: u32,
    /// The consecutive failures that make it critical. At least 1.
    pub(crate) fall: u32,
    /// The check's instance is deregistered once the check has been critical for this long.
    pub(crate) deregister_after: Option<Duration>,
    /// The bytes that it counts for in the agent's limit on the total size of check definitions.
    pub(crate) size: usize,
}

/// The source of a check's results.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The service reports them.
    Ttl(Duration),
    /// The agent calls [`Target::run`].
    Periodic {
        target: Target,
        interval: Duration,
        timeout: Duration,
    },
}

/// The subject of a periodic check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    Http(Box<HttpCheck>),
    Tcp(Endpoint),
    Grpc(Box<GrpcCheck>),
    Command(Vec<String>),
}

impl Kind {
    /// The name of the field that selects this kind.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Kind::Ttl(_) => "ttl",
            Kind::Periodic { target, .. } => match target {
                Target::Http(_) => "http",
                Target::Tcp(_) => "tcp",
                Target::Grpc(_) => "grpc",
                Target::Command(_) => "command",
            },
        }
    }
}

impl CheckSpec {
    /// Validates a definition from the API. Commands are refused.
    pub(crate) fn validate(self) -> Result<Check, InvalidField> {
        self.refuse_command()?;
        self.validate_sizes()?;
        self.validate_allowing_commands()
    }

    fn refuse_command(&self) -> Result<(), InvalidField> {
        if self.command.is_some() {
            let problem = "command checks cannot be registered over HTTP; \
                           define the check in a settings file";
            return Err(InvalidField::new("command", problem));
        }
        Ok(())
    }

    /// Validates a definition from a settings file, which may have any size.
    pub(crate) fn validate_allowing_commands(mut self) -> Result<Check, InvalidField> {
        // A URL that cannot be sent as it is, such as one with a space, is requested and saved in its escaped form.
        // One with control characters is not repaired.
        if let Some(url) = &mut self.http
            && (!url.is_ascii() || Url::parse(url).is_none())
            && !url.contains(char::is_control)
        {
            *url = Url::escape(url.as_bytes());
        }
        self.validate_texts()?;
        let deregister_after = self.deregister_after.as_deref();
        Ok(Check {
            kind: self.kind()?,
            initial: self.status.unwrap_or(Health::Critical),
            rise: count_or_one("rise", self.rise)?,
            fall: count_or_one("fall", self.fall)?,
            deregister_after: duration("deregister_after", deregister_after, DURATION_MIN)?,
            size: self.size(),
            spec: self,
        })
    }

    fn validate_texts(&self) -> Result<(), InvalidField> {
        for (field, text) in [("id", &self.id), ("name", &self.name)] {
            let Some(text) = text else { continue };
            if text.is_empty() || text.len() > NAME_BYTES_MAX || text.contains(char::is_control) {
                let problem =
                    format!("expected 1 to {NAME_BYTES_MAX} bytes without control characters");
                return Err(InvalidField::new(field, problem));
            }
        }
        if self.notes.as_ref().map_or(0, String::len) > NOTES_BYTES_MAX {
            let problem = format!("expected at most {NOTES_BYTES_MAX} bytes");
            return Err(InvalidField::new("notes", problem));
        }
        Ok(())
    }

    /// Fails unless the definition has exactly one target or a TTL.
    fn kind(&self) -> Result<Kind, InvalidField> {
        let interval = duration("interval", self.interval.as_deref(), INTERVAL_MIN)?;
        let timeout = duration("timeout", self.timeout.as_deref(), DURATION_MIN)?;
        let ttl = duration("ttl", self.ttl.as_deref(), DURATION_MIN)?;
        let periodic = self.targets()?.into_iter().map(|target| Kind::Periodic {
            target,
            interval: interval.unwrap_or(DEFAULT_INTERVAL),
            timeout: timeout.unwrap_or(DEFAULT_TIMEOUT),
        });
        let mut kinds = periodic.chain(ttl.map(Kind::Ttl));
        match (kinds.next(), kinds.next()) {
            (Some(Kind::Ttl(_)), None) if interval.is_some() => Err(InvalidField::new(
                "interval",
                "a TTL check has no interval; remove it",
            )),
            (Some(kind), None) => Ok(kind),
            (Some(first), Some(second)) => Err(InvalidField::new(
                second.name(),
                format!("conflicts with {}; define two checks", first.name()),
            )),
            (None, _) => Err(InvalidField::new(
                "http",
                "a check needs one of http, tcp, grpc, command and ttl",
            )),
        }
    }

    fn targets(&self) -> Result<Vec<Target>, InvalidField> {
        let mut targets = Vec::new();
        if let Some(url) = &self.http {
            targets.push(Target::Http(Box::new(HttpCheck::new(url, self)?)));
        }
        if let Some(address) = &self.tcp {
            targets.push(Target::Tcp(endpoint("tcp", address)?));
        }
        if let Some(address) = &self.grpc {
            targets.push(Target::Grpc(Box::new(GrpcCheck::new(address, self)?)));
        }
        if let Some(words) = &self.command {
            if words.first().is_none_or(String::is_empty) {
                let problem = "expected a program and its arguments";
                return Err(InvalidField::new("command", problem));
            }
            targets.push(Target::Command(words.clone()));
        }
        Ok(targets)
    }
}

/// Omits the target, whose URL, headers or arguments may hold credentials.
impl fmt::Debug for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Check")
            .field("id", &self.spec.id)
            .field("kind", &self.kind.name())
            .finish_non_exhaustive()
    }
}

/// Reads a saved check. Only checks from the API are saved, so it must not be a command. The limits on size do not
/// apply, because the check was accepted before.
impl TryFrom<CheckSpec> for Check {
    type Error = InvalidField;

    fn try_from(spec: CheckSpec) -> Result<Self, InvalidField> {
        spec.refuse_command()?;
        spec.validate_allowing_commands()
    }
}

impl From<Check> for CheckSpec {
    fn from(check: Check) -> Self {
        check.spec
    }
}

fn count_or_one(field: &'static str, value: Option<u32>) -> Result<u32, InvalidField> {
    match value {
        Some(0) => Err(InvalidField::new(field, "expected at least 1")),
        _ => Ok(value.unwrap_or(1)),
    }
}

fn duration(
    field: &'static str,
    text: Option<&str>,
    min: Duration,
) -> Result<Option<Duration>, InvalidField> {
    let Some(text) = text else { return Ok(None) };
    match value::duration(text) {
        Ok(duration) if (min..=DURATION_MAX).contains(&duration) => Ok(Some(duration)),
        _ => Err(InvalidField::new(
            field,
            format!("expected a duration from {min:?} to 10 years, such as \"10s\", not {text:?}"),
        )),
    }
}
