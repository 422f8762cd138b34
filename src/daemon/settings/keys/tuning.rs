//! Protocol settings: the profile and the parameters that override it.

use crate::daemon::settings::choices::Profile;
use crate::daemon::settings::values::{
    Text, parse_size, parse_switch, put, write_duration, write_number,
};
use crate::protocol::Schedule;

use super::{Key, Kind};

const DETECTION: &str = "Failure detection (defaults depend on the profile)";
const GOSSIP: &str = "Gossip (defaults depend on the profile)";

/// Defines the setting for a field of the protocol configuration. The profile supplies its default.
macro_rules! field {
    (
        $field:ident: $kind:ident($value_name:literal), $heading:expr,
        $parse:expr, $write:expr, $help:literal $(,)?
    ) => {
        Key {
            name: stringify!($field),
            value_name: $value_name,
            heading: $heading,
            help: $help,
            kind: Kind::$kind,
            example: "",
            default: |settings| Some($write(&settings.protocol.$field)),
            set: |settings, text| $parse(text).map(|value| settings.protocol.$field = value),
        }
    };
}

macro_rules! duration {
    ($field:ident, $heading:expr, $help:literal) => {
        field!($field: Text("DURATION"), $heading, Text::read, write_duration, $help)
    };
}

macro_rules! number {
    ($field:ident, $value_name:literal, $heading:expr, $help:literal) => {
        field!($field: Number($value_name), $heading, Text::read, write_number, $help)
    };
}

macro_rules! size {
    ($field:ident, $heading:expr, $help:literal) => {
        field!($field: Number("BYTES"), $heading, parse_size, write_number, $help)
    };
}

pub(super) static KEYS: &[Key] = &[
    Key {
        name: "profile",
        value_name: "PROFILE",
        heading: "Protocol",
        help: "Protocol defaults for one machine (local), one data centre (lan) or several sites \
               (wan)",
        kind: Kind::Choice(Profile::WORDS),
        example: "lan",
        default: |settings| Some(settings.profile.as_str().into()),
        set: |settings, text| {
            settings.profile = Profile::read(text)?;
            settings.protocol = settings.profile.config();
            Ok(())
        },
    },
    Key {
        name: "schedule",
        value_name: "SCHEDULE",
        heading: DETECTION,
        help: "Probe schedule. `slots` probes every member once per period; `round-robin` uses \
               SWIM's shuffled order",
        kind: Kind::Choice(Schedule::WORDS),
        example: "slots",
        default: |settings| Some(settings.protocol.schedule.as_str().into()),
        set: |settings, text| put(&mut settings.protocol.schedule, text),
    },
    Key {
        name: "exit_detection",
        value_name: "MODE",
        heading: DETECTION,
        help: "Hold idle TCP connections between members, so that an agent whose process exits \
               becomes suspect everywhere at once",
        kind: Kind::Choice(&["on", "off"]),
        example: "on",
        default: |settings| Some(if settings.exit_detection { "on" } else { "off" }.into()),
        set: |settings, text| parse_switch(text).map(|on| settings.exit_detection = on),
    },
    duration!(
        probe_period,
        DETECTION,
        "Interval between the probes that each node sends, 100ms to 1m"
    ),
    duration!(
        pause_tolerance,
        DETECTION,
        "Time a member may be unresponsive before it is declared dead, from one probe period to 10m"
    ),
    number!(
        pause_tolerance_factor_max,
        "FACTOR",
        DETECTION,
        "Maximum multiplier for the pause tolerance of a member that was wrongly declared dead, 1 \
         to 64"
    ),
    duration!(
        ack_timeout,
        DETECTION,
        "Minimum time to wait for a probe's ack, from 1ms to a quarter of the probe period. Grows \
         for slow members"
    ),
    duration!(
        relay_timeout,
        DETECTION,
        "Time to wait for indirect probes before sending more, from the ack timeout to half the \
         probe period"
    ),
    number!(
        relays,
        "COUNT",
        DETECTION,
        "Number of indirect probes after a missed ack, 1 to 16. Later rounds use more"
    ),
    number!(
        phi_suspect,
        "PHI",
        DETECTION,
        "Phi threshold for marking a member suspect, 1 to 50"
    ),
    number!(
        phi_late,
        "PHI",
        DETECTION,
        "Phi that must accrue after the pause tolerance before a member is declared dead, 0.1 to 50"
    ),
    number!(
        phi_dead,
        "PHI",
        DETECTION,
        "Minimum phi threshold for declaring a member dead, from the suspect threshold to 50. \
         Grows with cluster size"
    ),
    size!(
        push_rate,
        GOSSIP,
        "Rate limit for membership updates in bytes per second, at least 4KiB"
    ),
    size!(
        push_burst,
        GOSSIP,
        "Burst size for membership updates, at least the push rate"
    ),
    duration!(
        push_gap,
        GOSSIP,
        "Interval between retransmissions of an update, up to 10s"
    ),
    size!(
        event_rate,
        GOSSIP,
        "Rate limit for user events in bytes per second, at least 4KiB"
    ),
    size!(
        event_burst,
        GOSSIP,
        "Burst size for user events, at least the event rate"
    ),
    duration!(
        event_retention,
        GOSSIP,
        "Time to keep user events for members that missed them, 1m to 10000h"
    ),
    size!(
        datagram_bytes_max,
        GOSSIP,
        "Maximum UDP payload, 1232 to 65000 bytes"
    ),
    number!(
        heartbeats_per_message,
        "COUNT",
        GOSSIP,
        "Number of other members' heartbeats piggybacked on each scheduled probe, 0 to 32"
    ),
    duration!(
        join_retry,
        GOSSIP,
        "Initial delay before retrying a join address, 10ms to 1m. Doubles up to 30s"
    ),
    duration!(
        dead_retention,
        GOSSIP,
        "Time to keep dead and departed members in the member list, 1m to 10000h"
    ),
];
