//! Terminals for tests, which tmux provides.

use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use crate::{BOUND, Dir, Run, tools};

/// A shell on a private tmux server, which stops on drop.
pub struct Terminal {
    /// Holds the server's socket.
    dir: Dir,
}

impl Terminal {
    /// Runs `script` on a terminal of this size. It needs `tmux`.
    pub fn open(script: &str, (width, height): (u16, u16)) -> Self {
        tools::require("tmux");
        let terminal = Terminal { dir: Dir::new() };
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
        terminal
    }

    /// Runs a tmux command and returns its output.
    pub fn tmux(&self, arguments: &[&str]) -> String {
        let mut tmux = Command::new("tmux");
        tmux.args(["-u", "-S", &self.dir.path("socket")])
            .args(arguments);
        tmux.env("TERM", "xterm-256color").env_remove("TMUX");
        let output = tmux.run();
        assert!(output.status.success(), "{arguments:?} {output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// The screen contents.
    pub fn screen(&self) -> String {
        self.tmux(&["capture-pane", "-p"])
    }

    /// Waits until the screen satisfies `wanted`.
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
        panic!("timed out waiting for {what}:\n{last}");
    }

    /// Presses keys, given by their tmux names.
    pub fn keys(&self, keys: &[&str]) {
        self.tmux(&[&["send-keys"], keys].concat());
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // The server may have exited already.
        let mut tmux = Command::new("tmux");
        tmux.args(["-S", &self.dir.path("socket"), "kill-server"])
            .succeeds();
    }
}

/// Whether the `stty -a` output on the screen shows normal terminal modes.
pub fn is_restored(screen: &str) -> bool {
    let is_set = |mode: &&str| screen.split_whitespace().any(|word| word == *mode);
    ["icanon", "echo", "isig"].iter().all(is_set)
}
