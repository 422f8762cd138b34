//! Turns the edits of a key file into keyring changes, so that a rotation by file and restarts also works
//! after the keyring has superseded the file.
//!
//! | Edit | Change |
//! |---|---|
//! | A key is added | It is installed, unless the keyring has removed it |
//! | Another key is put first | It becomes primary, if the file also has the primary key |
//! | A key is deleted | It is removed, if the file has kept another key and starts with the primary key |
//!
//! A file whose keys are all replaced follows a rotation by commands. Those decide when the old key goes,
//! because absent members need it to catch up.
//!
//! The data directory has the ids of the file that was last applied. They are not in the saved keyring, in
//! which older releases refuse other fields. Without them, no key counts as deleted, and the keyring shows
//! which keys are new.

use std::path::Path;
use std::{fs, io};

use super::knows;
use crate::daemon::files::{PRIVATE, write_atomically};
use crate::member::{Key, KeyId, Keyring, KeyringChange};

/// File name in the data directory.
const FILE: &str = "key-file.ids";

/// The ids in a key file, with its first key first.
#[derive(Clone, PartialEq, Eq)]
pub(in crate::daemon) struct Listing(Vec<KeyId>);

impl Listing {
    pub(in crate::daemon) fn of(given: &Keyring) -> Self {
        let mut ids = Vec::from_iter(given.keys().map(Key::id));
        ids.sort_by_key(|&id| id != given.primary().0);
        Listing(ids)
    }

    /// Returns `None` if the listing in `data_dir` is missing or unusable.
    pub(in crate::daemon) fn read(data_dir: &Path) -> Option<Self> {
        let text = fs::read_to_string(data_dir.join(FILE)).ok()?;
        let ids: Option<Vec<KeyId>> = text.lines().map(|line| line.parse().ok()).collect();
        ids.filter(|ids| !ids.is_empty()).map(Listing)
    }

    pub(in crate::daemon) fn write(&self, data_dir: &Path) -> io::Result<()> {
        if Self::read(data_dir).as_ref() == Some(self) {
            return Ok(());
        }
        let text = String::from_iter(self.0.iter().map(|id| format!("{id}\n")));
        write_atomically(&data_dir.join(FILE), text.as_bytes(), PRIVATE)
    }

    pub(in crate::daemon) fn starts_with(&self, id: KeyId) -> bool {
        self.0.first() == Some(&id)
    }

    fn lists(&self, id: KeyId) -> bool {
        self.0.contains(&id)
    }
}

/// The changes of `ring`, in order, for a file that had the `previous` keys and now has the `given` ones.
pub(in crate::daemon) fn changes(
    ring: &Keyring,
    previous: Option<&Listing>,
    given: &Keyring,
) -> Vec<KeyringChange> {
    // Each member still follows its own file.
    if ring.is_of_file() {
        return Vec::new();
    }

    let is_added = |id| match previous {
        Some(previous) => !previous.lists(id),
        // An unknown key could be one whose removal has been pruned.
        None => ring.forgotten() == 0,
    };
    let is_new = |id| !knows(ring, id) && is_added(id);
    let new_keys = given.keys().filter(|key| is_new(key.id()));
    let mut changes = Vec::from_iter(new_keys.cloned().map(KeyringChange::Install));

    let first = given.primary().0;
    let primary = ring.primary().0;
    let was_promoted = match previous {
        Some(previous) => !previous.starts_with(first),
        None => is_newer_than_primary(ring, first),
    };
    // A file without the primary key may be a former one that was put back.
    let overlaps = given.key(primary).is_some();
    let is_usable = ring.key(first).is_some() || is_new(first);
    let rotates = first != primary && was_promoted && overlaps && is_usable;
    if rotates {
        changes.push(KeyringChange::Use(first));
    }

    if let Some(previous) = previous
        && (first == primary || rotates)
        && given.keys().any(|key| previous.lists(key.id()))
    {
        let is_deleted = |id: &KeyId| given.key(*id).is_none() && ring.key(*id).is_some();
        let deleted = previous.0.iter().copied().filter(is_deleted);
        changes.extend(deleted.map(KeyringChange::Remove));
    }
    changes
}

