//! A progress line on stderr, shown only on a terminal.

use std::io::{IsTerminal, Write};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use std::{io, thread};

use crate::cli::output::escape;

/// Refresh interval. Operations that finish sooner show no progress.
const PERIOD: Duration = Duration::from_secs(1);
/// Goes to the beginning of the line and clears it.
const CLEAR: &str = "\r\u{1b}[K";

/// Shows a progress message until dropped.
pub(crate) struct Progress(Option<(Sender<String>, JoinHandle<()>)>);

impl Progress {
    /// Starts with the message `message`.
    pub(crate) fn start(message: impl Into<String>) -> Self {
        if !io::stderr().is_terminal() {
            return Progress(None);
        }
        let (sender, receiver) = channel();
        let message = message.into();
        let tick = move || show(message, &receiver, write);
        // If the thread cannot start, no progress is shown.
        let ticker = thread::Builder::new().name("progress".into()).spawn(tick);
        Progress(ticker.ok().map(|ticker| (sender, ticker)))
    }

    /// Whether progress is being displayed.
    pub(crate) fn is_shown(&self) -> bool {
        self.0.is_some()
    }

    /// Replaces the message.
    pub(crate) fn set_message(&self, message: impl Into<String>) {
        if let Some((sender, _)) = &self.0 {
            // Progress is cosmetic, so errors are ignored.
            let _ = sender.send(message.into());
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some((sender, ticker)) = self.0.take() {
            drop(sender);
            // Clear the line before anything else is printed.
            let _ = ticker.join();
        }
    }
}

/// Writes the latest message once per period, and clears the line when the sender of the `updates` is gone.
fn show(mut message: String, updates: &Receiver<String>, mut write: impl FnMut(&str)) {
    let started = Instant::now();
    let mut printed = false;
    // An update must not postpone the next line, because some callers send several per period.
    let mut due = started + PERIOD;
    loop {
        match updates.recv_timeout(due.saturating_duration_since(Instant::now())) {
            Ok(next) => message = next,
            Err(RecvTimeoutError::Timeout) => {
                printed = true;
                due = Instant::now() + PERIOD;
                write(&line(&message, started.elapsed()));
            }
            Err(RecvTimeoutError::Disconnected) => break,
        }
    }
    if printed {
        write(CLEAR);
    }
}

fn line(message: &str, elapsed: Duration) -> String {
    format!(
        "{CLEAR}rumord: {}, {} s",
        escape(message),
        elapsed.as_secs()
    )
}

fn write(text: &str) {
    let mut stderr = io::stderr().lock();
    // Progress is cosmetic, so errors are ignored.
    let _ = stderr
        .write_all(text.as_bytes())
        .and_then(|()| stderr.flush());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frequent_updates_do_not_keep_the_line_from_appearing() {
        let (updates, received) = channel();
        let (written, lines) = channel();
        thread::spawn(move || {
            show("old".into(), &received, |text| {
                drop(written.send(text.to_owned()))
            })
        });
        support::poll("a line", || {
            updates.send("new".into()).unwrap();
            lines.try_iter().find(|line| line.contains("new"))
        });
    }

    #[test]
    fn a_line_overwrites_the_last_and_shows_elapsed_time() {
        let text = line("n\u{1b}3 has not answered", Duration::from_millis(3900));
        assert_eq!(text, "\r\u{1b}[Krumord: n\\u{1b}3 has not answered, 3 s");
    }
}
