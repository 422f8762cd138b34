//! A monotonic clock for the protocol, and the wall clock for display.

use std::io;
use std::time::{Duration, SystemTime};

use crate::node::error::StartError;
use crate::system::clock::uptime;
use crate::time::Instant;

/// The first reading of a virtual clock. It leaves room for earlier instants.
const VIRTUAL_UPTIME: Duration = Duration::from_hours(24);
/// The Unix time at which virtual time begins: 2040-01-01.
const VIRTUAL_EPOCH: Duration = Duration::from_secs(2_208_988_800);

/// Where a node reads the time.
#[derive(Clone, Copy, Debug)]
pub(super) enum TimeSource {
    System,
    /// Tokio's clock, counted from this instant. A test can pause it and let it jump ahead.
    Virtual(tokio::time::Instant),
}

impl TimeSource {
    fn monotonic(self) -> Instant {
        match self {
            TimeSource::System => Instant::ORIGIN + uptime(),
            TimeSource::Virtual(start) => Instant::ORIGIN + VIRTUAL_UPTIME + start.elapsed(),
        }
    }

    pub(super) fn wall(self) -> SystemTime {
        match self {
            TimeSource::System => SystemTime::now(),
            TimeSource::Virtual(start) => SystemTime::UNIX_EPOCH + VIRTUAL_EPOCH + start.elapsed(),
        }
    }

    /// The current Unix time.
    pub(super) fn since_epoch(self) -> Duration {
        let since = self.wall().duration_since(SystemTime::UNIX_EPOCH);
        since.unwrap_or_default()
    }

    /// The wall clock's time at the origin of the monotonic one.
    fn origin(self) -> SystemTime {
        let since_origin = self.monotonic().since(Instant::ORIGIN);
        let origin = self.wall().checked_sub(since_origin);
        origin.unwrap_or(SystemTime::UNIX_EPOCH)
    }
}

/// Reads both clocks.
#[derive(Debug)]
pub(super) struct Clock {
    pub(super) source: TimeSource,
    /// The wall time at which the monotonic clock read zero. It is renewed only when the wall clock is set, so that an
    /// instant always converts to the same wall time.
    origin: SystemTime,
}

/// How the wall clock has moved against the monotonic one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum WallClock {
    /// As expected.
    Steady,
    /// The clock was set.
    Stepped,
}

/// The smallest change of the offset between the clocks that counts as a step. Less is attributed to NTP slewing.
const STEP_MIN: Duration = Duration::from_secs(1);

impl Clock {
    /// Records the current offset between the two clocks.
    pub(super) fn start(source: TimeSource) -> Result<Self, StartError> {
        if source.monotonic().as_nanos() == 0 {
            return Err(StartError::Clock(io::Error::other("it reads zero")));
        }
        Ok(Clock {
            source,
            origin: source.origin(),
        })
    }

    /// The current monotonic time.
    pub(super) fn now(&self) -> Instant {
        self.source.monotonic()
    }

    /// Converts `instant` to wall time. The result is stable until a clock step is detected.
    pub(super) fn wall_time(&self, instant: Instant) -> SystemTime {
        self.origin + Duration::from_nanos(instant.as_nanos())
    }

    /// The current wall time.
    pub(super) fn wall_now(&self) -> SystemTime {
        self.wall_time(self.now())
    }

    /// Detects a wall clock step and updates the offset.
    pub(super) fn check_wall_clock(&mut self) -> WallClock {
        let origin = self.source.origin();
        let apart = match origin.duration_since(self.origin) {
            Ok(ahead) => ahead,
            Err(behind) => behind.duration(),
        };
        if apart < STEP_MIN {
            return WallClock::Steady;
        }
        self.origin = origin;
        WallClock::Stepped
    }
}
