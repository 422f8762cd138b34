//! `rumord lock`, `rumord locks` and `rumord voters`.

mod arguments;
mod list;
mod voters;
#[cfg(target_os = "linux")]
mod wrapper;

use clap::Subcommand;

use super::Failure;

#[derive(Subcommand, Debug)]
pub(super) enum Command {
    /// Run a command while holding a cluster-wide lock
    Lock(Box<arguments::Arguments>),
    /// List the held locks
    Locks(list::Arguments),
    /// Show, set up or replace the voters that grant locks
    Voters(voters::Arguments),
}

pub(super) fn run(command: &Command) -> Result<(), Failure> {
    match command {
        Command::Lock(arguments) => wrapper::run(arguments),
        Command::Locks(arguments) => list::run(arguments),
        Command::Voters(arguments) => voters::run(arguments),
    }
}

/// `rumord lock` must find all descendants of its command, to end them before the lease runs out. Only Linux allows
/// that.
#[cfg(not(target_os = "linux"))]
mod wrapper {
    use super::arguments::Arguments;
    use crate::cli::Failure;

    pub(super) fn run(_: &Arguments) -> Result<(), Failure> {
        let message = "`rumord lock` needs Linux, because the command could outlive its lock on this \
                       system; take the lock through the HTTP API or the library instead";
        Err(Failure::new(1, message.to_owned()))
    }
}
