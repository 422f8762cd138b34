//! `rumord lock`, `rumord locks` and `rumord voters`.

mod descendants;
mod guard;
mod holder;
mod link;
mod list;
mod process;
mod signals;
mod voters;
mod waiter;
mod witness;
mod wrapper;

use clap::Subcommand;

use super::Failure;

#[derive(Subcommand, Debug)]
pub(super) enum Command {
    /// Run a command while holding a cluster-wide lock
    Lock(wrapper::Arguments),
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
