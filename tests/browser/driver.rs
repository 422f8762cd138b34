//! Runs chromedriver, with one browser per test.

use std::io::{self, BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{env, fs, process};

use serde_json::{Value, json};

/// The programs, and the Debian packages that hold them.
const PROGRAMS: [(&str, &str); 2] = [
    ("chromium", "chromium"),
    ("chromedriver", "chromium-driver"),
];

/// One browser at a time: each has several processes.
static TURN: Mutex<()> = Mutex::new(());
static NUMBER: AtomicU32 = AtomicU32::new(0);

/// A running chromedriver, and the browser of its one session.
pub struct Driver {
    child: Child,
    client: ureq::Agent,
    session: String,
    profile: PathBuf,
    _turn: MutexGuard<'static, ()>,
}

impl Driver {
    /// Starts a browser. If none is installed, reports a skip, or fails if tools are required.
    pub fn start() -> Option<Self> {
        let missing = PROGRAMS
            .iter()
            .filter(|(program, _)| !is_there(program))
            .map(|(program, package)| format!("`{program}` (apt-get install {package})"));
        let missing: Vec<_> = missing.collect();
        if missing.is_empty() {
            return Some(Self::started());
        }
        let reason = format!("no browser: missing {}", missing.join(", "));
        let required = env::var_os("RUMORD_REQUIRE_TOOLS").is_some_and(|value| value == "1");
        assert!(!required, "{reason}");
        // Bypass the test harness's output capture.
        let _ = writeln!(io::stderr(), "skipped: {reason}");
        None
    }

    fn started() -> Self {
        let turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let profile = env::temp_dir().join(format!("rumord-browser-{}-{number}", process::id()));
        fs::create_dir_all(&profile).expect("a folder for the browser");
        let mut child = Command::new("chromedriver")
            .arg("--port=0")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("chromedriver starts");
        let port = port_of(&mut child);
        let config = ureq::Agent::config_builder()
            .timeout_global(Some(Duration::from_secs(60)))
            .http_status_as_error(false)
            .proxy(None);
        let mut driver = Driver {
            child,
            client: ureq::Agent::new_with_config(config.build()),
            session: format!("http://127.0.0.1:{port}/session"),
            profile,
            _turn: turn,
        };
        let opened = driver.post("", &capabilities(&driver.profile));
        let id = opened["sessionId"].as_str().expect("a session");
        driver.session = format!("{}/{id}", driver.session);
        driver
    }

    /// Sends a WebDriver command and returns its value. Panics on error.
    pub fn post(&self, command: &str, body: &Value) -> Value {
        let request = self.client.post(format!("{}{command}", self.session));
        let request = request.header("Content-Type", "application/json");
        let mut answer = request
            .send(body.to_string())
            .expect("chromedriver answers");
        let status = answer.status();
        let text = answer.body_mut().read_to_string().expect("text");
        let mut answer: Value = serde_json::from_str(&text).expect("JSON");
        assert!(status.is_success(), "{command}: {answer:#}");
        answer["value"].take()
    }

    /// Runs a command of the DevTools protocol.
    pub fn devtools(&self, command: &str, parameters: &Value) -> Value {
        self.post(
            "/goog/cdp/execute",
            &json!({"cmd": command, "params": parameters}),
        )
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        // Close the browser, then stop the driver even if that failed.
        let _ = self.client.delete(&self.session).call();
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = fs::remove_dir_all(&self.profile);
    }
}

fn is_there(program: &str) -> bool {
    let mut command = Command::new(program);
    command.arg("--version").stdin(Stdio::null());
    let status = command.stdout(Stdio::null()).stderr(Stdio::null()).status();
    status.is_ok_and(|status| status.success())
}

/// The port that the driver says it listens on.
fn port_of(child: &mut Child) -> u16 {
    let stdout = child.stdout.take().expect("it is piped");
    let mut lines = BufReader::new(stdout).lines().map_while(Result::ok);
    let port = lines.find_map(|line| {
        let (_, port) = line.split_once("started successfully on port ")?;
        port.trim_end_matches('.').parse().ok()
    });
    port.expect("chromedriver says its port")
}

fn capabilities(profile: &std::path::Path) -> Value {
    let profile = format!("--user-data-dir={}", profile.display());
    let mut args = vec![
        "--headless=new",
        // Containers have little shared memory.
        "--disable-dev-shm-usage",
        "--disable-gpu",
        "--disable-quic",
        "--no-first-run",
        "--no-proxy-server",
        "--disable-background-networking",
        "--disable-component-update",
        "--disable-sync",
        "--window-size=1440,900",
        &profile,
    ];
    // Chromium refuses to run as root with its sandbox enabled.
    if rustix::process::geteuid().is_root() {
        args.push("--no-sandbox");
    }
    json!({"capabilities": {"alwaysMatch": {
        "browserName": "chrome",
        "goog:loggingPrefs": {"browser": "ALL", "performance": "ALL"},
        "goog:chromeOptions": {"args": args},
    }}})
}