/// Whether `ring` has never had the key `id`, or has installed it since the last rotation.
pub(super) fn is_newer_than_primary(ring: &Keyring, id: KeyId) -> bool {
    let entry = ring.entries().find(|&(other, _)| other == id);
    entry.is_none_or(|(_, entry)| !entry.removed && entry.at > ring.primary().1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::{KEY_BYTES, NameHash};

    fn key(name: char) -> Key {
        Key::from([name as u8; KEY_BYTES])
    }

    /// Each letter is a key.
    fn file(names: &str) -> Keyring {
        Keyring::of_file(&Vec::from_iter(names.chars().map(key))).unwrap()
    }

    /// Parses steps such as `+b *b -a`, which install, use and remove a key.
    fn steps(text: &str) -> Vec<KeyringChange> {
        let parse = |step: &str| {
            let key = key(step.chars().last().unwrap());
            match &step[..1] {
                "+" => KeyringChange::Install(key),
                "*" => KeyringChange::Use(key.id()),
                _ => KeyringChange::Remove(key.id()),
            }
        };
        text.split_whitespace().map(parse).collect()
    }

    /// Checks the changes after the `commands` on a keyring that began with the key `a`.
    #[track_caller]
    fn check(commands: &str, previous: Option<&str>, given: &str, expected: &str) {
        let mut ring = file("a");
        for change in steps(commands) {
            ring.change(&change, NameHash::MIN).unwrap();
        }
        let previous = previous.map(|names| Listing::of(&file(names)));
        let found = changes(&ring, previous.as_ref(), &file(given));
        assert_eq!(found, steps(expected));
    }

    const ROTATION: &str = "+b *b -a";

    #[test]
    fn each_edit_of_a_rotation_is_a_change() {
        check(ROTATION, Some("b"), "bc", "+c");
        check("+b *b -a +c", Some("bc"), "cb", "*c");
        check("+b *b -a +c *c", Some("cb"), "c", "-b");
    }

    #[test]
    fn steps_can_be_combined_or_undone() {
        check(ROTATION, Some("a"), "cb", "+c *c");
        check("+b *b", Some("ba"), "cb", "+c *c -a");
        check("+b *b", Some("ba"), "ab", "*a");
        check("+b", Some("ab"), "a", "-b");
    }

    #[test]
    fn an_unchanged_file_changes_nothing() {
        for commands in ["+c", "+b *b", "+b *b *a", ROTATION, "+b *b -a +a"] {
            for names in ["a", "ab", "ba", "az"] {
                check(commands, Some(names), names, "");
            }
        }
    }

    #[test]
    fn a_stale_file_revives_and_removes_nothing() {
        check(ROTATION, Some("b"), "ab", "");
        check(ROTATION, Some("b"), "ba", "");
        check("+b *b -a +c", Some("bc"), "ab", "");
        check("+b *b +c *c", Some("a"), "ba", "");
        check(ROTATION, None, "ab", "");
        check("+b *b", Some("ba"), "a", "");
    }

    #[test]
    fn a_file_that_follows_commands_leaves_the_steps_to_them() {
        check("+b", Some("a"), "b", "");
        check("+b", Some("ab"), "b", "");
        check("+b *b", Some("a"), "b", "");
        check("+b *b +c", Some("a"), "ba", "");
    }

    #[test]
    fn the_keyring_shows_what_is_new_if_the_previous_file_is_unknown() {
        check(ROTATION, None, "bc", "+c");
        check("+b", None, "ba", "*b");
        check("+b *b", None, "ab", "");
        check("+b *b", None, "b", "");
        // The old key was installed again for an absent member.
        check("+b *b -a +a", None, "a", "");
    }

    #[test]
    fn a_key_whose_removal_is_pruned_stays_removed() {
        let commands = String::from_iter(('b'..='y').map(|name| format!("+{name} -{name} ")));
        check(&commands, Some("ab"), "ab", "");
        check(&commands, None, "ba", "");
        check(&commands, Some("a"), "az", "+z");
    }

    #[test]
    fn files_stay_local_until_a_command_changes_the_keyring() {
        check("", Some("ab"), "ca", "");
    }

    #[test]
    fn a_damaged_listing_counts_as_missing() {
        let dir = tempfile::tempdir().unwrap();
        let listing = Listing::of(&file("ba"));
        listing.write(dir.path()).unwrap();
        assert!(Listing::read(dir.path()) == Some(listing));

        for text in ["", "no id\n"] {
            fs::write(dir.path().join(FILE), text).unwrap();
            assert!(Listing::read(dir.path()).is_none());
        }
    }
}
