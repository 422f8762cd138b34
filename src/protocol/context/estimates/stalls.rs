//! The longest recent stall of this node, and those that its peers have reported.
//!
//! A *stall* is a short pause of a running process, as on a busy virtual machine. A member that reports stalls gets
//! an *allowance*: a silence that a stall could explain, during which it is not suspected.
//!
//! Each member measures its own stalls from the lateness of its timers, because a peer could not tell a stall from
//! a network outage. Outages earn no allowance, since they also interrupt the member's services.
//!
//! Two limits apply:
//!
//! - No allowance exceeds half the *pause tolerance*, the time for which a member may be silent without being
//!   declared dead. A member ignores longer delays, and all delays during its start. It measures only the part of a
//!   pause that follows a timer's deadline, so the whole pause may have been up to a probe period longer.
//! - A single stall earns at most five probe periods, with the default `phi_suspect`. A longer one, a *long* stall,
//!   counts only if it is the second within 30 minutes. With the default settings, the first limit is the lower one.
//!
//! The reported length halves every 30 minutes, and a restart resets it.

use std::time::Duration;

use crate::member::NameHash;
use crate::protocol::context::{Context, RunState};
use crate::time::Instant;
use crate::wire::{Ack, Extension};

/// The time after which a stall counts half.
const HALF_LIFE: Duration = Duration::from_mins(30);
/// The longest allowance that a single stall earns, in probe periods per unit of `phi_suspect`, the suspicion level
/// at which a member becomes suspect. This limit is independent of the pause tolerance, because an operator who
/// raises only that still wants a failed host to be suspected, and so to leave discovery, quickly.
const PERIODS_PER_PHI: f64 = 1.25;

/// The length of a stall, and the time at which this node learned of it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Stall {
    length: Duration,
    at: Instant,
}

impl Stall {
    /// The length, halved for every `HALF_LIFE` that has passed.
    fn faded(self, now: Instant) -> Duration {
        if self.length.is_zero() {
            return Duration::ZERO;
        }
        let halvings = now.since(self.at).div_duration_f64(HALF_LIFE);
        self.length.mul_f64(libm::exp2(-halvings))
    }
}

/// This node's own measurements.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct OwnStalls {
    longest: Stall,
    /// The end of the latest long stall.
    long_at: Option<Instant>,
}

impl Context {
    /// The stall that every member is assumed to have. Shorter ones are not reported.
    pub fn assumed_stall(&self) -> Duration {
        self.config.probe_period / 8
    }

    /// The longest allowance for a member that reports `stall`. A long stall lifts the usual limit, because members
    /// report one only if it has recurred.
    pub fn allowance_max(&self, stall: Duration) -> Duration {
        if stall > self.short_stall_max() {
            self.config.pause_tolerance / 2
        } else {
            self.short_stall_max()
        }
    }

    /// The longest stall that counts after a single occurrence.
    fn short_stall_max(&self) -> Duration {
        let config = &self.config;
        let limit = config.probe_period.as_secs_f64() * PERIODS_PER_PHI * config.phi_suspect;
        Duration::from_secs_f64(limit.min(config.pause_tolerance.as_secs_f64() / 2.0))
    }

    /// Measures a stall that has just ended. Runs before every command, so that the acks of queued pings
    /// already report it.
    pub fn measure_stall(&mut self) {
        let now = self.now;
        let began = self.next_deadline();
        let length = now.since(began);
        let has_started = self.run_state == RunState::Ready && self.local.periods > 0;

        // No allowance covers a longer pause, so counting it would only delay the next detection.
        let is_covered = length <= self.config.pause_tolerance / 2;
        if !has_started || length <= self.assumed_stall() || !is_covered {
            return;
        }

        if length > self.short_stall_max() {
            // A long stall counts only if another one ended recently. Each command that was queued during a stall
            // measures that same stall again, so the other must have ended before this one began.
            let earlier = self.own_stalls.long_at.replace(now);
            if !earlier.is_some_and(|at| at < began && now.since(at) <= HALF_LIFE) {
                return;
            }
        }
        if length > self.own_stalls.longest.faded(now) {
            self.own_stalls.longest = Stall { length, at: now };
        }
    }

    /// The longest recent stall of this node, if it is worth reporting.
    pub fn own_stall(&self) -> Option<Duration> {
        let longest = self.own_stalls.longest.faded(self.now);
        Some(longest).filter(|&length| length > self.assumed_stall())
    }

    /// Records the stall that `ack` reports, which is zero if it reports none. Acks of other generations are ignored.
    pub fn record_stall(&mut self, ack: &Ack) {
        let length = ack.gossip.extensions.iter().find_map(Extension::as_stall);
        let stall = Stall {
            length: length.unwrap_or_default(),
            at: self.now,
        };
        if self.is_current(&ack.sender)
            && let Some(contact) = self.contact_mut(ack.sender.member)
        {
            contact.stall = Some(stall);
        }
    }

    /// Whether `member` has reported a stall that still counts.
    pub fn is_stalling(&self, member: NameHash) -> bool {
        self.stall_of(member) > Some(self.assumed_stall())
    }

    /// The longest recent stall of `member`, which is zero if it is steady. `None` before its first ack.
    pub fn stall_of(&self, member: NameHash) -> Option<Duration> {
        if member == self.local.hash {
            return Some(self.own_stall().unwrap_or_default());
        }
        Some(self.contact(member)?.stall?.faded(self.now))
    }
}
