//! The replicated keyring that holds a cluster's encryption keys.
//!
//! A keyring starts with the keys from each member's local key file, which are not gossiped. After
//! the first change through the API, the keyring supersedes the file and is replicated to all
//! members. Each entry carries a logical timestamp, and the later one wins in a merge. Merging is
//! commutative, associative and idempotent.
//!
//! A removed key leaves a *tombstone*, an entry without its secret, so that a merge with an older keyring does not
//! bring the key back. Only a limited number of tombstones is kept, and `Keyring::forgotten` stands in for the rest.
//!
//! One member may remove a key while another makes it the primary key. After the merge, that entry is marked as removed
//! but keeps its secret, until another key becomes primary.

use std::fmt;
use std::sync::Arc;

use chacha20poly1305::aead::AeadInOut;
use chacha20poly1305::{KeyInit, XChaCha20Poly1305, XNonce};
use thiserror::Error;
use zeroize::Zeroizing;

use super::{NameHash, keyed_hash};
use crate::util::sorted::SortedMap;

/// Key length in bytes.
pub const KEY_BYTES: usize = 32;
/// Maximum number of installed keys. A rotation needs only two.
pub const KEYS_MAX: usize = 8;
/// Maximum number of entries, including tombstones. The oldest tombstones are pruned first.
pub const KEYRING_ENTRIES_MAX: usize = 20;

/// Keeps the keyring's checksum apart from other uses of the hash.
const SUM_DOMAIN: u64 = 7;

/// Identifies a key without revealing it: eight bytes of an authentication tag made with the key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyId(pub [u8; 8]);

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KeyId({self})")
    }
}

impl std::str::FromStr for KeyId {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        if text.len() != 16 || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(());
        }
        let number = u64::from_str_radix(text, 16).map_err(|_| ())?;
        Ok(KeyId(number.to_be_bytes()))
    }
}

/// An encryption key. Clones share the secret, which is never printed and is zeroed on last drop.
#[derive(Clone)]
pub struct Key {
    id: KeyId,
    bytes: Arc<Zeroizing<[u8; KEY_BYTES]>>,
}

impl Key {
    /// Creates a key from its secret bytes.
    #[must_use]
    pub fn new(bytes: Zeroizing<[u8; KEY_BYTES]>) -> Self {
        // Messages use random nonces, so this fixed one encrypts nothing else.
        let cipher = XChaCha20Poly1305::new((&*bytes).into());
        let tag = cipher.encrypt_inout_detached(
            &XNonce::default(),
            b"rumord key id",
            (&mut [][..]).into(),
        );
        let mut id = [0; 8];
        if let Ok(tag) = tag {
            id.copy_from_slice(&tag[..8]);
        }
        Key {
            id: KeyId(id),
            bytes: Arc::new(bytes),
        }
    }

    /// The key's identifier.
    #[must_use]
    #[doc(hidden)]
    pub fn id(&self) -> KeyId {
        self.id
    }

    /// The secret itself.
    #[must_use]
    pub fn secret(&self) -> &[u8; KEY_BYTES] {
        &self.bytes
    }
}

/// The caller is responsible for zeroing its own copy of the bytes.
impl From<[u8; KEY_BYTES]> for Key {
    fn from(bytes: [u8; KEY_BYTES]) -> Self {
        Key::new(Zeroizing::new(bytes))
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id
    }
}

impl Eq for Key {}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", self.id)
    }
}

/// The Lamport timestamp of a keyring change.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Stamp {
    /// One more than the largest count the author had seen; 0 for keys from a file.
    pub count: u64,
    /// The member that made the change.
    pub author: NameHash,
}

impl Stamp {
    /// The timestamp of keys loaded from a file.
    pub const FILE: Stamp = Stamp {
        count: 0,
        author: NameHash::MIN,
    };
}

/// The state of one key in a keyring.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyringEntry {
    /// The key. `None` after removal, unless it concurrently became the primary key.
    pub key: Option<Key>,
    /// Whether it was removed.
    pub removed: bool,
    /// The timestamp of the last change.
    pub at: Stamp,
}

/// A keyring operation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeyringChange {
    /// Accept this key for decryption.
    Install(Key),
    /// Make this the primary key, used for encryption.
    Use(KeyId),
    /// Stop accepting this key.
    Remove(KeyId),
}

/// An error from [`Keyring::change`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum KeyringError {
    /// [`KEYS_MAX`] keys are already installed.
    #[error("{KEYS_MAX} keys are installed; remove one first")]
    Full,
    /// No such key is installed.
    #[error("no key {0} is installed; run `rumord keys list` to see the installed keys")]
    Unknown(KeyId),
    /// The key is the primary key.
    #[error("key {0} is in use; use another key first, then remove this one")]
    InUse(KeyId),
}

