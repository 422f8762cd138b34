//! `rumord lock`: holds a lock while a [`guard`] runs the command.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;
use std::{io, thread};

use clap::Args;
use rustix::process::{Pid, Signal, kill_process_group};

use super::holder::{EXIT_NOT_ACQUIRED, Grant, Holder};
use super::link::{Instruction, Link, Report};
use super::{guard, signals};
use crate::cli::client::Target;
use crate::cli::output::print_stderr;
use crate::cli::{Failure, input};
use crate::daemon::locks::lease;

const EXIT_LOST: u8 = 69;
const AFTER_HELP: &str = "\
The command gets RUMORD_LOCK_NAME and the fencing token RUMORD_LOCK_TOKEN. If the lease cannot be \
renewed, the command's process group gets SIGTERM after 80% of the TTL and SIGKILL after 90%.

Exits with the command's status, with 75 if the lock was not acquired, and with 69 if it was lost.

Example: rumord lock backup --wait 0s -- ./backup.sh";

/// Arguments of `rumord lock`.
#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(in crate::cli) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// The lock's name
    #[arg(value_parser = lease::parse_name)]
    name: String,
    /// Length of the lease, from 5s to 5m; it is renewed while the command runs
    #[arg(long, value_name = "DURATION", default_value = "15s", value_parser = lease::parse_ttl)]
    ttl: Duration,
    /// Give up after this long; 0s tries once [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    wait: Option<Duration>,
    /// Text for readers of the lock, such as this host's address
    #[arg(long, value_name = "TEXT", value_parser = lease::parse_value)]
    value: Option<String>,
    /// Act as the guard process of another `rumord lock`
    #[arg(long, hide = true)]
    guard: bool,
    /// The program to run, and its arguments
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

enum Event {
    Acquired(Result<Grant, Failure>),
    ToGuard(Instruction),
    FromGuard(Option<Report>),
}

pub(super) fn run(arguments: &Arguments) -> Result<(), Failure> {
    if arguments.guard {
        return guard::run(&arguments.command).map_err(not_started);
    }
    let holder = Holder::new(arguments.target.client()?, &arguments.name)?;
    let (sender, events) = channel();
    start_holding(arguments, holder.clone(), sender.clone()).map_err(not_started)?;
    let grant = loop {
        match events.recv() {
            Ok(Event::Acquired(grant)) => break grant?,
            Ok(Event::ToGuard(Instruction::Signal(number))) => {
                return Err(Failure::new(
                    u8::try_from(128 + number).unwrap_or(u8::MAX),
                    "",
                ));
            }
            _ => {}
        }
    };
    let outcome = match supervise(arguments, grant, sender, &events) {
        Ok(Some(Report::Exited { code: 0 })) => Ok(()),
        Ok(Some(Report::Exited { code })) => Err(Failure::new(code, "")),
        Ok(Some(Report::NotStarted { code, reason })) => Err(Failure::new(code, reason)),
        Ok(Some(_)) => Err(Failure::new(
            EXIT_LOST,
            "the lease could not be renewed, so the command was stopped; see `rumord voters`",
        )),
        // Nobody has seen the process group empty, so the lock is left to expire.
        Ok(None) => {
            return Err(Failure::new(
                EXIT_LOST,
                "the guard process died, so the command was killed",
            ));
        }
        Err(error) => Err(not_started(error)),
    };
    if !holder.release(grant.token) {
        print_stderr("cannot release the lock; it will expire after its TTL");
    }
    outcome
}

fn not_started(error: io::Error) -> Failure {
    Failure::new(
        EXIT_NOT_ACQUIRED,
        format!("cannot start the command's guard: {error}"),
    )
}

/// Acquires and renews on another thread, so that no request delays a signal.
fn start_holding(arguments: &Arguments, holder: Holder, sender: Sender<Event>) -> io::Result<()> {
    let events = sender.clone();
    let instruct = move |instruction| drop(events.send(Event::ToGuard(instruction)));
    let forward = instruct.clone();
    signals::catch(move |number| forward(Instruction::Signal(number)))?;
    let (ttl, wait) = (arguments.ttl, arguments.wait);
    let value = arguments.value.clone().unwrap_or_default();
    thread::Builder::new().spawn(move || {
        let grant = holder.acquire(ttl, &value, wait);
        let _ = sender.send(Event::Acquired(grant.clone()));
        if let Ok(grant) = grant {
            holder.keep(grant, |lease| instruct(Instruction::Lease(lease)));
            instruct(Instruction::Lost);
        }
    })?;
    Ok(())
}

/// Runs the guard and returns its final report, or `None` if it died. An error means that it was
/// not started.
fn supervise(
    arguments: &Arguments,
    grant: Grant,
    sender: Sender<Event>,
    events: &Receiver<Event>,
) -> io::Result<Option<Report>> {
    let (link, guard_end) = Link::create()?;
    link.send(&Instruction::Lease(grant.lease));
    link.listen(move |report| drop(sender.send(Event::FromGuard(report))))?;
    // This path also works if the binary was upgraded during the wait.
    let mut guard = Command::new("/proc/self/exe")
        .arg0("rumord")
        .args(["lock", "--guard", &arguments.name, "--"])
        .args(&arguments.command)
        .env("RUMORD_LOCK_NAME", &arguments.name)
        .env("RUMORD_LOCK_TOKEN", grant.token.to_string())
        .stdin(guard_end)
        .process_group(0)
        .spawn()?;
    let mut command = None;
    let report = loop {
        match events.recv() {
            Ok(Event::ToGuard(instruction)) => link.send(&instruction),
            Ok(Event::FromGuard(Some(Report::Started { group }))) => command = Pid::from_raw(group),
            Ok(Event::FromGuard(report)) => break report,
            Ok(Event::Acquired(_)) | Err(_) => break None,
        }
    };
    if let (None, Some(group)) = (&report, command) {
        let _ = kill_process_group(group, Signal::KILL);
    }
    let _ = guard.wait();
    Ok(report)
}
