//! Batches pushes during a storm of changes.
//!
//! A *push* sends updates to a few peers without waiting for a probe, and is repeated in later *rounds*. The *push
//! window* is the minimum time between two pushes, 10 ms by default.
//!
//! Pushing one change costs every member 4 to 14 datagrams. That is cheap for occasional changes, but a join storm or a
//! mass failure would send thousands of nearly empty ones. Above a sustained packet rate, updates therefore wait longer
//! and share datagrams. A mass failure causes two storms, of suspicions and then of deaths, so these *verdicts* are
//! batched sooner and for longer.
//!
//! The constants trade the latency of an update against the number of datagrams. They matter only during a storm.

use std::time::Duration;

use crate::protocol::context::Context;
use crate::time::{Instant, LeakyBucket, nanos};

/// The rate in datagrams per second, and the burst, above which pushes are batched. The burst lets two changes pass
/// without batching.
const PACKET_RATE: u32 = 20;
const PACKET_BURST: u32 = 30;
/// The factor by which batching widens the push window.
const WINDOW_FACTOR: u32 = 8;
/// The limit to which the window is widened.
const WINDOW_MAX: Duration = Duration::from_secs(2);
/// While batching, the repeat rounds of this many windows are sent together.
const REPEAT_WINDOWS: u32 = 6;
/// The sustained interval between verdicts, and their burst, above which they wait for each other.
const VERDICT_INTERVAL: Duration = Duration::from_millis(250);
const VERDICT_BURST: u32 = 3;
/// The factor by which a storm of verdicts widens their push window, to 320 ms by default.
const VERDICT_WINDOW_FACTOR: u32 = 32;

/// Decides when the next push may be sent.
#[derive(Clone, Debug, Default)]
pub struct Pacer {
    pushed_at: Instant,
    /// The datagrams sent, which drain at the sustained rate.
    sent: LeakyBucket,
    /// The verdicts queued, which drain at one per [`VERDICT_INTERVAL`].
    verdicts: LeakyBucket,
    /// Whether the latest push filled a datagram, so that waiting would save nothing.
    full: bool,
}

impl Pacer {
    /// Records the start of a push.
    pub fn begin_push(&mut self, now: Instant) {
        self.pushed_at = now;
        self.full = false;
    }

    /// Records that the due updates did not fit into one datagram.
    pub fn record_overflow(&mut self) {
        self.full = true;
    }

    /// Records a sent datagram. Under congestion, it counts several times, so that batching starts sooner.
    pub fn record_datagram(&mut self, cx: &Context) {
        self.sent.add(cx.now, packet_time(cx.backoff.factor()));

        // The backlog is capped at half a second's datagrams above the burst, so batching ends soon after the storm.
        self.sent
            .spill(cx.now, packet_time(PACKET_BURST + PACKET_RATE / 2));
    }

    /// The earliest time of the next push. Congestion widens even the ordinary window, by the backoff factor.
    pub fn next_push(&self, cx: &Context) -> Instant {
        if self.is_batching() && !self.full {
            self.pushed_at + wide_window(cx)
        } else {
            self.pushed_at + cx.config.push_window * cx.backoff.factor()
        }
    }

    /// The delay until the next round of the updates that were just pushed.
    pub fn repeat_gap(&self, cx: &Context) -> Duration {
        if !self.is_batching() {
            return cx.config.push_gap;
        }

        // Rounding up to a common grid makes the repeats of different updates due together.
        let grid = wide_window(cx) * REPEAT_WINDOWS;
        round_up(cx.now + cx.config.push_gap, grid).since(cx.now)
    }

    /// Counts a suspicion, death or leave, and returns the time of its first push.
    pub fn schedule_verdict(&mut self, cx: &Context) -> Instant {
        let due = cx.now + cx.config.push_delay;
        // The bucket does not count this verdict yet, so the test is whether one more would exceed the burst.
        let is_storm = self.verdicts.level(cx.now) > VERDICT_INTERVAL * (VERDICT_BURST - 1);
        self.verdicts.add(cx.now, VERDICT_INTERVAL);

        // The backlog is capped at two bursts, so that batching ends soon after the storm.
        self.verdicts
            .spill(cx.now, VERDICT_INTERVAL * 2 * VERDICT_BURST);

        if is_storm {
            let window = (cx.config.push_window * VERDICT_WINDOW_FACTOR).min(WINDOW_MAX);
            round_up(due, window)
        } else {
            due
        }
    }

    /// Whether the datagrams sent up to the latest push have exceeded the burst.
    fn is_batching(&self) -> bool {
        self.sent.level(self.pushed_at) > packet_time(PACKET_BURST)
    }
}

/// The first multiple of `grid` that is not before `time`.
fn round_up(time: Instant, grid: Duration) -> Instant {
    let grid = nanos(grid).max(1);
    Instant::from_nanos(time.as_nanos().div_ceil(grid).saturating_mul(grid))
}

/// The time in which this many `datagrams` drain. The bucket measures its level in that unit.
fn packet_time(datagrams: u32) -> Duration {
    Duration::from_secs(1) * datagrams / PACKET_RATE
}

/// The push window while batching. It is never shorter than the configured one.
fn wide_window(cx: &Context) -> Duration {
    let window = cx.config.push_window;
    let widened = window * WINDOW_FACTOR * cx.backoff.factor();
    widened.min(WINDOW_MAX).max(window)
}
