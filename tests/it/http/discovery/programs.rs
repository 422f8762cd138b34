//! Runs third-party servers for the duration of a test.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde_json::Value;

use crate::agent::own_address;

/// A free port on a unique loopback address.
pub fn free() -> String {
    let listener = TcpListener::bind(own_address()).expect("a free port");
    listener.local_addr().expect("bound").to_string()
}

/// A directory that is removed when dropped.
pub struct Dir(PathBuf);

impl Dir {
    pub fn new(name: &str) -> Self {
        static NUMBER: AtomicU64 = AtomicU64::new(0);
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let name = format!("rumord-{name}-{}-{number}", std::process::id());
        let path = std::env::temp_dir().join(name);
        fs::create_dir_all(&path).expect("a directory can be made");
        Dir(path)
    }

    /// The path of `name` in it.
    pub fn at(&self, name: &str) -> String {
        self.0.join(name).to_string_lossy().into_owned()
    }

    /// Writes a file, and gives its path.
    pub fn write(&self, name: &str, text: &str) -> String {
        let path = self.at(name);
        fs::write(&path, text).expect("it can be written");
        path
    }
}

impl Drop for Dir {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// A child process that is killed on drop. Its output is printed if the test fails.
pub struct Program {
    child: Child,
    log: String,
}

impl Program {
    /// Starts `program`; its output goes to a file in `dir`.
    pub fn start(program: &Path, arguments: &[String], dir: &Dir) -> Self {
        let log = dir.at("log");
        let file = File::create(&log).expect("it can be written");
        let child = Command::new(program)
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(file.try_clone().expect("one more descriptor"))
            .stderr(file)
            .spawn();
        Program {
            child: child.expect("it starts"),
            log,
        }
    }

    /// Asserts that the process is still running.
    pub fn must_run(&mut self) {
        let ended = self.child.try_wait().expect("it is ours");
        assert!(ended.is_none(), "ended with {ended:?}");
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            eprintln!("{}", fs::read_to_string(&self.log).unwrap_or_default());
        }
    }
}

/// The JSON at a URL; `None` while there is none.
pub fn json(url: &str) -> Option<Value> {
    let config = ureq::Agent::config_builder().timeout_global(Some(Duration::from_secs(20)));
    let client = ureq::Agent::new_with_config(config.build());
    let mut answer = client.get(url).call().ok()?;
    serde_json::from_str(&answer.body_mut().read_to_string().ok()?).ok()
}
