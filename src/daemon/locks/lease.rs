//! The limits of a lease, and the schedule that its holder must keep.

use std::time::Duration;

pub(crate) const TTL_MIN: Duration = Duration::from_secs(5);
pub(crate) const TTL_DEFAULT: Duration = Duration::from_secs(15);
pub(crate) const TTL_MAX: Duration = Duration::from_secs(300);
const NAME_BYTES_MAX: usize = 128;
const VALUE_BYTES_MAX: usize = 256;

/// A lease on its holder's clock. It starts when the request was sent, because the voters may have
/// started counting at any time after that.
#[derive(Clone, Copy, Debug, serde::Serialize, serde::Deserialize)]
pub(crate) struct Lease {
    pub(crate) sent: Duration,
    pub(crate) ttl: Duration,
}

impl Lease {
    pub(crate) fn renew_at(self) -> Duration {
        self.sent + self.ttl / 5
    }

    pub(crate) fn terminate_at(self) -> Duration {
        self.sent + self.ttl * 8 / 10
    }

    pub(crate) fn kill_at(self) -> Duration {
        self.sent + self.ttl * 9 / 10
    }

    /// The end of the lease, allowing for clock rates that differ by 1%.
    pub(crate) fn ends_at(self) -> Duration {
        self.sent + self.ttl * 99 / 100
    }
}

fn is_identifier(text: &str) -> bool {
    text.bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"._-:".contains(&byte))
}

/// Returns the name in lower case, so that two spellings cannot have two holders.
pub(crate) fn parse_name(text: &str) -> Result<String, String> {
    let starts_well = text.starts_with(|first: char| first.is_ascii_alphanumeric());
    if starts_well && text.len() <= NAME_BYTES_MAX && is_identifier(text) {
        return Ok(text.to_ascii_lowercase());
    }
    Err(format!(
        "invalid lock name: expected 1 to {NAME_BYTES_MAX} characters of A-Z a-z 0-9 . _ - : that \
         start with a letter or digit"
    ))
}

pub(crate) fn parse_holder(text: &str) -> Result<String, String> {
    if (16..=64).contains(&text.len()) && is_identifier(text) {
        return Ok(text.into());
    }
    Err(
        "invalid holder: expected a random id of 16 to 64 characters of A-Z a-z 0-9 . _ - :, such \
         as a UUID"
            .into(),
    )
}

pub(crate) fn parse_value(text: &str) -> Result<String, String> {
    if text.len() <= VALUE_BYTES_MAX && !text.contains(char::is_control) {
        return Ok(text.into());
    }
    Err(format!(
        "invalid value: expected at most {VALUE_BYTES_MAX} bytes without control characters"
    ))
}

pub(crate) fn parse_ttl(text: &str) -> Result<Duration, String> {
    crate::value::duration(text)
        .ok()
        .filter(|ttl| (TTL_MIN..=TTL_MAX).contains(ttl))
        .ok_or_else(|| "invalid ttl: expected a duration from 5s to 5m".into())
}
