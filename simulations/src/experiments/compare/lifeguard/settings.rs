//! Parameters and formulas of SWIM and Lifeguard.

use std::time::Duration;

use crate::experiments::compare::implementation::Profile;

/// Maximum updates in memberlist's 1,400-byte datagram.
const UPDATES_MAX: usize = 76;
/// log2 of 32, the largest cluster that uses the base push-pull interval.
const BASE_CLUSTER_LOG2: f64 = 5.0;

/// Parameters. Every part of Lifeguard can be switched off.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Settings {
    /// The probe interval, which is also the probe deadline.
    pub period: Duration,
    /// The ack timeout before indirect probes are sent.
    pub direct: Duration,
    /// The number of relays that are asked for an indirect probe (k).
    pub helpers: usize,
    /// Highest local health multiplier; 0 switches it off.
    pub health_max: u32,
    /// Whether failed indirect probes send a nack.
    pub nacks: bool,
    /// Whether a ping of a suspect carries the suspicion.
    pub buddy: bool,
    /// The suspicion timeout.
    pub suspicion: Suspicion,
    /// The gossip interval and fanout. `None` uses piggybacking only.
    pub gossip: Option<(Duration, usize)>,
    /// The maximum number of updates on one message.
    pub piggyback: usize,
    /// The number of transmissions per update.
    pub retransmit: Logarithm,
    /// The push-pull interval for up to 32 members. `None` disables it.
    pub exchange: Option<Duration>,
}

/// A factor times a logarithm of the number of members, rounded up.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Logarithm {
    /// ln(N + 1), as in SWIM, section 4.1.
    Natural(f64),
    /// log10(N + 1), as in memberlist.
    Decimal(f64),
}

impl Logarithm {
    /// The value for a cluster of `members`.
    #[must_use]
    pub fn of(self, members: usize) -> u32 {
        let argument = members as f64 + 1.0;
        let value = match self {
            Logarithm::Natural(factor) => factor * libm::ceil(libm::log(argument)),
            Logarithm::Decimal(factor) => factor * libm::ceil(libm::log10(argument)),
        };
        value as u32
    }
}

/// The timeout after which a suspect is declared dead.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Suspicion {
    /// A fixed number of periods, as in SWIM, figure 3c.
    Fixed(Logarithm),
    /// Lifeguard's timeout. It is alpha max(1, log10 N) periods with all confirmations, and beta
    /// times that with none.
    Confirmed {
        /// The factor before the logarithm.
        alpha: f64,
        /// The timeout multiplier for an unconfirmed suspicion.
        beta: f64,
        /// The number of confirmations at which the timeout is shortest.
        confirmations: usize,
    },
}

/// The settings of memberlist that depend on the kind of network.
struct MemberlistPreset {
    period_ms: u64,
    direct_ms: u64,
    alpha: f64,
    gossip_ms: u64,
    gossip_fanout: usize,
    push_pull_seconds: u64,
}

impl MemberlistPreset {
    fn of(profile: Profile) -> Self {
        match profile {
            Profile::Local => MemberlistPreset {
                period_ms: 1000,
                direct_ms: 200,
                alpha: 3.0,
                gossip_ms: 100,
                gossip_fanout: 3,
                push_pull_seconds: 15,
            },
            Profile::Lan => MemberlistPreset {
                period_ms: 1000,
                direct_ms: 500,
                alpha: 4.0,
                gossip_ms: 200,
                gossip_fanout: 3,
                push_pull_seconds: 30,
            },
            Profile::Wan => MemberlistPreset {
                period_ms: 5000,
                direct_ms: 3000,
                alpha: 6.0,
                gossip_ms: 500,
                gossip_fanout: 4,
                push_pull_seconds: 60,
            },
        }
    }
}

impl Settings {
    /// SWIM with suspicion, with the paper's three relays and six updates per message.
    #[must_use]
    pub fn swim(profile: Profile) -> Self {
        let direct_ms = match profile {
            Profile::Local | Profile::Lan => 300,
            Profile::Wan => 500,
        };
        let logarithm = Logarithm::Natural(3.0);
        Settings {
            period: Duration::from_secs(1),
            direct: Duration::from_millis(direct_ms),
            helpers: 3,
            health_max: 0,
            nacks: false,
            buddy: false,
            suspicion: Suspicion::Fixed(logarithm),
            gossip: None,
            piggyback: 6,
            retransmit: logarithm,
            exchange: None,
        }
    }

