//! `rumord reload`: reloads the agent's configuration and reports the result.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, ValueHint};
use serde_json::{Value, json};

use crate::api::Reload;
use crate::cli::client::requests::read;
use crate::cli::client::{Request, Target, local};
use crate::cli::output::{Format, escape, print_stderr, show};
use crate::cli::{EXIT_FAILED, EXIT_UNREACHABLE, Failure};
use crate::daemon::socket;

/// Maximum wait for the result. A changed key file makes the agent query all members.
const RESULT_WAIT: Duration = Duration::from_secs(60);

const AFTER_HELP: &str = "\
This has the effect of SIGHUP, but exits with 1 if a file is invalid or a setting cannot be \
applied. Settings that need a restart are listed as a warning.";

/// Arguments of `rumord reload`.
#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Use the socket at the agent's RUMORD_RELOAD_SOCKET instead of HTTP. It needs no token, and
    /// accepts only root and the agent's user
    #[arg(long, value_name = "PATH", value_hint = ValueHint::FilePath, conflicts_with = "http")]
    socket: Option<PathBuf>,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// Reloads the agent and waits for the result.
pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let body = match &arguments.socket {
        Some(path) => over_socket(path)?,
        None => over_http(&arguments.target)?,
    };
    let result: Reload = read(&body)?;
    if let Some(failure) = result.failure() {
        return Err(Failure::new(EXIT_FAILED, escape(&failure)));
    }

    for warning in &result.warnings {
        print_stderr(&format!("warning: {}", escape(warning)));
    }
    if !result.needs_restart.is_empty() {
        let settings = escape(&result.needs_restart.join(", "));
        print_stderr(&format!("warning: restart the agent to apply {settings}"));
    }
    show(arguments.format, &body, |_| "reloaded\n".to_owned())
}

fn over_socket(path: &Path) -> Result<Value, Failure> {
    local::ask(path, socket::RELOAD, RESULT_WAIT).map_err(|error| {
        let cause = match error.kind() {
            // A socket's read timeout has this kind on Unix.
            io::ErrorKind::WouldBlock => "in time; check the agent's log".to_owned(),
            io::ErrorKind::UnexpectedEof => {
                "before the agent closed the connection; it may be stopping".to_owned()
            }
            _ => format!(
                "({error}); check that the agent runs with this RUMORD_RELOAD_SOCKET, and that \
                 you are root or its user"
            ),
        };
        let message = format!("no result from {} {cause}", path.display());
        Failure::new(EXIT_UNREACHABLE, escape(&message))
    })
}

fn over_http(target: &Target) -> Result<Value, Failure> {
    let answer = target
        .client()?
        .send(Request::post("/v1/reload", &json!({}), RESULT_WAIT))?;
    if matches!(answer.status, 401 | 403) {
        let message = format!(
            "{}. To reload without HTTP, pass --socket with the agent's {}, or send the agent SIGHUP",
            answer.problem(),
            socket::VARIABLE
        );
        return Err(Failure::new(EXIT_FAILED, message));
    }
    Ok(answer.done()?.body)
}
