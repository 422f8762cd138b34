//! The monotonic clock.

use std::time::Duration;

#[cfg(all(
    feature = "locks",
    unix,
    not(any(target_os = "linux", target_os = "macos"))
))]
compile_error!(
    "the feature `locks` needs a clock that counts sleep, as on Linux and macOS; select the feature \
     `daemon` in place of the defaults"
);

/// The time since boot, which all processes share. On Linux and macOS it includes the time spent asleep,
/// so that a node notices a long sleep and a lease expires during one.
#[cfg(unix)]
pub(crate) fn uptime() -> Duration {
    use rustix::time::{ClockId, clock_gettime};

    #[cfg(target_os = "linux")]
    const CLOCK: ClockId = ClockId::Boottime;
    // On macOS this clock counts sleep, unlike the one behind `std::time::Instant`.
    #[cfg(not(target_os = "linux"))]
    const CLOCK: ClockId = ClockId::Monotonic;

    Duration::try_from(clock_gettime(CLOCK)).unwrap_or_default()
}

/// The time since a day before the first call, which leaves room for earlier instants.
#[cfg(not(unix))]
pub(crate) fn uptime() -> Duration {
    use std::sync::LazyLock;
    use std::time::Instant;

    static FIRST_CALL: LazyLock<Instant> = LazyLock::new(Instant::now);

    Duration::from_secs(24 * 3600) + FIRST_CALL.elapsed()
}
