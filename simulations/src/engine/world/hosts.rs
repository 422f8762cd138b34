//! Host faults: CPU starvation, late timers and wall clock steps.

use std::time::Duration;

use rumord::protocol::Input;
use rumord::time::Instant;

use super::{EPOCH, Scheduled, World};
use crate::engine::process::{Condition, ConditionEpoch, Lateness, ProcessId};
use crate::engine::queue::Class;
use crate::net::link::exponential;

/// Mean time for which a starved process runs.
const RUN_MEAN: Duration = Duration::from_millis(50);
/// Mean length of a stall.
const STALL_MEAN: Duration = Duration::from_millis(400);
/// The longest stall, as a share of the pause tolerance. A stall suspends the process just as a pause
/// does, but always ends within the tolerance.
const STALL_SHARE_MAX: f64 = 0.98;
/// The interval at which a process rereads its wall clock, as the daemon does.
const WALL_CLOCK_PERIOD: Duration = Duration::from_secs(5);

impl World {
    /// The reading of a wall clock offset by `ahead` seconds, clamped to 1970.
    #[must_use]
    pub fn wall_clock(&self, ahead: i64) -> Duration {
        let offset = Duration::from_secs(ahead.unsigned_abs());
        let true_time = EPOCH + self.now.since(Instant::ORIGIN);
        if ahead < 0 {
            true_time.saturating_sub(offset)
        } else {
            true_time.saturating_add(offset)
        }
    }

    /// Starves a process of CPU for `length`. It alternates between running and stalling for
    /// exponential times with means of 50 ms and 400 ms.
    pub fn starve(&mut self, id: ProcessId, length: Duration) {
        let until = self.now + length;
        let process = &mut self.processes[id.0];
        if !process.is_up() {
            return;
        }
        process.starved_until = Some(until);
        self.trace.note(
            self.now,
            Some(process),
            "starve",
            format_args!("{length:?}"),
        );
        self.schedule_stall(id);
    }

    /// Schedules the next stall of a process, if it is starved and running.
    pub(super) fn schedule_stall(&mut self, id: ProcessId) {
        let process = &self.processes[id.0];
        let starved = process.starved_until.is_some_and(|until| self.now < until);
        if starved && process.condition == Condition::Running {
            let stall = Scheduled::Stall(id, process.epoch);
            let at = self.now + exponential(RUN_MEAN, &mut self.hosts_rng);
            self.queue.push(at, Class::Fault, stall);
        }
    }

    /// Stalls a starved process again, unless its condition has changed since `epoch`.
    pub(super) fn on_stall(&mut self, id: ProcessId, epoch: ConditionEpoch) {
        let process = &self.processes[id.0];
        let Some(until) = process.starved_until else {
            return;
        };
        if self.now >= until || process.epoch != epoch {
            return;
        }

        let longest = self.options.config.pause_tolerance.mul_f64(STALL_SHARE_MAX);
        let stall = exponential(STALL_MEAN, &mut self.hosts_rng).min(longest);
        self.impair(id, Condition::Paused, stall.min(until.since(self.now)));
    }

    /// Delays the timers of a process from now on. It still handles packets at once.
    pub fn delay_timers(&mut self, id: ProcessId, lateness: Lateness) {
        let process = &mut self.processes[id.0];
        process.lateness = lateness;
        process.delayed_deadline = None;
        self.trace.note(
            self.now,
            Some(process),
            "timers",
            format_args!("{lateness}"),
        );
        self.schedule_deadline(id);
    }

    /// Steps a host's wall clock by `seconds`. The offset persists across restarts on that host.
    pub fn step_wall_clock(&mut self, id: ProcessId, seconds: i64) {
        let process = &mut self.processes[id.0];
        process.wall_ahead = process.wall_ahead.saturating_add(seconds);
        self.trace.note(
            self.now,
            Some(process),
            "clock",
            format_args!("{seconds:+}"),
        );
        self.queue.push(
            self.now + WALL_CLOCK_PERIOD,
            Class::Fault,
            Scheduled::ReadWallClock(id),
        );
    }

    /// Steps the wall clock of a process's host back to the true time.
    pub fn correct_wall_clock(&mut self, id: ProcessId) {
        let ahead = self.processes[id.0].wall_ahead;
        if ahead != 0 {
            self.step_wall_clock(id, ahead.saturating_neg());
        }
    }

    /// Rereads the wall clock, or retries later if the process is stalled.
    pub(super) fn read_wall_clock(&mut self, id: ProcessId) {
        let process = &self.processes[id.0];
        if process.runs() {
            let since_epoch = self.wall_clock(process.wall_ahead);
            self.feed(id, Input::WallClock { since_epoch });
        } else if process.is_up() {
            let retry = Scheduled::ReadWallClock(id);
            self.queue
                .push(self.now + WALL_CLOCK_PERIOD, Class::Fault, retry);
        }
    }
}
