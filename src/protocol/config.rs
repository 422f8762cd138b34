//! The protocol's parameters, their presets and their ranges.

#[cfg(feature = "serde-config")]
pub(crate) mod parameters;
#[cfg(feature = "serde-config")]
mod serialization;

use std::time::Duration;

use thiserror::Error;

/// The upper bound of [`Config::dead_retention`].
pub(super) const DEAD_RETENTION_MAX: Duration = Duration::from_hours(10000);

/// The parameters of the protocol core. Start from a preset, adjust it and [`check`](Config::check)
/// it.
///
/// Detecting a failure takes about `pause_tolerance` plus one `probe_period`.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    /// The probe schedule.
    pub schedule: Schedule,
    /// The dissemination mode. Only the default is meant for production.
    pub spreading: Spreading,
    /// The probe interval: each node pings one member per period (SWIM section 3.1).
    ///
    /// A shorter period detects crashes sooner and costs proportionally more traffic. Range 100 ms
    /// to 1 min.
    pub probe_period: Duration,
    /// The time for which a healthy process may pause without being declared dead.
    ///
    /// Detection takes this plus about one period. If it is too short, a garbage collection or a
    /// stalled disk causes a false death. Range `probe_period` to 10 min.
    pub pause_tolerance: Duration,
    /// The maximum multiplier for the pause tolerance of a member that was wrongly declared dead.
    /// Each false death doubles its tolerance for ten minutes.
    ///
    /// 1 disables this. Range 1 to 64.
    pub pause_tolerance_factor_max: u32,
    /// The lower bound of the adaptive ack timeout.
    ///
    /// Use about 1.5 times the 99.9th percentile of the round-trip time. If it is too short, slow
    /// acks cause needless indirect probes. Range 1 ms to `probe_period` / 4.
    pub ack_timeout: Duration,
    /// The time to wait for a relay, a member that probes on this node's behalf, before asking more relays. Range
    /// `ack_timeout` to `probe_period` / 2.
    pub relay_timeout: Duration,
    /// The number of indirect probes after the first miss (SWIM's k). A third as many are used at
    /// low loss, and up to eight times as many at later stages. Range 1 to 16.
    pub relays: usize,
    /// The timer delay above which a node attributes missing acks to itself.
    pub late_threshold: Duration,
    /// The phi at which a member becomes suspect. Phi is -log10 of the probability that a running member would be
    /// this silent. Range 1 to 50. A higher value tolerates proportionally longer stalls, up to half of
    /// `pause_tolerance`.
    pub phi_suspect: f64,
    /// The phi that must accrue after `pause_tolerance` before a member is dead. Range 0.1 to 50.
    pub phi_late: f64,
    /// The minimum phi at which a member is dead. It is raised with the cluster size, so that the whole cluster
    /// expects one false death per year. Range `phi_suspect` to 50.
    pub phi_dead: f64,
    /// The delay before the first push of an update, which batches updates that arrive together.
    pub push_delay: Duration,
    /// The minimum time between pushes. A longer window coalesces more updates into a datagram.
    pub push_window: Duration,
    /// The time between the push rounds of one update. Spacing the copies reaches stalled hosts.
    pub push_gap: Duration,
    /// The sustained push rate in bytes per second. Above it, updates coalesce. At least 4096.
    pub push_rate: u32,
    /// The push burst size in bytes. At least `push_rate`.
    pub push_burst: u32,
    /// The sustained rate for user events and their acks, in bytes per second. Membership updates
    /// have a separate budget. At least 4096.
    pub event_rate: u32,
    /// The burst size for user events in bytes. At least `event_rate`.
    pub event_burst: u32,
    /// The time for which user events are retained for dead or partitioned members. Range 1 min to
    /// 10,000 h.
    pub event_retention: Duration,
    /// The expected latency of one hop, about 2 ms in a data centre. Acks of an event return along the tree that
    /// spread it, and a member gathers them for this long per level below it. Range 100 us to 1 s.
    pub event_link: Duration,
    /// The additional time that the sender of an event waits before it asks directly for missing acks. Range
    /// `event_link` to 1 min.
    pub event_patience: Duration,
    /// The time for which a table must be unchanged before a mismatch with a peer's fingerprint, the hash of its
    /// table, starts an exchange of the differing records (a sync).
    pub quiet: Duration,
    /// The time after which a fingerprint mismatch starts a sync even though tables keep changing.
    pub mismatch_timeout: Duration,
    /// The maximum datagram size, with encryption but without IP and UDP headers. Range 1232 to
    /// 65000.
    pub datagram_bytes_max: usize,
    /// The number of other members' heartbeats piggybacked on each scheduled ping. Range 0 to 32.
    pub heartbeats_per_message: usize,
    /// The time that a member gets to refute a verdict from across a healing partition. If it is
    /// too short, healing reports false deaths. It delays real deaths during healing by the same
    /// amount. Range 100 ms to 1 min.
    pub heal_hold: Duration,
    /// The initial delay before retrying a join address. It doubles up to 30 s.
    pub join_retry: Duration,
    /// The time for which dead and left members are listed and gossiped. Their tombstones are kept
    /// for as long again.
    pub dead_retention: Duration,
}

