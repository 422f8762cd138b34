//! Opens the web UI in the user's browser.

use std::process::{Command, ExitStatus, Stdio};
use std::{io, thread};

/// Opens addresses in the browser that the user prefers (Debian package xdg-utils).
const OPENER: &str = "xdg-open";

/// Opens `page` in the background. A failure is only reported on stderr.
pub(super) fn open(page: &str) {
    let page = page.to_owned();
    let watch = move || {
        if let Err(reason) = run(&page) {
            eprintln!("rumord: cannot open the browser ({reason}); open {page} yourself");
        }
    };
    // If this fails, the user can still open the printed URL.
    let _ = thread::Builder::new().name("browser".into()).spawn(watch);
}

fn run(page: &str) -> Result<(), String> {
    let mut command = Command::new(OPENER);
    command.arg(page).stdin(Stdio::null());
    command.stdout(Stdio::null()).stderr(Stdio::null());
    let status = command.status().map_err(|error| describe(&error))?;
    match status.success() {
        true => Ok(()),
        false => Err(failed(status)),
    }
}

fn describe(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::NotFound => format!("{OPENER} not found; it is part of xdg-utils"),
        _ => format!("{OPENER}: {error}"),
    }
}

fn failed(status: ExitStatus) -> String {
    format!("{OPENER} failed: {status}")
}
