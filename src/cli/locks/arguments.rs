//! The command line of `rumord lock`.

use std::ffi::OsString;
use std::num::NonZeroU16;
use std::time::Duration;

use clap::Args;
use serde_json::Value;

use crate::cli::client::Target;
use crate::cli::service::add::InstanceOptions;
use crate::cli::{EXIT_USAGE, Failure, input};
use crate::daemon::locks::lease;
use crate::member::NodeName;

/// The command was not started.
pub(super) const EXIT_NOT_ACQUIRED: u8 = 75;
const SERVICE: &str = "Service";
const AFTER_HELP: &str = "\
The command gets RUMORD_LOCK_NAME and the fencing token RUMORD_LOCK_TOKEN. If the lease cannot be \
renewed, the command and all its descendants get SIGTERM after 80% of the TTL and SIGKILL after 90%.

Exits with the command's status, with 75 if the lock was not acquired, and with 69 if it was lost.

Examples:
  rumord lock backup --wait 0s --min-hold 1m -E 0 -- ./backup.sh
  rumord lock db-primary --service db-primary=5432 -- ./promote-and-run";

// The instance options are shared with `service add`. `--deregister-after` is hidden, because a lock's instance does
// not support it.
/// Arguments of `rumord lock`.
#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP, mut_arg("deregister_after", |flag| flag.hide(true)))]
pub(in crate::cli) struct Arguments {
    #[command(flatten)]
    pub(super) target: Target,
    /// The lock's name
    #[arg(value_parser = lease::parse_name)]
    pub(super) name: String,
    /// Length of the lease, from 5s to 5m; it is renewed while the command runs
    #[arg(long, value_name = "DURATION", default_value = "15s", value_parser = lease::parse_ttl)]
    pub(super) ttl: Duration,
    /// Wait this long for the lock and for the agent; 0s does not wait [default: no limit for the
    /// lock]
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    pub(super) wait: Option<Duration>,
    /// Text for readers of the lock, such as this host's address
    #[arg(long, value_name = "TEXT", value_parser = lease::parse_value)]
    pub(super) value: Option<String>,
    /// Keep the lock for at least this long, even if the command ends earlier
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    pub(super) min_hold: Option<Duration>,
    /// Exit code if somebody else holds the lock; 0 also omits the message
    #[arg(short = 'E', long, value_name = "CODE", default_value_t = EXIT_NOT_ACQUIRED)]
    pub(super) conflict_exit_code: u8,
    // `rumord lock` starts itself twice more. The witness tells whether a signal went to the whole process group, and
    // the guard runs the command and stops it before the lease ends.
    /// Act as the witness process of another `rumord lock`
    #[arg(long, hide = true)]
    pub(super) witness: bool,
    /// Act as the guard process of another `rumord lock`
    #[arg(long, hide = true)]
    pub(super) guard: bool,
    /// The program to run, and its arguments
    #[arg(last = true, required = true)]
    pub(super) command: Vec<OsString>,
    /// Offer an instance of this service while the lock is held
    #[arg(long, value_name = "NAME=PORT", value_parser = service, help_heading = SERVICE)]
    service: Option<(NodeName, NonZeroU16)>,
    #[command(flatten, next_help_heading = SERVICE)]
    instance: InstanceOptions,
}

impl Arguments {
    /// The definition of the service instance that is registered while the lock is held, if `--service` asks for one.
    // Only Linux has the code that runs a command under a lock.
    #[cfg_attr(not(target_os = "linux"), allow(dead_code))]
    pub(super) fn service(&self) -> Result<Option<Value>, Failure> {
        match &self.service {
            Some((name, port)) => self.instance.body(name.as_str(), port.get()).map(Some),
            None if self.instance == InstanceOptions::default() => Ok(None),
            None => Err(Failure::new(
                EXIT_USAGE,
                "the options of an instance need --service NAME=PORT",
            )),
        }
    }
}

fn service(text: &str) -> Result<(NodeName, NonZeroU16), String> {
    let expected = "expected NAME=PORT, such as db-primary=5432";
    let (name, port) = text.split_once('=').ok_or(expected)?;
    let name = name.parse().map_err(|error| format!("{error}"))?;
    Ok((name, port.parse().map_err(|_| expected)?))
}
