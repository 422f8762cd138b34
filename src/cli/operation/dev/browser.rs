//! Opens the web UI in the user's browser.

use std::process::{Command, Stdio};
use std::{io, thread};

use crate::system::host::OPENER;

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
    let (program, package) = OPENER;
    let mut command = Command::new(program);
    command.arg(page).stdin(Stdio::null());
    command.stdout(Stdio::null()).stderr(Stdio::null());

    match command.status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("{program} failed: {status}")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            Err(format!("{program} not found; it is part of {package}"))
        }
        Err(error) => Err(format!("{program}: {error}")),
    }
}
