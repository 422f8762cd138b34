//! Gossip keys and key files.

use crate::dir::write_file;
use crate::tools::clean;
use crate::{Dir, binary};

/// Generates a key with `rumord keygen`.
pub fn keygen() -> String {
    let key = clean(&binary::run(&["keygen"], &[]));
    assert_eq!(key.len(), 45, "expected 32 bytes in base64 and a newline");
    key.trim_end().to_owned()
}

/// Writes a key file in `dir` and returns its path.
pub fn key_file(dir: &Dir, name: &str, keys: &[&str]) -> String {
    let path = dir.path(name);
    write_keys(&path, keys);
    path
}

/// Writes a key file, primary key first.
pub fn write_keys(path: &str, keys: &[&str]) {
    write_file(path, &(keys.join("\n") + "\n"), 0o600);
}