/// The entries do not form a valid keyring.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[error("a keyring must contain its primary key and at most {KEYRING_ENTRIES_MAX} entries")]
pub struct MalformedKeyring;

/// A cluster's keys. Any of them can decrypt; the primary key encrypts.
#[derive(Clone, PartialEq, Eq)]
pub struct Keyring {
    entries: SortedMap<KeyId, KeyringEntry>,
    primary: KeyId,
    primary_at: Stamp,
    /// Tombstones up to this count may have been pruned. An unknown key installed at or before it
    /// is treated as removed.
    forgotten: u64,
}

impl Keyring {
    /// Creates a keyring from a key file; the first key is primary. Returns `None` if there are no
    /// keys or too many.
    #[must_use]
    pub fn of_file(keys: &[Key]) -> Option<Self> {
        let primary = keys.first()?.id();
        let entry = |key: &Key| KeyringEntry {
            key: Some(key.clone()),
            removed: false,
            at: Stamp::FILE,
        };
        let ring = Keyring {
            entries: keys.iter().map(|key| (key.id(), entry(key))).collect(),
            primary,
            primary_at: Stamp::FILE,
            forgotten: 0,
        };
        (ring.entries.len() <= KEYS_MAX).then_some(ring)
    }

    /// Creates a keyring from entries whose tombstones up to the count `forgotten` were pruned.
    ///
    /// # Errors
    /// The primary key is missing, an entry's id does not match its key, or there are too many
    /// entries.
    pub fn from_entries(
        entries: impl IntoIterator<Item = (KeyId, KeyringEntry)>,
        (primary, primary_at): (KeyId, Stamp),
        forgotten: u64,
    ) -> Result<Self, MalformedKeyring> {
        let entries: SortedMap<KeyId, KeyringEntry> = entries.into_iter().collect();
        let is_consistent = |(id, entry): (&KeyId, &KeyringEntry)| match &entry.key {
            Some(key) => key.id() == *id,
            None => entry.removed,
        };
        let has_primary = entries
            .get(&primary)
            .is_some_and(|entry| entry.key.is_some());
        if entries.len() > KEYRING_ENTRIES_MAX || !has_primary || !entries.iter().all(is_consistent)
        {
            return Err(MalformedKeyring);
        }
        Ok(Keyring {
            entries,
            primary,
            primary_at,
            forgotten,
        })
    }

    /// The count up to which tombstones may have been pruned.
    #[must_use]
    pub fn forgotten(&self) -> u64 {
        self.forgotten
    }

    /// Every entry, in the order of ids.
    pub fn entries(&self) -> impl Iterator<Item = (KeyId, &KeyringEntry)> {
        self.entries.iter().map(|(&id, entry)| (id, entry))
    }

    /// The installed keys, in the order of ids.
    pub fn keys(&self) -> impl Iterator<Item = &Key> {
        self.entries.values().filter_map(|entry| entry.key.as_ref())
    }

    /// The installed key with this id.
    #[must_use]
    pub fn key(&self, id: KeyId) -> Option<&Key> {
        self.entries.get(&id)?.key.as_ref()
    }

    /// Whether the keyring has or had the key `id`. A configuration with that key first belongs to the same cluster,
    /// and has only missed a rotation.
    pub(crate) fn knows(&self, id: KeyId) -> bool {
        self.key(id).is_some() || self.has_removed(id)
    }

    /// Whether this key was installed, and then removed.
    #[must_use]
    pub fn has_removed(&self, id: KeyId) -> bool {
        self.entries
            .get(&id)
            .is_some_and(|entry| entry.key.is_none())
    }

    /// The primary key's id and the timestamp at which it became primary.
    #[must_use]
    pub fn primary(&self) -> (KeyId, Stamp) {
        (self.primary, self.primary_at)
    }

    /// The id of the key that seals outgoing messages.
    #[must_use]
    pub fn primary_id(&self) -> KeyId {
        self.primary
    }

    /// Whether the keyring is unchanged from the key file, and therefore not replicated.
    #[must_use]
    pub fn is_of_file(&self) -> bool {
        self.latest() == Stamp::FILE
    }

    fn latest(&self) -> Stamp {
        let stamps = self.entries.values().map(|entry| entry.at);
        stamps.fold(self.primary_at, Stamp::max)
    }

