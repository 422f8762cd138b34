//! Monotonic time for the protocol core, supplied by the caller.
//!
//! This module never reads a clock. A running node converts real time and the simulator supplies
//! virtual time; the origin is arbitrary. The standard library's `Instant` cannot be built from a
//! number, so runs that used it could not be replayed.

mod bucket;

use std::fmt;
use std::ops::Add;
use std::time::Duration;

pub(crate) use bucket::{LeakyBucket, TokenBucket};

/// A point on the caller's monotonic time line, in nanoseconds since an arbitrary origin.
///
/// Arithmetic saturates: a deadline can lie in the past and a duration can be huge without a panic.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Instant(u64);

impl Instant {
    /// The origin of the time line.
    pub const ORIGIN: Instant = Instant(0);
    /// Later than every deadline; 584 years after the origin.
    pub const FAR_FUTURE: Instant = Instant(u64::MAX);

    /// The instant `nanos` nanoseconds after the origin.
    #[must_use]
    pub const fn from_nanos(nanos: u64) -> Self {
        Instant(nanos)
    }

    /// Nanoseconds since the origin.
    #[must_use]
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// The time elapsed since `earlier`, or zero if `earlier` is later.
    #[must_use]
    pub const fn since(self, earlier: Instant) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }

    /// The instant `length` earlier, saturating at the origin.
    #[must_use]
    pub fn before(self, length: Duration) -> Instant {
        Instant(self.0.saturating_sub(nanos(length)))
    }
}

impl Add<Duration> for Instant {
    type Output = Instant;

    fn add(self, length: Duration) -> Instant {
        Instant(self.0.saturating_add(nanos(length)))
    }
}

impl fmt::Debug for Instant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}.{:09}s",
            self.0 / 1_000_000_000,
            self.0 % 1_000_000_000
        )
    }
}

/// `length` in nanoseconds; 584 years at most.
pub(crate) fn nanos(length: Duration) -> u64 {
    u64::try_from(length.as_nanos()).unwrap_or(u64::MAX)
}

/// Formats a duration in the largest unit that divides it.
pub(crate) fn write_duration(duration: &Duration) -> String {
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

/// Exponential backoff: `first` doubled `times` times, but at most `max`.
pub(crate) fn doubled(first: Duration, times: u32, max: Duration) -> Duration {
    first.saturating_mul(2_u32.saturating_pow(times)).min(max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arithmetic_saturates_at_both_ends() {
        let early = Instant::from_nanos(5);
        assert_eq!(early.before(Duration::from_secs(1)), Instant::ORIGIN);
        assert_eq!(early.since(Instant::from_nanos(9)), Duration::ZERO);
        assert_eq!(
            Instant::FAR_FUTURE + Duration::from_secs(1),
            Instant::FAR_FUTURE
        );
        assert_eq!(early + Duration::MAX, Instant::FAR_FUTURE);
    }

    #[test]
    fn a_delay_doubles_up_to_its_limit() {
        let (first, max) = (Duration::from_secs(1), Duration::from_secs(30));
        let delays = [0, 1, 4, 5, u32::MAX].map(|times| doubled(first, times, max).as_secs());
        assert_eq!(delays, [1, 2, 16, 30, 30]);
    }

    #[test]
    fn differences_are_exact() {
        let start = Instant::from_nanos(1_500_000_000);
        let end = start + Duration::from_millis(250);
        assert_eq!(end.since(start), Duration::from_millis(250));
        assert_eq!(format!("{end:?}"), "1.750000000s");
    }
}
