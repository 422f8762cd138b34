//! Runs chromedriver, with one browser per test.

use std::process::{Child, Command, Stdio};

use serde_json::{Value, json};
use support::cpu::{Slot, Slots};
use support::http::Client;
use support::{Dir, Lines, Process, tools};

/// Browsers run one at a time, because each has several busy processes.
static BROWSERS: Slots = Slots::new(1);

/// Chromedriver picks a port that is free on `::1`, and exits if that is in use on `127.0.0.1`.
const STARTS_MAX: usize = 10;

/// A running chromedriver, and the browser of its one session.
pub struct Driver {
    _process: Process,
    client: Client,
    /// The path of the session.
    session: String,
    profile: Dir,
    _turn: Slot<'static>,
}

impl Driver {
    /// Starts a browser.
    pub fn start() -> Self {
        tools::require("chromium");
        let mut command = Command::new(tools::require("chromedriver"));
        let turn = BROWSERS.acquire();
        command
            .arg("--port=0")
            .stdin(Stdio::null())
            .stdout(Stdio::piped());
        let mut attempts = (0..STARTS_MAX).filter_map(|_| {
            let mut process = Process::spawn_logged("chromedriver", &mut command);
            port_of(&mut process).map(|port| (process, port))
        });
        let (process, port) = attempts.next().expect("chromedriver must print its port");
        let mut driver = Driver {
            client: Client::new(&format!("127.0.0.1:{port}")),
            _process: process,
            session: "/session".into(),
            profile: Dir::new(),
            _turn: turn,
        };
        let opened = driver.post("", &capabilities(driver.profile.as_ref()));
        let id = opened["sessionId"].as_str().unwrap();
        driver.session = format!("{}/{id}", driver.session);
        driver
    }

    /// Sends a WebDriver command and returns its value. Panics on error.
    pub fn post(&self, command: &str, body: &Value) -> Value {
        let path = format!("{}{command}", self.session);
        let answer = self.client.post(&path, &body.to_string()).expect(command);
        assert_eq!(answer.status, 200, "{command}: {}", answer.body);
        answer.json()["value"].take()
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
        // Close the browser before its driver is killed.
        self.client.send("DELETE", &self.session, &[], None);
    }
}

/// Reads the driver's port from its output. `None` if it has exited.
fn port_of(child: &mut Child) -> Option<u16> {
    Lines::of(&mut child.stdout).find_map(|line| {
        let (_, port) = line.split_once("started successfully on port ")?;
        port.trim_end_matches('.').parse().ok()
    })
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
