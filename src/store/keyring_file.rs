//! The saved keyring in the data directory. It is written whenever the cluster's keys change.

pub(super) mod writer;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::member::{KeyId, Keyring, KeyringEntry, NameHash, Stamp};
use crate::node::key_text::{key_text, read_key};
use crate::system::files::{PRIVATE, restrict_permissions, write_atomically};
use crate::system::secret_file::{Access, CredentialError, read_text};

/// File name in the data directory.
const FILE: &str = "keyring.json";
/// Largest file that is read, far above the size of a full keyring.
const BYTES_MAX: usize = 64 * 1024;

/// The location of a saved keyring.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RingFile {
    path: PathBuf,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct RingJson {
    /// The id of the key with which messages are encrypted.
    primary: String,
    /// The change that made it the primary key.
    primary_at: StampJson,
    /// A removed key stays in `keys` as a record of its removal. Such records may have been discarded if their
    /// `at.count` is at most this.
    forgotten: u64,
    keys: Vec<KeyJson>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct KeyJson {
    id: String,
    /// Absent for a removed key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key: Option<Zeroizing<String>>,
    removed: bool,
    /// The change that added or removed the key.
    at: StampJson,
}

/// The logical time of a change: a counter, and the name hash of the member that made it.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StampJson {
    count: u64,
    author: String,
}

impl RingFile {
    /// The file in the data directory `dir`.
    #[must_use]
    pub fn of(dir: &Path) -> Self {
        RingFile {
            path: dir.join(FILE),
        }
    }

    /// Returns the file's path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Reads the keyring, or returns `None` if there is no file. Group and world access is first
    /// removed from a file that this user owns.
    ///
    /// # Errors
    /// Fails if the file is unreadable, invalid, or remains accessible to other users.
    pub fn read(&self) -> Result<Option<Keyring>, CredentialError> {
        restrict_permissions(&self.path);
        match self.path.try_exists() {
            Ok(false) => Ok(None),
            // If the existence check failed, the read reports the cause.
            _ => self
                .parse(&read_text(&self.path, Access::OwnerOnce, BYTES_MAX)?)
                .map(Some),
        }
    }

    fn parse(&self, text: &str) -> Result<Keyring, CredentialError> {
        let wrong = |reason: String| {
            let problem =
                format!("invalid keyring ({reason}); move it away to start from --key-file");
            CredentialError::new(&self.path, problem)
        };
        // Report only the position: serde's message could quote part of a key.
        let place =
            |error: serde_json::Error| format!("line {}, column {}", error.line(), error.column());
        let json: RingJson = serde_json::from_str(text).map_err(|error| wrong(place(error)))?;
        ring(json).map_err(|reason| wrong(reason.into()))
    }

    /// Replaces the file atomically and durably.
    ///
    /// # Errors
    /// Returns any I/O error. The file is never left partly written.
    pub fn write(&self, ring: &Keyring) -> io::Result<()> {
        let text = Zeroizing::new(serde_json::to_vec_pretty(&json(ring))?);
        write_atomically(&self.path, &text, PRIVATE)
    }
}

fn json(ring: &Keyring) -> RingJson {
    let stamp = |at: Stamp| StampJson {
        count: at.count,
        // A name hash has eight bytes too, so it borrows the hex format of key ids.
        author: KeyId(at.author.to_wire()).to_string(),
    };
    let (primary, primary_at) = ring.primary();
    let key = |(id, entry): (KeyId, &KeyringEntry)| KeyJson {
        id: id.to_string(),
        key: entry.key.as_ref().map(key_text),
        removed: entry.removed,
        at: stamp(entry.at),
    };
    RingJson {
        primary: primary.to_string(),
        primary_at: stamp(primary_at),
        forgotten: ring.forgotten(),
        keys: ring.entries().map(key).collect(),
    }
}

fn ring(json: RingJson) -> Result<Keyring, &'static str> {
    let id = |text: &str| {
        text.parse::<KeyId>()
            .map_err(|()| "a key id is not 16 hex digits")
    };
    let stamp = |at: &StampJson| {
        let author = NameHash::from_wire(id(&at.author)?.0);
        Ok::<Stamp, &str>(Stamp {
            count: at.count,
            author,
        })
    };
    let mut entries = BTreeMap::new();
    for held in &json.keys {
        let key = held.key.as_ref().map(|text| read_key(text)).transpose();
        let entry = KeyringEntry {
            key: key.map_err(|_| "a key is not 32 bytes in base64")?,
            removed: held.removed,
            at: stamp(&held.at)?,
        };
        if entries.insert(id(&held.id)?, entry).is_some() {
            return Err("a key is listed twice");
        }
    }
    let primary = (id(&json.primary)?, stamp(&json.primary_at)?);
    Keyring::from_entries(entries, primary, json.forgotten)
        .map_err(|_| "the keys do not match their ids")
}