    /// A checksum of the keyring; 0 if it is unchanged from the key file.
    #[must_use]
    pub fn sum(&self) -> u64 {
        if self.is_of_file() {
            return 0;
        }
        let mut bytes = Vec::new();
        let mut put = |id: KeyId, at: Stamp, installed: bool| {
            bytes.extend_from_slice(&id.0);
            bytes.extend_from_slice(&at.count.to_be_bytes());
            bytes.extend_from_slice(&at.author.to_wire());
            bytes.push(u8::from(installed));
        };
        put(self.primary, self.primary_at, true);
        for (id, entry) in self.entries() {
            put(id, entry.at, entry.key.is_some());
        }
        bytes.extend_from_slice(&self.forgotten.to_be_bytes());
        // 0 is reserved for a keyring from a file.
        keyed_hash(SUM_DOMAIN, &bytes).max(1)
    }

    /// Applies a change made by `author`. Returns whether the keyring changed.
    ///
    /// # Errors
    /// See [`KeyringError`]. The keyring is left unchanged.
    pub fn change(
        &mut self,
        change: &KeyringChange,
        author: NameHash,
    ) -> Result<bool, KeyringError> {
        // These two differ only for a removed key that is still the primary key: it is installed, but not kept.
        let installed = |id: KeyId| self.key(id).is_some();
        let is_kept = |id: KeyId| self.entries.get(&id).is_some_and(|entry| !entry.removed);
        match *change {
            // Installing a present key changes nothing, except in a keyring from a file, which thereby becomes
            // replicated.
            KeyringChange::Install(ref key) if is_kept(key.id()) && !self.is_of_file() => {
                return Ok(false);
            }
            KeyringChange::Install(ref key) => {
                if !installed(key.id()) && self.keys().count() >= KEYS_MAX {
                    return Err(KeyringError::Full);
                }
            }
            KeyringChange::Use(id) if !installed(id) => return Err(KeyringError::Unknown(id)),
            KeyringChange::Use(id) if id == self.primary => return Ok(false),
            KeyringChange::Use(_) => {}
            KeyringChange::Remove(id) if id == self.primary => return Err(KeyringError::InUse(id)),
            KeyringChange::Remove(id) if self.has_removed(id) => return Ok(false),
            KeyringChange::Remove(id) if !installed(id) => return Err(KeyringError::Unknown(id)),
            KeyringChange::Remove(_) => {}
        }
        self.start_replicating(author);
        self.put(change, author);
        Ok(true)
    }

    /// Whether the primary key was set by a [`KeyringChange::Use`] rather than by a key file.
    #[must_use]
    pub fn is_rotated(&self) -> bool {
        // The file's keys have the count 0, and 1 once they are replicated. Every change gets a higher count.
        self.primary_at.count > 1
    }

    /// Turns the key file's keys into replicated entries.
    fn start_replicating(&mut self, author: NameHash) {
        if self.is_of_file() {
            let first = Stamp { count: 1, author };
            self.primary_at = first;
            self.entries.values_mut().for_each(|entry| entry.at = first);
        }
    }

    fn put(&mut self, change: &KeyringChange, author: NameHash) {
        let at = Stamp {
            count: self.latest().count.saturating_add(1),
            author,
        };
        match change {
            KeyringChange::Install(key) => {
                let entry = KeyringEntry {
                    key: Some(key.clone()),
                    removed: false,
                    at,
                };
                self.entries.insert(key.id(), entry);
            }
            KeyringChange::Use(id) => (self.primary, self.primary_at) = (*id, at),
            KeyringChange::Remove(id) => {
                let entry = KeyringEntry {
                    key: None,
                    removed: true,
                    at,
                };
                self.entries.insert(*id, entry);
            }
        }
        self.drop_removed();
        self.prune();
    }

    /// Merges `other` and returns whether anything changed. A replicated keyring replaces one that
    /// came from a file.
    pub fn merge(&mut self, other: &Keyring) -> bool {
        if other.is_of_file() {
            return false;
        }
        if self.is_of_file() {
            *self = other.clone();
            return true;
        }
        let before = self.sum();
        let theirs = (other.primary_at, other.primary);
        if theirs > (self.primary_at, self.primary) {
            (self.primary_at, self.primary) = theirs;
        }
        self.drop_pruned_by(other);
        let primary = self.primary;
        let forgotten = self.forgotten;
        // An entry that is unknown here and no newer than the pruned tombstones was removed, and must not return.
        for (&id, theirs) in &other.entries {
            let known = self.entries.contains_key(&id) || id == primary;
            if known || theirs.at.count > forgotten {
                self.merge_entry(id, theirs);
            }
        }
        self.forgotten = forgotten.max(other.forgotten);
        self.drop_removed();
        self.prune();
        self.sum() != before
    }

