//! Gossip keys and key files.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use super::Dir;

/// Keys as `rumord keygen` prints them.
pub fn keygen() -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_rumord"))
        .arg("keygen")
        .output()
        .expect("the program runs");
    assert!(output.status.success());
    let key = String::from_utf8(output.stdout).expect("text");
    assert_eq!(key.len(), 45, "32 bytes in base64, and a newline");
    key.trim_end().to_owned()
}

/// A key file with these keys; its path.
pub fn key_file(dir: &Dir, name: &str, keys: &[&str]) -> String {
    let path = dir.data(name);
    fs::write(&path, keys.join("\n") + "\n").expect("written");
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).expect("set");
    path
}
