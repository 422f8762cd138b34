//! Progress on stderr: a temporary bar on terminals, and occasional lines elsewhere.

use std::fmt;
use std::io::Write;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressFinish, ProgressState, ProgressStyle};

use crate::engine::odometer;

const TEMPLATE: &str = "{prefix} [{bar:30}] {percent} %, {elapsed} elapsed, {eta} left{simulated}";
/// The bar's refresh interval.
const TICK: Duration = Duration::from_secs(1);
/// The interval between progress lines if stderr is no terminal. Shorter commands print none.
const LINE_INTERVAL: Duration = Duration::from_secs(10);

/// The progress of a command.
pub struct Progress {
    bar: ProgressBar,
    /// Dropping this ends the thread that prints lines.
    _line_printer: Option<Sender<()>>,
}

impl Progress {
    /// Starts showing the progress of `command` through `total` units of work.
    pub fn of(command: &'static str, total: u64) -> Self {
        let style = ProgressStyle::with_template(TEMPLATE).expect("a test reads the template");
        let style = style.with_key(
            "simulated",
            |_: &ProgressState, out: &mut dyn fmt::Write| {
                _ = out.write_str(&simulated());
            },
        );
        let bar = ProgressBar::new(total)
            .with_style(style.progress_chars("=> "))
            .with_prefix(command)
            .with_finish(ProgressFinish::AndClear);

        let line_printer = if bar.is_hidden() {
            Some(print_lines(bar.clone(), LINE_INTERVAL, std::io::stderr()))
        } else {
            bar.enable_steady_tick(TICK);
            None
        };
        Progress {
            bar,
            _line_printer: line_printer,
        }
    }

    /// Counts finished units of work.
    pub fn advance(&self, units: u64) {
        self.bar.inc(units);
    }

    /// Hides the bar while `write` writes to what may be the same terminal.
    pub fn suspend<R>(&self, write: impl FnOnce() -> R) -> R {
        self.bar.suspend(write)
    }
}

/// The simulated time, which also advances within a single long run. Model checks have none.
fn simulated() -> String {
    match odometer::seconds() {
        0 => String::new(),
        seconds => format!(", {seconds} s simulated"),
    }
}

/// Writes the state of `bar` once per `interval`, until the returned sender is dropped.
fn print_lines(
    bar: ProgressBar,
    interval: Duration,
    mut out: impl Write + Send + 'static,
) -> Sender<()> {
    let (keep_printing, stopped) = mpsc::channel();
    thread::spawn(move || {
        while stopped.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
            let percent = 100 * bar.position() / bar.length().unwrap_or(0).max(1);
            let line = format!(
                "progress: {} is {} % done after {} s{}\n",
                bar.prefix(),
                percent.min(100),
                bar.elapsed().as_secs(),
                simulated()
            );
            if out.write_all(line.as_bytes()).is_err() {
                return;
            }
        }
    });
    keep_printing
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};

    use super::*;

    #[test]
    fn a_pipe_gets_lines_until_the_command_ends() {
        let progress = Progress::of("detect", 8);
        progress.advance(2);
        assert_eq!(progress.suspend(|| "written"), "written");
        let (reader, writer) = std::io::pipe().unwrap();
        let keep_printing = print_lines(progress.bar.clone(), Duration::from_millis(1), writer);
        let mut lines = BufReader::new(reader).lines().map(Result::unwrap);
        let first = lines.next().unwrap();
        assert!(first.starts_with("progress: detect is 25 % done after "));
        progress.advance(2);
        assert!(lines.any(|line| line.contains(" 50 % ")));
        drop(keep_printing);
        assert!(lines.all(|line| line.contains(" 50 % ")));
    }
}