    /// Drops the entries that `other` lacks and that are no newer than its pruned tombstones. They count as removed.
    fn drop_pruned_by(&mut self, other: &Keyring) {
        let primary = self.primary;
        self.entries.retain(|id, mine| {
            let known = other.entries.contains_key(id) || *id == primary;
            known || mine.at.count > other.forgotten
        });
    }

    /// The later entry wins, and removal wins a tie. The secret is kept if either side has it.
    fn merge_entry(&mut self, id: KeyId, theirs: &KeyringEntry) {
        let mine = self.entries.get_or_insert_with(id, || theirs.clone());
        if (theirs.at, theirs.removed) > (mine.at, mine.removed) {
            (mine.at, mine.removed) = (theirs.at, theirs.removed);
        }
        if mine.key.is_none() {
            mine.key.clone_from(&theirs.key);
        }
    }

    /// Drops the secrets of removed keys, except one that concurrently became primary.
    fn drop_removed(&mut self) {
        let primary = self.primary;
        let dropped = self.entries.iter_mut();
        for (_, entry) in dropped.filter(|(id, entry)| entry.removed && **id != primary) {
            entry.key = None;
        }
    }

    /// Enforces the entry limit by pruning the oldest tombstones, then the oldest non-primary keys.
    fn prune(&mut self) {
        while self.entries.len() > KEYRING_ENTRIES_MAX {
            let primary = self.primary;
            let others = self.entries.iter().filter(|&(&id, _)| id != primary);
            let oldest = others.min_by_key(|&(&id, entry)| (entry.key.is_some(), entry.at, id));
            let Some((&id, entry)) = oldest else { return };
            self.forgotten = self.forgotten.max(entry.at.count);
            self.entries.remove(&id);
        }
    }
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keyring")
            .field("primary", &(self.primary, self.primary_at))
            .field("entries", &self.entries)
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn key(n: u8) -> Key {
        Key::new(Zeroizing::new([n; KEY_BYTES]))
    }

    fn author(n: u8) -> NameHash {
        NameHash::from_wire([n; 8])
    }

    fn file_ring(keys: &[u8]) -> Keyring {
        let keys: Vec<Key> = keys.iter().copied().map(key).collect();
        Keyring::of_file(&keys).expect("some keys, and few")
    }

    fn changed(ring: &Keyring, change: KeyringChange, by: u8) -> Keyring {
        let mut ring = ring.clone();
        ring.change(&change, author(by)).expect("possible");
        ring
    }

    fn merged(one: &Keyring, other: &Keyring) -> Keyring {
        let mut merged = one.clone();
        merged.merge(other);
        merged
    }

    #[test]
    fn ids_tell_keys_apart_and_neither_shows_a_secret() {
        assert_ne!(key(1).id(), key(2).id());
        assert_eq!(key(1).id().to_string().parse(), Ok(key(1).id()));
        assert_eq!("".parse::<KeyId>(), Err(()));
        assert_eq!("+123456789abcdef".parse::<KeyId>(), Err(()));
        let shown = format!("{:?} {:?}", key(0x41), file_ring(&[0x41]));
        assert!(shown.contains(&key(0x41).id().to_string()), "{shown}");
        assert!(
            !shown.contains("65, 65") && !shown.contains("AAAA"),
            "{shown}"
        );
    }

    #[test]
    fn a_file_keyring_is_not_replicated_and_yields_to_a_changed_one() {
        let (mut one, other) = (file_ring(&[1]), file_ring(&[1, 2]));
        assert_eq!((one.sum(), other.sum()), (0, 0));
        assert!(!one.merge(&other));
        assert_eq!(one.keys().count(), 1);
        let changed = changed(&other, KeyringChange::Install(key(3)), 9);
        assert_ne!(changed.sum(), 0);
        assert!(one.merge(&changed));
        assert_eq!(one, changed);
        assert_eq!(one.keys().count(), 3);
        assert_eq!(one.primary().0, key(1).id());
    }

    #[test]
    fn a_rotation_goes_through_install_use_and_remove() {
        let first = file_ring(&[1]);
        let (old, new) = (key(1).id(), key(2).id());
        let mut ring = changed(&first, KeyringChange::Install(key(2)), 1);
        let remove = KeyringChange::Remove(old);
        assert_eq!(
            ring.change(&remove, author(1)),
            Err(KeyringError::InUse(old))
        );
        ring.change(&KeyringChange::Use(new), author(2))
            .expect("installed");
        assert_eq!(ring.change(&remove, author(1)), Ok(true));
        assert_eq!(ring.change(&remove, author(1)), Ok(false));
        assert_eq!(ring.key(old), None);
        assert!(ring.has_removed(old));
        assert_eq!(ring.primary().0, new);
        // A member that missed the rotation catches up in one merge.
        assert_eq!(merged(&first, &ring), ring);
        let unknown = KeyringChange::Use(key(7).id());
        assert_eq!(
            ring.change(&unknown, author(1)),
            Err(KeyringError::Unknown(key(7).id()))
        );
    }

