//! The table of [`Config`](super::Config)'s fields, from which its serde support and the agent's
//! settings are derived. It also gives the words for the two fields that are choices.

use super::{Schedule, Spreading};
use crate::util::value::Choice;

/// Calls the macro `$consumer` with one row for each field.
///
/// A row is `FIELD: PARSER`, where the parser is a function of [`crate::util::value`]. If it continues
/// with `=> HEADING, PLACEHOLDER, HELP`, the agent derives a setting from it.
#[rustfmt::skip]
macro_rules! with_parameters {
    ($consumer:ident) => {
        $consumer! {
            schedule: choice;
            spreading: choice;
            probe_period: duration => DETECTION, "DURATION",
                "Interval between the probes that each node sends, 100ms to 1m";
            pause_tolerance: duration => DETECTION, "DURATION",
                "Time a member may be unresponsive before it is declared dead, from one probe \
                 period to 10m";
            pause_tolerance_factor_max: count => DETECTION, "FACTOR",
                "Maximum multiplier for the pause tolerance of a member that was wrongly declared \
                 dead, 1 to 64";
            ack_timeout: duration => DETECTION, "DURATION",
                "Minimum time to wait for a probe's ack, from 1ms to a quarter of the probe \
                 period. Grows for slow members";
            relay_timeout: duration => DETECTION, "DURATION",
                "Time to wait for indirect probes before sending more, from the ack timeout to \
                 half the probe period";
            relays: count => DETECTION, "COUNT",
                "Number of indirect probes after a missed ack, 1 to 16. Later rounds use more";
            late_threshold: duration;
            phi_suspect: decimal => DETECTION, "PHI",
                "Phi at which a member is suspect, 1 to 50; raise it to allow longer stalls";
            phi_late: decimal => DETECTION, "PHI",
                "Phi that must accrue after the pause tolerance before a member is declared dead, \
                 0.1 to 50";
            phi_dead: decimal => DETECTION, "PHI",
                "Minimum phi threshold for declaring a member dead, from the suspect threshold to \
                 50. Grows with cluster size";
            push_delay: duration;
            push_window: duration;
            push_rate: size => GOSSIP, "BYTES",
                "Rate limit for membership updates in bytes per second, at least 4KiB";
            push_burst: size => GOSSIP, "BYTES",
                "Burst size for membership updates, at least the push rate";
            push_gap: duration => GOSSIP, "DURATION",
                "Interval between retransmissions of an update, up to 10s";
            event_rate: size => GOSSIP, "BYTES",
                "Rate limit for user events in bytes per second, at least 4KiB";
            event_burst: size => GOSSIP, "BYTES",
                "Burst size for user events, at least the event rate";
            event_retention: duration => GOSSIP, "DURATION",
                "Time to keep user events for members that missed them, 1m to 10000h";
            event_link: duration;
            event_patience: duration;
            quiet: duration;
            mismatch_timeout: duration;
            datagram_bytes_max: size => GOSSIP, "BYTES",
                "Maximum UDP payload, 1232 to 65000 bytes";
            heartbeats_per_message: count => GOSSIP, "COUNT",
                "Number of other members' heartbeats piggybacked on each scheduled probe, 0 to \
                 32";
            heal_hold: duration;
            join_retry: duration => GOSSIP, "DURATION",
                "Initial delay before retrying a join address, 10ms to 1m. Doubles up to 30s";
            dead_retention: duration => GOSSIP, "DURATION",
                "Time to keep dead and departed members in the member list, 1m to 10000h. The \
                 longest value among the running members applies";
        }
    };
}
pub(crate) use with_parameters;

impl Choice for Schedule {
    const WORDS: &[&str] = Schedule::WORDS;

    fn from_word(word: &str) -> Option<Self> {
        Schedule::from_word(word)
    }
}

impl Choice for Spreading {
    const WORDS: &[&str] = &["prompt", "infection"];

    fn from_word(word: &str) -> Option<Self> {
        match word {
            "prompt" => Some(Spreading::Prompt),
            "infection" => Some(Spreading::Infection),
            _ => None,
        }
    }
}
