//! Runs third-party servers for the duration of a test.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};

use support::{Dir, Process, own_address};

/// A free port on a unique loopback address.
pub fn free() -> String {
    let listener = TcpListener::bind(own_address()).unwrap();
    listener.local_addr().unwrap().to_string()
}

/// A child process that is killed on drop. Its output is printed if the test fails.
pub struct Program {
    process: Process,
    log: String,
}

impl Program {
    /// Starts `program`; its output goes to a file in `dir`.
    pub fn start(program: &Path, arguments: &[String], dir: &Dir) -> Self {
        let log = dir.path("log");
        let file = File::create(&log).unwrap();
        let mut command = Command::new(program);
        command
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(file.try_clone().unwrap())
            .stderr(file);
        Program {
            process: Process::spawn(&mut command),
            log,
        }
    }

    pub fn pid(&self) -> u32 {
        self.process.id()
    }

    /// Asserts that the process is still running.
    pub fn must_run(&mut self) {
        let ended = self.process.try_wait().unwrap();
        assert!(ended.is_none(), "ended with {ended:?}");
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", fs::read_to_string(&self.log).unwrap_or_default());
        }
    }
}