    #[test]
    fn more_than_the_limit_is_refused_and_old_removals_are_forgotten() {
        let mut ring = file_ring(&[1]);
        for n in 2..=8 {
            let install = KeyringChange::Install(key(n));
            assert_eq!(ring.change(&install, author(1)), Ok(true));
        }
        let beyond = KeyringChange::Install(key(9));
        assert_eq!(ring.change(&beyond, author(1)), Err(KeyringError::Full));
        for n in 9..60 {
            let remove = KeyringChange::Remove(key(n - 1).id());
            ring.change(&remove, author(1)).expect("installed");
            ring.change(&KeyringChange::Install(key(n)), author(1))
                .expect("room");
        }
        assert_eq!(ring.entries().count(), KEYRING_ENTRIES_MAX);
        assert_eq!(ring.keys().count(), KEYS_MAX);
        assert_eq!(ring.primary().0, key(1).id());
    }

    /// Neither a long-absent member nor a replayed packet can restore a removed key.
    #[test]
    fn a_removed_key_stays_removed_when_its_removal_is_forgotten() {
        let away = changed(&file_ring(&[1]), KeyringChange::Install(key(2)), 1);
        let mut ring = changed(&away, KeyringChange::Remove(key(2).id()), 1);
        for n in 3..40 {
            for change in [
                KeyringChange::Install(key(n)),
                KeyringChange::Remove(key(n).id()),
            ] {
                ring.change(&change, author(1)).expect("possible");
            }
        }
        assert!(!ring.has_removed(key(2).id()), "it is forgotten");
        let (one, other) = (merged(&ring, &away), merged(&away, &ring));
        assert_eq!((&one, &other), (&ring, &ring));
        // A newly installed key is still accepted.
        let later = changed(&ring, KeyringChange::Install(key(2)), 2);
        assert!(merged(&ring, &later).key(key(2).id()).is_some());
    }

    #[test]
    fn a_key_made_primary_during_its_removal_is_kept() {
        let base = changed(&file_ring(&[1]), KeyringChange::Install(key(2)), 1);
        let id = key(2).id();
        let used = changed(&base, KeyringChange::Use(id), 1);
        let removed = changed(&base, KeyringChange::Remove(id), 2);
        let (one, other) = (merged(&used, &removed), merged(&removed, &used));
        assert_eq!(one, other);
        assert_eq!((one.primary().0, one.key(id).is_some()), (id, true));
        let back = changed(&one, KeyringChange::Use(key(1).id()), 1);
        assert!(back.has_removed(id));
    }

    fn a_change() -> impl Strategy<Value = (KeyringChange, u8)> {
        let change = (0u8..3, 1u8..6).prop_map(|(what, n)| match what {
            0 => KeyringChange::Install(key(n)),
            1 => KeyringChange::Use(key(n).id()),
            _ => KeyringChange::Remove(key(n).id()),
        });
        (change, 0u8..3)
    }

    proptest! {
        /// Three members that change and merge keyrings in any order converge.
        #[test]
        fn merging_is_a_join(
            steps in proptest::collection::vec((a_change(), 0usize..3, 0usize..3), 0..24),
        ) {
            let mut rings = [file_ring(&[1]), file_ring(&[1]), file_ring(&[1])];
            for ((change, _), at, from) in steps {
                // A refusal changes nothing.
                let _ = rings[at].change(&change, author(at as u8));
                let told = rings[from].clone();
                if from % 2 == 0 {
                    rings[at].merge(&told);
                }
            }
            let [a, b, c] = &rings;
            prop_assert_eq!(merged(a, b), merged(b, a));
            prop_assert_eq!(merged(&merged(a, b), c), merged(a, &merged(b, c)));
            prop_assert_eq!(&merged(a, a), a);
            let all = merged(&merged(a, b), c);
            prop_assert!(all.key(all.primary().0).is_some());
            prop_assert_eq!(&merged(&all, a), &all);
            for ring in &rings {
                prop_assert!(ring.key(ring.primary().0).is_some());
                prop_assert_eq!(ring.sum() == all.sum(), ring == &all);
            }
        }
    }
}
