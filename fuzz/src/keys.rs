//! Fuzzes key and keyring files. Errors must be one line and must not leak keys.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use rumord::daemon::keyring::{self, RingFile, key_text, read_key};
use rumord::member::KEYS_MAX;

use super::choices::Choices;
use super::temp_dir::TempDir;

/// A key that no error may show, as a file would spell it.
const SECRET: &str = "c2VjcmV0IHNlY3JldCBzZWNyZXQgc2VjcmV0IHNlY3I=";

/// Parses two chunks as a key file and a stored keyring. An odd first byte appends a valid key to
/// the key file.
pub fn run(bytes: &[u8]) {
    let mut choices = Choices::of(bytes);
    let with_secret = choices.byte() & 1 != 0;
    let mut keys = choices.piece().to_vec();
    if with_secret {
        keys.extend(b"\n");
        keys.extend(SECRET.as_bytes());
    }
    let ring = choices.rest();
    let temp = TempDir::new();
    let (key_file, ring_file) = (temp.0.join("keys"), RingFile::of(&temp.0));
    write(&key_file, &keys);
    read(&key_file, None);
    if !ring.is_empty() {
        write(ring_file.path(), ring);
        read(&key_file, Some(&ring_file));
    }
    if let Ok(text) = std::str::from_utf8(&keys) {
        for line in text.lines().take(8) {
            if let Ok(key) = read_key(line) {
                assert!(
                    read_key(&key_text(&key)).is_ok(),
                    "a key is read as it is written"
                );
            }
        }
    }
}

fn write(path: &Path, bytes: &[u8]) {
    fs::write(path, bytes).expect("the directory for temporary files works");
    let owner = fs::Permissions::from_mode(0o600);
    fs::set_permissions(path, owner).expect("it is ours");
}

fn read(keys: &Path, ring: Option<&RingFile>) {
    match keyring::load(Some(keys), ring) {
        Ok(ring) => {
            let count = ring.expect("a file of keys is given").keys().count();
            assert!((1..=KEYS_MAX).contains(&count), "{count} keys");
        }
        Err(error) => {
            let said = error.to_string();
            assert!(!said.chars().any(char::is_control), "{said:?}");
            assert!(!said.contains(&SECRET[..12]), "a key in an error");
        }
    }
}
