//! SWIM's expected performance, calculated from formulas instead of simulated.
//!
//! The formulas for detection and load are from Das, Gupta and Motivala, "SWIM: Scalable
//! Weakly-consistent Infection-style Process Group Membership Protocol", DSN 2002. The parameters
//! (one probe per second, three relays and the suspicion timeout) are from Lifeguard's evaluation:
//! Dadgar, Phillips and Currey, DSN 2018, arXiv 1707.00788.

/// Seconds from one probe to the next.
const PERIOD: f64 = 1.0;
/// The number of relays that are asked for an indirect probe.
const RELAYS: f64 = 3.0;
/// Lifeguard's default multiplier for the suspicion timeout.
const ALPHA: f64 = 5.0;
/// The size of a message without updates, in bytes (section 5 of the SWIM paper: at most 15).
pub const MESSAGE_BYTES: f64 = 15.0;
/// A direct probe takes a ping and an ack.
const DIRECT_MESSAGES: f64 = 2.0;
/// An indirect probe takes a request, a ping, an ack and the forwarded ack.
const INDIRECT_MESSAGES: f64 = 4.0;
const SECONDS_PER_HOUR: f64 = 3600.0;

/// Expected seconds from a crash to the first failed probe, with `share` of the members running:
/// one period divided by 1 - e^-share (section 3.1).
#[must_use]
pub fn detection_seconds(share: f64) -> f64 {
    PERIOD / (1.0 - libm::exp(-share))
}

/// The suspicion timeout in seconds: alpha max(1, log10 N) periods, as in memberlist.
#[must_use]
pub fn suspicion_seconds(nodes: usize) -> f64 {
    ALPHA * libm::log10(nodes.max(1) as f64).max(1.0) * PERIOD
}

/// Expected seconds for an update to reach all `nodes` by piggybacking alone (section 4.1).
///
/// With memoryless clocks and i informed members, the next is informed at the rate
/// c i (N - i) / (N - 1). Here c = q + q^2 for a delivery rate q, because the update travels on a
/// ping or back on its ack. The waits add up to 2 (N - 1) H(N - 1) / (c N) periods, where H is the
/// harmonic number.
#[must_use]
pub fn infection_seconds(nodes: usize, loss: f64) -> f64 {
    let delivery_rate = 1.0 - loss;
    let contact_rate = delivery_rate + delivery_rate * delivery_rate;
    let harmonic: f64 = (1..nodes).map(|i| 1.0 / i as f64).sum();
    let others = nodes.saturating_sub(1) as f64;
    2.0 * others * harmonic / (contact_rate * nodes.max(1) as f64) * PERIOD
}

/// The probability that a probe of a live member fails, directly and through every helper (section
/// 3.1).
#[must_use]
pub fn probe_failure(loss: f64, helpers: f64) -> f64 {
    let delivery_rate = 1.0 - loss;
    let direct_success = libm::pow(delivery_rate, DIRECT_MESSAGES);
    let indirect_success = libm::pow(delivery_rate, INDIRECT_MESSAGES);
    (1.0 - direct_success) * libm::pow(1.0 - indirect_success, helpers)
}

/// False suspicions per member and hour.
#[must_use]
pub fn suspicions_per_hour(loss: f64) -> f64 {
    probe_failure(loss, RELAYS) * SECONDS_PER_HOUR / PERIOD
}

/// The datagrams sent per member and second: a ping and an ack, plus four per relay when the direct
/// probe fails.
#[must_use]
pub fn datagrams_per_second(loss: f64) -> f64 {
    let no_relays = 0.0;
    let direct_failure = probe_failure(loss, no_relays);
    (DIRECT_MESSAGES + INDIRECT_MESSAGES * RELAYS * direct_failure) / PERIOD
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_close(value: f64, expected: f64, within: f64) {
        let error = (value / expected - 1.0).abs();
        assert!(error < within, "{value} instead of {expected}");
    }

    #[test]
    fn the_first_detection_takes_e_over_e_minus_one_periods() {
        assert_close(detection_seconds(1.0), 1.582, 1e-3);
        assert!(detection_seconds(0.75) > detection_seconds(1.0));
    }

    #[test]
    fn a_suspicion_lasts_as_long_as_lifeguards_shortest() {
        assert_close(suspicion_seconds(128), 10.536, 1e-4);
        assert_eq!(suspicion_seconds(4), 5.0);
    }

    #[test]
    fn infection_takes_as_long_as_a_sum_of_exponential_waits() {
        let table = [
            (16, [3.111, 3.638, 5.228]),
            (64, [4.654, 5.444, 7.822]),
            (1024, [7.501, 8.773, 12.606]),
            (65_536, [11.667, 13.646, 19.609]),
        ];
        for (nodes, times) in table {
            for (loss, expected) in [0.0, 0.1, 0.3].into_iter().zip(times) {
                assert_close(infection_seconds(nodes, loss), expected, 1e-3);
            }
        }
    }

    #[test]
    fn probe_failure_rates_match_the_formula() {
        let table = [
            (0.01, [7.84e-4, 1.218e-6, 1.89e-9]),
            (0.1, [0.06534, 0.007_728, 9.14e-4]),
            (0.3, [0.3875, 0.2238, 0.1292]),
        ];
        for (loss, shares) in table {
            for (helpers, expected) in [1.0, 3.0, 5.0].into_iter().zip(shares) {
                assert_close(probe_failure(loss, helpers), expected, 2e-3);
            }
        }
        assert_close(suspicions_per_hour(0.1), 27.8, 2e-3);
    }

    #[test]
    fn a_member_sends_two_messages_per_period_and_more_under_loss() {
        assert_eq!(datagrams_per_second(0.0), 2.0);
        assert_close(datagrams_per_second(0.01), 2.24, 1e-3);
    }
}
