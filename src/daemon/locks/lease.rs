//! The limits of a lease, and the schedule that its holder must keep.
//!
//! A lock is granted for a limited time, its TTL, by the *voters*: the agents that replicate the locks.
//!
//! The holder renews after 20 % of the TTL, which leaves time for retries and an election. If no renewal succeeds, it
//! stops its work at 80 % and kills it at 90 %, so that the work has ended before the voters free the lock.

use std::io;
use std::time::Duration;

use crate::system::clock::uptime;

pub(crate) const TTL_MIN: Duration = Duration::from_secs(5);
pub(crate) const TTL_DEFAULT: Duration = Duration::from_secs(15);
pub(crate) const TTL_MAX: Duration = Duration::from_secs(300);
/// The longest that one request for a held lock blocks. A waiter withdraws only between requests, because an abandoned
/// one might still be granted.
pub(crate) const WAIT_ROUND: Duration = Duration::from_secs(1);
/// The pause before a holder repeats a failed request.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(250);
const NAME_BYTES_MAX: usize = 128;
const VALUE_BYTES_MAX: usize = 256;

/// A holder's clock: the time since boot, which keeps running while the host is suspended.
pub(crate) fn now() -> Duration {
    uptime()
}

/// A random holder id for one acquisition.
pub(crate) fn new_holder() -> io::Result<String> {
    let mut id = [0; 16];
    getrandom::fill(&mut id)
        .map_err(|error| io::Error::other(format!("cannot generate a holder id: {error}")))?;
    Ok(format!("{:032x}", u128::from_be_bytes(id)))
}

/// A lease on its holder's clock, which is `now`. It starts when the request was `sent`. The voters start counting
/// later than that, so the lease ends for the holder before it ends for them.
#[derive(Clone, Copy, Debug, serde::Serialize, serde::Deserialize)]
pub(crate) struct Lease {
    pub(crate) sent: Duration,
    pub(crate) ttl: Duration,
}

/// A held lock's fencing token and lease.
#[derive(Clone, Copy, serde::Serialize, serde::Deserialize)]
pub(crate) struct Grant {
    pub(crate) token: u64,
    pub(crate) lease: Lease,
}

impl Lease {
    pub(crate) fn renew_at(self) -> Duration {
        self.sent + self.ttl / 5
    }

    /// Whether enough is left at `time` to start the work and to renew.
    pub(crate) fn is_usable(self, time: Duration) -> bool {
        time < self.sent + self.ttl / 2
    }

    pub(crate) fn terminate_at(self) -> Duration {
        self.sent + self.ttl * 8 / 10
    }

    #[cfg_attr(
        not(target_os = "linux"),
        allow(dead_code, reason = "only `rumord lock` kills")
    )]
    pub(crate) fn kill_at(self) -> Duration {
        self.sent + self.ttl * 9 / 10
    }

    /// The end of the lease, allowing for clock rates that differ by 1%.
    #[cfg(test)]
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
    // Text that is no duration counts as zero, and so gets the same error as one that is out of range.
    check_ttl(crate::util::value::duration(text).unwrap_or_default())
}

pub(crate) fn check_ttl(ttl: Duration) -> Result<Duration, String> {
    Some(ttl)
        .filter(|ttl| (TTL_MIN..=TTL_MAX).contains(ttl))
        .ok_or_else(|| "invalid ttl: expected a duration from 5s to 5m".into())
}