/// The two probe schedules. Both cost one ping per node and period.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Schedule {
    /// Observers take turns probing a member at the start of its periods, plus one random ping
    /// every eight periods. A crashed member is first probed after half a period on average, and
    /// one at most.
    Slots,
    /// SWIM's shuffled round-robin. The first probe comes after one period on average, with no
    /// useful bound.
    RoundRobin,
}

/// A parameter that is out of range or inconsistent with another.
#[derive(Debug, Clone, PartialEq, Error)]
#[error("{key} = {value} is out of range; it must be {range}")]
pub struct ConfigError {
    /// The parameter's name.
    pub key: &'static str,
    /// The given value.
    pub value: String,
    /// The allowed range.
    pub range: String,
}

/// The dissemination mode for membership updates.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Spreading {
    /// Updates are pushed at once in rounds and piggybacked on a few pings and acks. Anti-entropy
    /// repairs remaining differences.
    #[default]
    Prompt,
    /// Updates are only piggybacked, practically without limit, as in the infection model of SWIM
    /// section 4.1. Missed pings cause no further probes, which would carry updates too, so this
    /// mode detects no failures.
    Infection,
}

impl Spreading {
    /// The number of messages on which one update is piggybacked.
    #[must_use]
    pub const fn rides(self) -> u8 {
        match self {
            Spreading::Prompt => 2,
            Spreading::Infection => u8::MAX,
        }
    }
}

impl Schedule {
    /// The names of the schedules, as used in settings and output.
    pub const WORDS: &'static [&'static str] = &["slots", "round-robin"];

    /// The name of this schedule.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Schedule::Slots => "slots",
            Schedule::RoundRobin => "round-robin",
        }
    }

    /// Parses the name of a schedule.
    #[must_use]
    pub fn from_word(word: &str) -> Option<Self> {
        match word {
            "slots" => Some(Schedule::Slots),
            "round-robin" => Some(Schedule::RoundRobin),
            _ => None,
        }
    }
}

impl Config {
    /// The default preset, for one data centre with round trips well under 10 ms. Detects a crash
    /// in 5 to 6 s.
    #[must_use]
    pub fn lan() -> Self {
        Config {
            schedule: Schedule::Slots,
            spreading: Spreading::Prompt,
            probe_period: Duration::from_secs(1),
            pause_tolerance: Duration::from_secs(5),
            pause_tolerance_factor_max: 8,
            ack_timeout: Duration::from_millis(20),
            relay_timeout: Duration::from_millis(30),
            relays: 3,
            late_threshold: Duration::from_millis(20),
            phi_suspect: 4.0,
            phi_late: 3.0,
            phi_dead: 9.4,
            push_delay: Duration::from_micros(200),
            push_window: Duration::from_millis(10),
            push_gap: Duration::from_millis(120),
            push_rate: 64 * 1024,
            push_burst: 256 * 1024,
            event_rate: 2 << 20,
            event_burst: 4 << 20,
            event_retention: Duration::from_hours(24),
            event_link: Duration::from_millis(2),
            event_patience: Duration::from_millis(100),
            quiet: Duration::from_millis(100),
            mismatch_timeout: Duration::from_secs(2),
            datagram_bytes_max: 1400,
            heartbeats_per_message: 4,
            heal_hold: Duration::from_secs(1),
            join_retry: Duration::from_millis(300),
            dead_retention: Duration::from_hours(24),
        }
    }

    /// The preset for one machine, for trials and tests. Detects a crash in 2 to 3 s.
    #[must_use]
    pub fn local() -> Self {
        Config {
            pause_tolerance: Duration::from_secs(2),
            push_delay: Duration::from_micros(100),
            push_window: Duration::from_millis(5),
            push_rate: 256 * 1024,
            push_burst: 512 * 1024,
            ..Self::lan()
        }
    }

    /// The preset for round trips of tens to hundreds of milliseconds. Detects a crash after the
    /// pause tolerance of 10 s and a few round trips: in about 14 s at 300 ms, and 19 s at 600 ms.
    #[must_use]
    pub fn wan() -> Self {
        Config {
            pause_tolerance: Duration::from_secs(10),
            ack_timeout: Duration::from_millis(200),
            relay_timeout: Duration::from_millis(300),
            late_threshold: Duration::from_millis(100),
            push_delay: Duration::from_millis(5),
            push_window: Duration::from_millis(20),
            push_gap: Duration::from_millis(200),
            event_rate: 512 << 10,
            event_burst: 1 << 20,
            event_link: Duration::from_millis(60),
            event_patience: Duration::from_millis(250),
            quiet: Duration::from_millis(500),
            mismatch_timeout: Duration::from_secs(3),
            heal_hold: Duration::from_secs(2),
            join_retry: Duration::from_millis(500),
            ..Self::lan()
        }
    }

