//! Settings for gossip encryption.

use crate::daemon::settings::values::put;

use super::{Key, Kind};
use crate::daemon::settings::choices::Sealing;

const HEADING: &str = "Gossip encryption";

pub(super) static KEYS: &[Key] = &[
    Key {
        name: "key_file",
        value_name: "FILE",
        heading: HEADING,
        help: "File of keys that encrypt gossip, one per line with the primary key first. \
               Generate a key with `rumord keygen`",
        kind: Kind::Text,
        example: "/etc/rumord/keys",
        default: |_| None,
        set: |settings, text| put(&mut settings.key_file, text),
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
