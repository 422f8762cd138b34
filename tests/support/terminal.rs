//! Terminals for tests, which tmux provides.

use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// A generous timeout. Reaching it fails the test.
const BOUND: Duration = Duration::from_secs(60);

/// A shell on a private tmux server, which stops on drop.
pub struct Terminal {
    socket: String,
}

impl Terminal {
    /// Runs `script` on a terminal of this size; none where tmux is missing and not required.
    pub fn open(script: &str, (width, height): (u16, u16)) -> Option<Self> {
        if !tmux_is_here() {
            return None;
        }
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let socket = format!("rumord-test-{}-{number}", std::process::id());
        let terminal = Terminal { socket };
        let (width, height) = (width.to_string(), height.to_string());
        let new = [
            "-f",
            "/dev/null",
            "new-session",
            "-d",
            "-x",
            &width,
            "-y",
            &height,
            script,
        ];
        terminal.tmux(&new);
        Some(terminal)
    }

    /// Runs a tmux command and returns its output.
    pub fn tmux(&self, arguments: &[&str]) -> String {
        let mut tmux = Command::new("tmux");
        tmux.args(["-u", "-L", &self.socket]).args(arguments);
        tmux.env("TERM", "xterm-256color").env_remove("TMUX");
        let output = tmux.output().expect("tmux starts");
        assert!(output.status.success(), "{arguments:?} {output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// The screen contents.
    pub fn screen(&self) -> String {
        self.tmux(&["capture-pane", "-p"])
    }

    /// Waits until the screen is as `wanted`.
    pub fn wait_for(&self, what: &str, wanted: impl Fn(&str) -> bool) -> String {
        let mut last = String::new();
        let begun = Instant::now();
        while begun.elapsed() < BOUND {
            last = self.screen();
            if wanted(&last) {
                return last;
            }
            thread::sleep(Duration::from_millis(50));
        }
        panic!("never {what}:\n{last}");
    }

    /// Presses keys, by tmux's names of them.
    pub fn keys(&self, keys: &[&str]) {
        self.tmux(&[&["send-keys"], keys].concat());
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // It may have ended already.
        let mut tmux = Command::new("tmux");
        let _ = tmux
            .args(["-L", &self.socket, "kill-server"])
            .stderr(Stdio::null())
            .status();
    }
}

fn tmux_is_here() -> bool {
    let ran = Command::new("tmux")
        .arg("-V")
        .stdout(Stdio::null())
        .status();
    let here = ran.is_ok_and(|status| status.success());
    if !here {
        assert!(
            std::env::var_os("RUMORD_REQUIRE_TOOLS").is_none(),
            "RUMORD_REQUIRE_TOOLS is set, and `tmux` is missing (apt-get install tmux)"
        );
        println!("skipped: `tmux` is missing (apt-get install tmux)");
    }
    here
}

/// Whether the `stty -a` output on the screen shows normal terminal modes.
pub fn is_restored(screen: &str) -> bool {
    let is_set = |mode: &&str| screen.split_whitespace().any(|word| word == *mode);
    ["icanon", "echo", "isig"].iter().all(is_set)
}
