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
    use nix::time::{ClockId, clock_gettime};

    #[cfg(target_os = "linux")]
    const CLOCK: ClockId = ClockId::CLOCK_BOOTTIME;
    // On macOS this clock counts sleep, unlike the one behind `std::time::Instant`.
    #[cfg(not(target_os = "linux"))]
    const CLOCK: ClockId = ClockId::CLOCK_MONOTONIC;

    clock_gettime(CLOCK)
        .expect("the system has this clock")
        .into()
}

/// The time since a day before the first call, which leaves room for earlier instants.
#[cfg(not(unix))]
pub(crate) fn uptime() -> Duration {
    use std::sync::LazyLock;
    use std::time::Instant;

    static FIRST_CALL: LazyLock<Instant> = LazyLock::new(Instant::now);

    Duration::from_hours(24) + FIRST_CALL.elapsed()
}
