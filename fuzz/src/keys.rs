//! Fuzzes the files that hold the gossip encryption keys: the operator's key file, and the keyring that
//! the agent stores. Errors must be one line and must not leak keys.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use rumord::internals::daemon::keyring::{self, key_text, read_key, read_keys};
use rumord::internals::member::KEYS_MAX;
use rumord::internals::store::RingFile;

use super::cursor::Cursor;
use super::temp_dir::TempDir;

/// A key that no error may show, in base64.
const SECRET: &str = "c2VjcmV0IHNlY3JldCBzZWNyZXQgc2VjcmV0IHNlY3I=";

/// The bit of the first byte that appends a valid key to the key file.
pub const WITH_SECRET: u8 = 1;

/// Loads the input, which is a byte of flags, a chunk with the key file, and a stored keyring.
pub fn run(bytes: &[u8]) {
    let mut input = Cursor::new(bytes);
    let with_secret = input.byte() & WITH_SECRET != 0;
    let mut keys = input.chunk().to_vec();
    if with_secret {
        keys.extend(b"\n");
        keys.extend(SECRET.as_bytes());
    }
    let ring = input.rest();

    let temp = TempDir::new();
    let key_file = temp.0.join("keys");
    let ring_file = RingFile::of(&temp.0);
    write_private(&key_file, &keys);
    check_load(&key_file, None);
    if !ring.is_empty() {
        write_private(ring_file.path(), ring);
        check_load(&key_file, Some(&ring_file));
    }

    if let Ok(text) = std::str::from_utf8(&keys) {
        for line in text.lines().take(8) {
            if let Ok(key) = read_key(line) {
                assert!(
                    read_key(&key_text(&key)).is_ok(),
                    "an encoded key must decode"
                );
            }
        }
    }
}

fn write_private(path: &Path, bytes: &[u8]) {
    fs::write(path, bytes).expect("access a temporary file");
    let owner_only = fs::Permissions::from_mode(0o600);
    fs::set_permissions(path, owner_only).expect("set permissions");
}

fn check_load(keys: &Path, ring: Option<&RingFile>) {
    match read_keys(keys).and_then(|given| keyring::read(Some((keys, given)), ring)) {
        Ok(loaded) => {
            let ring = loaded.expect("a key file was configured").announce();
            let count = ring.keys().count();
            assert!((1..=KEYS_MAX).contains(&count), "{count} keys");
        }
        Err(error) => {
            let message = error.to_string();
            assert!(!message.chars().any(char::is_control), "{message:?}");
            assert!(!message.contains(&SECRET[..12]), "an error leaked a key");
        }
    }
}