    /// Checks every parameter's range and the relations between them.
    ///
    /// # Errors
    /// Names the first parameter that is out of range, and its range.
    pub fn check(&self) -> Result<(), ConfigError> {
        let second = Duration::from_secs(1);
        let minute = 60 * second;

        check_duration("probe_period", self.probe_period, second / 10, minute)?;
        check_duration(
            "pause_tolerance",
            self.pause_tolerance,
            self.probe_period,
            10 * minute,
        )?;
        check_duration(
            "ack_timeout",
            self.ack_timeout,
            second / 1000,
            self.probe_period / 4,
        )?;
        check_duration(
            "relay_timeout",
            self.relay_timeout,
            self.ack_timeout,
            self.probe_period / 2,
        )?;
        check_duration(
            "late_threshold",
            self.late_threshold,
            second / 1000,
            self.probe_period,
        )?;

        check_duration("push_delay", self.push_delay, Duration::ZERO, second)?;
        check_duration("push_window", self.push_window, second / 1000, second)?;
        check_duration("push_gap", self.push_gap, self.push_window, 10 * second)?;

        check_duration("quiet", self.quiet, second / 100, minute)?;
        check_duration(
            "mismatch_timeout",
            self.mismatch_timeout,
            self.quiet,
            10 * minute,
        )?;
        check_duration("heal_hold", self.heal_hold, second / 10, minute)?;
        check_duration("join_retry", self.join_retry, second / 100, minute)?;
        self.check_events()?;
        check_duration(
            "dead_retention",
            self.dead_retention,
            minute,
            DEAD_RETENTION_MAX,
        )?;

        check_number(
            "pause_tolerance_factor_max",
            self.pause_tolerance_factor_max,
            1,
            64,
        )?;
        check_number("relays", self.relays, 1, 16)?;
        check_number("heartbeats_per_message", self.heartbeats_per_message, 0, 32)?;
        // 1232 bytes fit into IPv6's minimum MTU, and 65,000 into the largest UDP datagram.
        check_number("datagram_bytes_max", self.datagram_bytes_max, 1232, 65_000)?;
        check_number("push_rate", self.push_rate, 4096, u32::MAX)?;
        check_number("push_burst", self.push_burst, self.push_rate, u32::MAX)?;

        check_number("phi_suspect", self.phi_suspect, 1.0, 50.0)?;
        check_number("phi_late", self.phi_late, 0.1, 50.0)?;
        // Death must not need less evidence than suspicion.
        check_number("phi_dead", self.phi_dead, self.phi_suspect, 50.0)
    }
}

impl Config {
    fn check_events(&self) -> Result<(), ConfigError> {
        let second = Duration::from_secs(1);
        let link = self.event_link;
        let minute = 60 * second;
        check_duration("event_link", link, second / 10_000, second)?;
        check_duration("event_patience", self.event_patience, link, minute)?;
        let retention_max = 10_000 * 60 * minute;
        check_duration(
            "event_retention",
            self.event_retention,
            minute,
            retention_max,
        )?;
        check_number("event_rate", self.event_rate, 4096, u32::MAX)?;
        check_number("event_burst", self.event_burst, self.event_rate, u32::MAX)
    }
}

impl Default for Config {
    /// The same as [`Config::lan`].
    fn default() -> Self {
        Self::lan()
    }
}

fn check_duration(
    key: &'static str,
    value: Duration,
    min: Duration,
    max: Duration,
) -> Result<(), ConfigError> {
    if (min..=max).contains(&value) {
        return Ok(());
    }
    Err(ConfigError {
        key,
        value: format!("{value:?}"),
        range: format!("{min:?} to {max:?}"),
    })
}

fn check_number<T: PartialOrd + std::fmt::Display>(
    key: &'static str,
    value: T,
    min: T,
    max: T,
) -> Result<(), ConfigError> {
    if value >= min && value <= max {
        return Ok(());
    }
    Err(ConfigError {
        key,
        value: value.to_string(),
        range: format!("{min} to {max}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn presets_are_valid() {
        for preset in [Config::lan(), Config::local(), Config::wan()] {
            assert_eq!(preset.check(), Ok(()));
        }
    }

    #[test]
    fn a_contradiction_names_the_key_and_its_range() {
        let config = Config {
            relay_timeout: Duration::from_millis(5),
            ..Config::lan()
        };
        let message = config.check().expect_err("below ack_timeout").to_string();
        assert_eq!(
            message,
            "relay_timeout = 5ms is out of range; it must be 20ms to 500ms"
        );
        let config = Config {
            phi_suspect: 20.0,
            ..Config::lan()
        };
        let message = config.check().expect_err("above phi_dead").to_string();
        assert_eq!(
            message,
            "phi_dead = 9.4 is out of range; it must be 20 to 50"
        );
        assert!(
            Config {
                phi_dead: f64::NAN,
                ..Config::lan()
            }
            .check()
            .is_err()
        );
    }
}