    /// Lifeguard with memberlist's settings for `profile`.
    #[must_use]
    pub fn lifeguard(profile: Profile) -> Self {
        let preset = MemberlistPreset::of(profile);
        Settings {
            period: Duration::from_millis(preset.period_ms),
            direct: Duration::from_millis(preset.direct_ms),
            helpers: 3,
            health_max: 7,
            nacks: true,
            buddy: true,
            suspicion: Suspicion::Confirmed {
                alpha: preset.alpha,
                beta: 6.0,
                confirmations: preset.alpha as usize - 2,
            },
            gossip: Some((
                Duration::from_millis(preset.gossip_ms),
                preset.gossip_fanout,
            )),
            piggyback: UPDATES_MAX,
            retransmit: Logarithm::Decimal(4.0),
            exchange: Some(Duration::from_secs(preset.push_pull_seconds)),
        }
    }

    /// The confirmations expected in a cluster of `members`; 0 if it is too small.
    #[must_use]
    pub fn confirmations(&self, members: usize) -> usize {
        match self.suspicion {
            Suspicion::Fixed(_) => 0,
            Suspicion::Confirmed { confirmations, .. } => {
                // Neither the suspect nor its first accuser can confirm.
                let has_enough_peers = members >= confirmations + 2;
                if has_enough_peers { confirmations } else { 0 }
            }
        }
    }

    /// The suspicion timeout after `confirmed` confirmations (Lifeguard, section IV.B).
    ///
    /// With C of K expected confirmations, it is `max - (max - min) log(C + 1) / log(K + 1)`.
    #[must_use]
    pub fn suspicion_length(&self, members: usize, confirmed: usize) -> Duration {
        let (alpha, beta) = match self.suspicion {
            Suspicion::Fixed(logarithm) => return self.period * logarithm.of(members),
            Suspicion::Confirmed { alpha, beta, .. } => (alpha, beta),
        };

        let shortest = alpha * libm::log10(members.max(1) as f64).max(1.0);
        let expected = self.confirmations(members);
        if expected == 0 {
            return self.period.mul_f64(shortest);
        }

        let longest = beta * shortest;
        let log_confirmed = libm::log(confirmed as f64 + 1.0);
        let log_expected = libm::log(expected as f64 + 1.0);
        let length = longest - (longest - shortest) * log_confirmed / log_expected;
        self.period.mul_f64(length.max(shortest))
    }

    /// The push-pull interval for a cluster of `members`. It grows with each doubling beyond 32.
    #[must_use]
    pub fn exchange_period(&self, members: usize) -> Option<Duration> {
        let doublings = libm::ceil(libm::log2(members.max(1) as f64) - BASE_CLUSTER_LOG2).max(0.0);
        Some(self.exchange? * (1 + doublings as u32))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suspicions_last_as_long_as_the_papers_say() {
        let swim = Settings::swim(Profile::Lan);
        for (members, seconds) in [(19, 9), (20, 12), (128, 15), (1000, 21)] {
            assert_eq!(swim.suspicion_length(members, 0), swim.period * seconds);
        }
        let lifeguard = Settings::lifeguard(Profile::Lan);
        for (members, confirmed, seconds) in [
            (128, 0, 50.57),
            (128, 2, 8.43),
            (128, 5, 8.43),
            (1000, 2, 12.0),
            (1000, 0, 72.0),
            (3, 0, 4.0),
        ] {
            let length = lifeguard.suspicion_length(members, confirmed).as_secs_f64();
            assert!(
                (length - seconds).abs() < 0.01,
                "{members}, {confirmed}: {length}"
            );
        }
    }

    #[test]
    fn retransmits_and_the_push_pull_interval_grow_with_the_cluster() {
        assert_eq!(Settings::swim(Profile::Lan).retransmit.of(128), 15);
        let lifeguard = Settings::lifeguard(Profile::Lan);
        assert_eq!(lifeguard.retransmit.of(128), 12);
        let every = |members| {
            lifeguard
                .exchange_period(members)
                .map(|period| period.as_secs())
        };
        assert_eq!([20, 64, 1000].map(every), [30, 60, 180].map(Some));
        assert_eq!(Settings::swim(Profile::Lan).exchange_period(64), None);
    }
}
