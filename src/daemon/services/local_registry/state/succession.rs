//! Recognizes the configured instances after an edit of the settings.
//!
//! An instance whose settings give no ID gets a *default ID*: the service's name for the first instance, and
//! `NAME-PORT` for the others. Such an ID can pass to another instance when a service is added, deleted or moved in the
//! file. Drains, the states of checks, and the checks that clients have added must follow the instance instead of the
//! ID. For example, `web` on the ports 80 and 81 has the IDs `web` and `web-81`. If the first is deleted, the second
//! gets the ID `web`, and must not inherit the drain of the first.
//!
//! The *key* of an instance is its ID in lower case. A *drain* is its maintenance, which keeps it out of traffic.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::daemon::services::local_registry::definition::Definitions;

/// The configured instances, by key.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Configured(BTreeMap<String, Identity>);

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Identity {
    /// The name of its service, in lower case.
    name: String,
    port: u16,
    has_default_id: bool,
}

/// The new key of each instance that no longer has its old one. `None` means that the instance is gone.
pub(crate) type Moves = BTreeMap<String, Option<String>>;

/// An instance with its key.
type Entry<'a> = (&'a String, &'a Identity);

/// The signs that an old and a new instance are the same, the strongest first.
const RULES: [fn(Entry<'_>, Entry<'_>) -> bool; 3] = [
    // The ID is the same, and the operator has chosen it before or after the edit.
    |(old_key, old), (new_key, new)| {
        old_key == new_key && !(old.has_default_id && new.has_default_id)
    },
    // The service and the port are the same. That does not count if the operator has chosen both IDs, because different
    // chosen IDs stand for different instances.
    |(_, old), (_, new)| {
        old.name == new.name && old.port == new.port && (old.has_default_id || new.has_default_id)
    },
    // Only the service is the same, and both IDs are defaults, so the port has been edited.
    |(_, old), (_, new)| old.name == new.name && old.has_default_id && new.has_default_id,
];

impl Configured {
    pub(crate) fn of(definitions: &Definitions) -> Self {
        let services = definitions.services_by_key().into_iter();
        let entries = services.map(|(key, service)| {
            let name = service.instance.name.to_ascii_lowercase();
            let identity = Identity {
                // `numbered` has the IDs of the form `NAME-PORT` that the agent has chosen.
                has_default_id: key == name || definitions.numbered.contains(&key),
                name,
                port: service.instance.port,
            };
            (key, identity)
        });
        Configured(entries.collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Pairs the instances that an edit has touched with those in `new`, by one rule after the other.
    pub(crate) fn moves_to(&self, new: &Configured) -> Moves {
        let mut unmatched = self.without(new);
        let mut successors = new.without(self);

        let mut moves = Moves::new();
        for is_same in RULES {
            unmatched.retain(|&old| {
                let Some(position) = successors.iter().position(|&new| is_same(old, new)) else {
                    return true;
                };
                let (new_key, _) = successors.remove(position);
                moves.insert(old.0.clone(), Some(new_key.clone()));
                false
            });
        }
        moves.extend(unmatched.into_iter().map(|(key, _)| (key.clone(), None)));
        moves.retain(|old, new| Some(old) != new.as_ref());
        moves
    }

    /// The instances that `other` lacks, or has with another identity.
    fn without(&self, other: &Configured) -> Vec<Entry<'_>> {
        let entries = self.0.iter();
        entries
            .filter(|&(key, identity)| other.0.get(key) != Some(identity))
            .collect()
    }
}

/// Renames a check along with its instance, from `service:OLD_KEY[:N]` to `service:NEW_ID[:N]`. Returns `None` if
/// `check_id` does not have that default form.
pub(crate) fn moved_check_id(check_id: &str, old_key: &str, new_id: &str) -> Option<String> {
    let suffix = default_id_suffix(check_id, old_key)?;
    Some(format!("service:{new_id}{suffix}"))
}

/// The part of `check_id` after `service:KEY`, if it is a default check ID of the instance with `key`.
pub(crate) fn default_id_suffix<'a>(check_id: &'a str, key: &str) -> Option<&'a str> {
    let (id, suffix) = check_id
        .strip_prefix("service:")?
        .split_at_checked(key.len())?;
    let is_number = |text: &str| text.parse::<usize>().is_ok();
    let is_suffix = suffix.is_empty() || suffix.strip_prefix(':').is_some_and(is_number);
    (id.eq_ignore_ascii_case(key) && is_suffix).then_some(suffix)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads instances of the service `web`, each as `ID:PORT`, or as `ID=PORT` if the operator has chosen the ID.
    fn configured(text: &str) -> Configured {
        let entries = text.split_whitespace().map(|word| {
            let (key, port) = word.split_once([':', '=']).unwrap();
            let identity = Identity {
                name: "web".into(),
                port: port.parse().unwrap(),
                has_default_id: word.contains(':'),
            };
            (key.into(), identity)
        });
        Configured(entries.collect())
    }

    #[test]
    fn an_instance_is_recognized_after_an_edit() {
        for (old, new, expected) in [
            ("web:1 web-2:2", "web:1 web-2:2", ""),
            ("web:1 web-2:2", "web:2", "web>gone web-2>web"),
            ("web:1", "web:2 web-1:1", "web>web-1"),
            ("web:1 web-2:2", "web:2 web-1:1", "web>web-1 web-2>web"),
            ("web:1", "web:9", ""),
            ("web:1 web-2:2", "web:1 web-9:9", "web-2>web-9"),
            ("web:1 web-2:2", "web:8 web-9:9", "web-2>web-9"),
            ("web:1", "blue=1", "web>blue"),
            ("web:1", "blue=9", "web>gone"),
            ("blue=1 green=2", "blue=2 green=1", ""),
            ("blue=1", "green=1", "blue>gone"),
            ("web-1=1", "web-9=9", "web-1>gone"),
        ] {
            let moves = configured(old).moves_to(&configured(new)).into_iter();
            let moves = moves.map(|(old, new)| format!("{old}>{}", new.unwrap_or("gone".into())));
            assert_eq!(Vec::from_iter(moves).join(" "), expected, "{old} to {new}");
        }
    }
}
