//! Repository checks that Clippy cannot express: import direction and links between documents.

mod imports;
mod interfaces;
mod links;
mod tutorial;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use crate::tools::repository;

/// File contents by path from the repository's root.
type Files = BTreeMap<String, String>;

/// Reads the files below `dir` (empty, or ending in a slash) whose names end in `suffix`.
fn read_files(dir: &str, suffix: &str) -> Files {
    read_files_in(repository("").as_ref(), dir, suffix)
}

/// Like [`read_files`], for another `root`.
fn read_files_in(root: &Path, dir: &str, suffix: &str) -> Files {
    let mut files = Files::new();
    for entry in fs::read_dir(root.join(dir)).expect("the directory is readable") {
        let entry = entry.expect("the entry is readable");
        let name = entry.file_name().to_string_lossy().into_owned();
        if entry.path().is_dir() && !name.starts_with('.') && name != "target" {
            files.extend(read_files_in(root, &format!("{dir}{name}/"), suffix));
        } else if name.ends_with(suffix) {
            let text = fs::read_to_string(entry.path()).expect("the file is readable");
            files.insert(format!("{dir}{name}"), text);
        }
    }
    files
}
