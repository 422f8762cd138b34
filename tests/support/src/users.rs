//! Runs programs as other users, which needs root.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use crate::{Dir, binary, tools};

/// A directory that all users can enter, and the path of the copy of the program in it.
pub fn shared_program() -> (Dir, String) {
    let dir = Dir::new();
    fs::set_permissions(&dir, Permissions::from_mode(0o755)).expect("open the directory");
    let program = dir.path("rumord");
    let install = ["-m", "755", binary::path(), &program];
    tools::clean(&tools::run("install", &install, ""));
    (dir, program)
}

/// A command prefix for the user and the group with this id.
pub fn as_user(user: u32) -> Vec<String> {
    tools::require("setpriv");
    let line = format!("setpriv --reuid {user} --regid {user} --clear-groups");
    line.split(' ').map(String::from).collect()
}
