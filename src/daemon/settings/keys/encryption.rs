//! Settings for gossip encryption.

use crate::daemon::settings::values::{on_or_off, put};

use super::{Key, Kind};
use crate::daemon::settings::values::choices::Sealing;

const HEADING: &str = "Gossip encryption";

pub(super) static KEYS: &[Key] = &[
    Key {
        name: "key_file",
        value_name: "FILE",
        heading: HEADING,
        help: "File of keys that encrypt gossip, one per line with the primary key first. \
               Generate a key with `rumord keygen`. The variable RUMORD_KEY can hold the key instead",
        kind: Kind::Text,
        example: "/etc/rumord/keys",
        default: |_| None,
        set: |settings, text| put(&mut settings.key_file, text),
    },
    Key {
        name: "insecure",
        value_name: "MODE",
        heading: HEADING,
        help: "Allow gossip beyond loopback without a key, as inside a tunnel or a lab. Any host that \
               reaches the port can then join. Has no effect with a key",
        kind: Kind::Choice(&["on", "off"]),
        example: "on",
        default: |settings| Some(on_or_off(settings.insecure)),
        set: |settings, text| put(&mut settings.insecure, text),
    },
    Key {
        name: "sealing",
        value_name: "MODE",
        heading: HEADING,
        help: "Gossip encryption mode; use accept, then send, then require to enable it on a \
               running cluster. Has no effect without keys",
        kind: Kind::Choice(Sealing::WORDS),
        example: "require",
        default: |settings| Some(settings.sealing.as_str().into()),
        set: |settings, text| put(&mut settings.sealing, text),
    },
];
