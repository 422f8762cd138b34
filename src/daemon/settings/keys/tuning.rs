//! Protocol settings: the profile and the parameters that override it.

use crate::daemon::settings::values::choices::Profile;
use crate::daemon::settings::values::{Text, put, write_duration, write_number};
use crate::protocol::Schedule;
use crate::protocol::config::parameters::with_parameters;
use crate::util::value;

use super::{Key, Kind};

const DETECTION: &str = "Failure detection (defaults depend on the profile)";
const GOSSIP: &str = "Gossip (defaults depend on the profile)";

/// Defines the setting for a field of the protocol configuration. The profile supplies its default. The first two rules
/// choose the kind and the formatter from the parser's name, and the third builds the `Key`.
macro_rules! key {
    ($field:ident, duration, $($rest:tt)*) => {
        key!($field, duration: Text, write_duration, $($rest)*)
    };
    ($field:ident, $parser:ident, $($rest:tt)*) => {
        key!($field, $parser: Number, write_number, $($rest)*)
    };
    (
        $field:ident, $parser:ident: $kind:ident, $write:ident,
        $heading:ident, $value_name:literal, $help:literal
    ) => {
        Key {
            name: stringify!($field),
            value_name: $value_name,
            heading: $heading,
            help: $help,
            kind: Kind::$kind,
            example: "",
            default: |settings| Some($write(&settings.protocol.$field)),
            set: |settings, text| {
                settings.protocol.$field = value::$parser(text)?;
                Ok(())
            },
        }
    };
}

/// Builds a setting for each parameter that `with_parameters!` lists with a heading and a help text. The others are not
/// configurable.
macro_rules! keys {
    ($($field:ident: $parser:ident $(=> $heading:ident, $name:literal, $help:literal)?;)*) => {
        &[$($(key!($field, $parser, $heading, $name, $help),)?)*]
    };
}

/// The numeric parameters.
pub(super) static PARAMETERS: &[Key] = with_parameters!(keys);

/// The choices, which precede the parameters.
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
        set: |settings, text| put(&mut settings.exit_detection, text),
    },
];
