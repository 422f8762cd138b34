//! Recognizes the configured instances after an edit of the settings.
//!
//! The first instance of a service has its name as the *default ID*, and the others have `NAME-PORT`. Such an ID can
//! therefore pass to another instance when a table is added, deleted or moved. Drains, and the checks that clients have
//! added, must follow the instance instead of the ID.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::daemon::services::local_registry::definition::Definitions;

/// The lower-case name of an instance's service, and its port.
pub(crate) type Identity = (String, u16);

/// The configured instances, by key.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Configured(pub(crate) BTreeMap<String, Identity>);

/// The new key of each instance that no longer has its old one. `None` means that the instance is gone.
pub(crate) type Moves = BTreeMap<String, Option<String>>;

struct Instance<'a> {
    key: &'a str,
    name: &'a str,
    port: u16,
    has_default_id: bool,
}

/// The signs that an old and a new instance are the same, the strongest first.
const RULES: [fn(&Instance<'_>, &Instance<'_>) -> bool; 3] = [
    // The operator has chosen the ID.
    |old, new| old.key == new.key && !(old.has_default_id && new.has_default_id),
    // Two chosen IDs that differ stand for different instances, even on the same port.
    |old, new| {
        (old.name, old.port) == (new.name, new.port) && (old.has_default_id || new.has_default_id)
    },
    // The port has been edited.
    |old, new| old.name == new.name && old.has_default_id && new.has_default_id,
];

impl Configured {
    pub(crate) fn of(definitions: &Definitions) -> Self {
        let services = definitions.services_by_key().into_iter();
        let entries = services.map(|(key, service)| {
            let instance = &service.instance;
            (key, (instance.name.to_ascii_lowercase(), instance.port))
        });
        Configured(entries.collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn moves_to(&self, new: &Configured) -> Moves {
        let mut unmatched = self.without(new);
        let mut successors = new.without(self);

        let mut moves = Moves::new();
        for is_same in RULES {
            unmatched.retain(|old| {
                let Some(position) = successors.iter().position(|new| is_same(old, new)) else {
                    return true;
                };
                moves.insert(old.key.into(), Some(successors.remove(position).key.into()));
                false
            });
        }
        moves.extend(unmatched.iter().map(|gone| (gone.key.into(), None)));
        moves.retain(|old, new| Some(old) != new.as_ref());
        moves
    }

    /// The instances that `other` lacks, or has with another name or port.
    fn without(&self, other: &Configured) -> Vec<Instance<'_>> {
        let entries = self.0.iter();
        entries
            .filter(|&(key, entry)| other.0.get(key) != Some(entry))
            .map(|(key, (name, port))| Instance {
                key,
                name,
                port: *port,
                has_default_id: key == name || *key == format!("{name}-{port}"),
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads instances of the service `web`, each as `ID:PORT`.
    fn configured(text: &str) -> Configured {
        let entries = text.split_whitespace().map(|word| {
            let (key, port) = word.split_once(':').unwrap();
            (key.into(), ("web".into(), port.parse().unwrap()))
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
            ("web:1", "blue:1", "web>blue"),
            ("web:1", "blue:9", "web>gone"),
            ("blue:1 green:2", "blue:2 green:1", ""),
            ("blue:1", "green:1", "blue>gone"),
        ] {
            let moves = configured(old).moves_to(&configured(new)).into_iter();
            let moves = moves.map(|(old, new)| format!("{old}>{}", new.unwrap_or("gone".into())));
            assert_eq!(Vec::from_iter(moves).join(" "), expected, "{old} to {new}");
        }
    }
}
