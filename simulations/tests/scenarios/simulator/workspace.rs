//! Runs the binary in a temporary directory.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use fixtures::{Run, watchdog};
use serde_json::Value;

use crate::support::{Directory, directory};

pub fn repository() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
}

/// Runs a shell command in which `rumord-sim` is the binary under test.
pub fn shell(directory: &Path, command: &str) -> Output {
    Command::new("sh")
        .args([
            "-c",
            &command.replacen("rumord-sim", "\"$0\"", 1),
            env!("CARGO_BIN_EXE_rumord-sim"),
        ])
        .current_dir(directory)
        .run()
}

pub struct Workspace(pub Directory);

impl Workspace {
    pub fn new(name: &str) -> Self {
        let path = directory(name);
        fs::create_dir_all(&*path).expect("the directory is created");
        Workspace(path)
    }

    pub fn write(&self, name: &str, text: &str) {
        fs::write(self.0.join(name), text).expect("the file is written");
    }

    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.join(name)).expect(name)
    }

    pub fn records(&self, name: &str) -> Vec<Value> {
        self.read(name)
            .lines()
            .map(|line| serde_json::from_str(line).expect("JSON"))
            .collect()
    }

    /// Checks the exit code and returns stdout followed by stderr, without the progress lines that
    /// a busy machine causes.
    pub fn exits(&self, code: i32, arguments: &str) -> String {
        let output = shell(&self.0, &format!("rumord-sim {arguments}"));
        watchdog::report_progress();

        let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("UTF-8");
        assert_eq!(output.status.code(), Some(code), "{arguments}: {text}");
        let lines = text.split_inclusive('\n');
        lines.filter(|it| !it.starts_with("progress: ")).collect()
    }

    pub fn run(&self, arguments: &str) -> String {
        self.exits(0, arguments)
    }
}

#[track_caller]
pub fn assert_contains(text: &str, expected: &str) {
    assert!(text.contains(expected), "no {expected:?} in:\n{text}");
}

/// The number that follows `label`.
pub fn figure(text: &str, label: &str) -> f64 {
    let word = text
        .split_once(label)
        .and_then(|(_, rest)| rest.split_whitespace().next());
    word.and_then(|word| word.trim_end_matches(',').parse().ok())
        .unwrap_or_else(|| panic!("no figure for {label:?} in:\n{text}"))
}
