//! `rumord lock`: holds a lock while a [`guard`] runs the command.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;
use std::{env, io, thread};

use clap::Args;
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM};
use signal_hook::low_level::emulate_default_handler;

use super::descendants::Descendants;
use super::holder::{EXIT_NOT_ACQUIRED, Holder, Identity, Renewal};
use super::link::{Instruction, Link, OWN_PROGRAM, Report};
use super::signals::{self, Burst, Latest, TERMINATING};
use super::waiter::{Refusal, Waiter};
use super::witness::Witness;
use super::{guard, witness};
use crate::cli::client::Target;
use crate::cli::output::print_stderr;
use crate::cli::{Failure, input};
use crate::daemon::locks::lease::{self, Grant, now};

const EXIT_LOST: u8 = 69;
const AFTER_HELP: &str = "\
The command gets RUMORD_LOCK_NAME and the fencing token RUMORD_LOCK_TOKEN. If the lease cannot be \
renewed, the command and all its descendants get SIGTERM after 80% of the TTL and SIGKILL after 90%.

Exits with the command's status, with 75 if the lock was not acquired, and with 69 if it was lost.

Example for cron: rumord lock backup --wait 0s --min-hold 1m -E 0 -- ./backup.sh";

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
    /// Wait this long for the lock and for the agent; 0s tries once [default: no limit for the
    /// lock]
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    wait: Option<Duration>,
    /// Text for readers of the lock, such as this host's address
    #[arg(long, value_name = "TEXT", value_parser = lease::parse_value)]
    value: Option<String>,
    /// Keep the lock for at least this long, even if the command ends earlier
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    min_hold: Option<Duration>,
    /// Exit code if somebody else holds the lock; 0 also omits the message
    #[arg(short = 'E', long, value_name = "CODE", default_value_t = EXIT_NOT_ACQUIRED)]
    conflict_exit_code: u8,
    /// Act as the witness process of another `rumord lock`
    #[arg(long, hide = true)]
    witness: bool,
    /// Act as the guard process of another `rumord lock`
    #[arg(long, hide = true)]
    guard: bool,
    /// The program to run, and its arguments
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

enum Event {
    Acquired(Box<Holder>, Result<Grant, Refusal>),
    Renewal(Renewal),
    Signals(Burst),
    FromGuard(Option<Report>),
}

pub(super) fn run(arguments: &Arguments) -> Result<(), Failure> {
    if arguments.guard {
        return guard::run(&arguments.target, &arguments.command).map_err(not_started);
    }
    if arguments.witness {
        return witness::run().map_err(not_started);
    }
    let (sender, events) = channel();
    let listener = sender.clone();
    let signal = signals::watch(move |burst| drop(listener.send(Event::Signals(burst))));
    let mut wrapper = Wrapper {
        arguments,
        signal: signal.map_err(not_started)?,
        sender,
        events,
        renewal_problem: None,
        forwarded: BTreeSet::new(),
    };
    let outcome = wrapper.run();
    let code = outcome.as_ref().err().map(|failure| failure.code);
    // After Ctrl-C, a shell ends its script or loop only if the child died from the signal.
    if wrapper.signal.get() == Some(SIGINT) && code == Some(signals::exit_code(SIGINT)) {
        let _ = emulate_default_handler(SIGINT);
    }
    outcome
}

fn not_started(error: io::Error) -> Failure {
    Failure::new(
        EXIT_NOT_ACQUIRED,
        format!("cannot start the command: {error}"),
    )
}

/// Whether a signal counts as the reason why the command has exited with `code`.
fn has_ended(signal: i32, code: u8) -> bool {
    match signal {
        SIGTERM => true,
        SIGINT | SIGQUIT => code != 0,
        SIGHUP => code == signals::exit_code(SIGHUP),
        _ => false,
    }
}

struct Wrapper<'a> {
    arguments: &'a Arguments,
    signal: Latest,
    sender: Sender<Event>,
    events: Receiver<Event>,
    /// Why the last renewal failed.
    renewal_problem: Option<String>,
    /// The signals that arrived while the command ran.
    forwarded: BTreeSet<i32>,
}

impl Wrapper<'_> {
    fn run(&mut self) -> Result<(), Failure> {
        let (holder, grant) = self.acquire()?;
        let acquired = now();
        let outcome = match self.supervise(&holder, grant) {
            Ok(Report::Exited { code }) => {
                if !self.forwarded.iter().any(|number| has_ended(*number, code)) {
                    let hold = self.arguments.min_hold.unwrap_or_default();
                    self.hold_until(acquired.saturating_add(hold));
                }
                match code {
                    0 => Ok(()),
                    code => Err(Failure::new(code, "")),
                }
            }
            Ok(Report::NotStarted { code, reason }) => Err(Failure::new(code, reason)),
            Ok(Report::Stopped) => {
                let cause = self.renewal_problem.as_deref().unwrap_or(
                    "the agent did not answer in time, or `rumord lock` was paused; see `rumord \
                     voters`",
                );
                let message =
                    format!("the lease could not be renewed, so the command was stopped: {cause}");
                Err(Failure::new(EXIT_LOST, message))
            }
            Err(failure) => Err(failure),
        };
        holder.release(grant.token);
        outcome
    }

    /// Fails with the status of a signal, if one has arrived.
    fn check_signal(&self) -> Result<(), Failure> {
        match self.signal.get() {
            Some(number) => Err(Failure::new(signals::exit_code(number), "")),
            None => Ok(()),
        }
    }

    /// Waits on another thread, so that a second signal can abandon a request that hangs.
    fn acquire(&self) -> Result<(Holder, Grant), Failure> {
        let arguments = self.arguments;
        let identity = Identity {
            name: arguments.name.clone(),
            id: lease::new_holder().map_err(not_started)?,
        };
        let holder = Box::new(Holder::new(&arguments.target, identity)?);
        let (ttl, wait) = (arguments.ttl, arguments.wait);
        let value = arguments.value.clone().unwrap_or_default();
        let (sender, signal) = (self.sender.clone(), self.signal.clone());
        let waiting = thread::Builder::new().spawn(move || {
            let result = Waiter::new(&holder, ttl, &value, wait, &signal).acquire();
            let _ = sender.send(Event::Acquired(holder, result));
        });
        waiting.map_err(not_started)?;
        let mut was_signalled = false;
        let refusal = loop {
            match self.events.recv() {
                Ok(Event::Acquired(holder, Ok(grant))) => return Ok((*holder, grant)),
                Ok(Event::Acquired(_, Err(refusal))) => break refusal,
                _ if was_signalled => self.check_signal()?,
                _ => was_signalled = true,
            }
        };
        self.check_signal()?;
        let message = format!("not acquired: {}", refusal.reason());
        Err(match (refusal, arguments.conflict_exit_code) {
            (Refusal::Held(_), 0) => Failure::new(0, ""),
            (Refusal::Held(_), code) => Failure::new(code, message),
            _ => Failure::new(EXIT_NOT_ACQUIRED, message),
        })
    }

    /// Renews the lease and runs the guard. No process of the command is left afterwards.
    fn supervise(&mut self, holder: &Holder, grant: Grant) -> Result<Report, Failure> {
        self.check_signal()?;
        self.start_renewing(holder.clone(), grant)
            .map_err(not_started)?;
        let descendants = Descendants::adopt().map_err(not_started)?;
        let (link, guard_end) = Link::create().map_err(not_started)?;
        let sender = self.sender.clone();
        link.listen(move |report| drop(sender.send(Event::FromGuard(report))))
            .map_err(not_started)?;
        let mut guard = Command::new(OWN_PROGRAM)
            .arg0("rumord")
            .args(["lock", "--guard"])
            .args(env::args_os().skip(2))
            .env("RUMORD_LOCK_NAME", &self.arguments.name)
            .env("RUMORD_LOCK_TOKEN", grant.token.to_string())
            .stdin(guard_end)
            .spawn()
            .map_err(not_started)?;
        // Without a witness, the command may get a signal twice.
        let witness = Witness::start().ok();
        let report = self.check_signal().and_then(|()| {
            link.send(&Instruction::Start(holder.identity.clone(), grant));
            let message = "the guard process died, so the command was killed";
            self.relay(&link, witness)
                .ok_or_else(|| Failure::new(EXIT_LOST, message))
        });
        if report.is_err() {
            descendants.kill_and_wait();
        }
        let _ = guard.wait();
        report
    }

    fn start_renewing(&self, holder: Holder, grant: Grant) -> io::Result<()> {
        let sender = self.sender.clone();
        thread::Builder::new().spawn(move || {
            for renewal in holder.renewals(grant) {
                let _ = sender.send(Event::Renewal(renewal));
            }
        })?;
        Ok(())
    }

    /// Passes renewals and signals to the guard. Returns its report, or `None` if it died.
    fn relay(&mut self, link: &Link, mut witness: Option<Witness>) -> Option<Report> {
        loop {
            match self.events.recv().ok()? {
                Event::Renewal(Renewal::Renewed(lease)) => {
                    self.renewal_problem = None;
                    link.send(&Instruction::Lease(lease));
                }
                Event::Renewal(Renewal::Failed(cause)) => self.renewal_problem = Some(cause),
                Event::Renewal(Renewal::Lost) => {
                    self.renewal_problem
                        .get_or_insert_with(|| "the voters report that it has ended".into());
                    link.send(&Instruction::Lost);
                }
                Event::Signals(Burst { numbers, sent }) => {
                    let seen = witness.as_mut().and_then(|witness| witness.ask().ok());
                    witness.take_if(|_| seen.is_none());
                    for number in numbers {
                        self.forwarded.insert(number);
                        let to_group = seen.unwrap_or_default().contains(number);
                        link.send(&Instruction::Signal {
                            number,
                            to_group,
                            sent,
                        });
                    }
                }
                Event::FromGuard(report) => return report,
                Event::Acquired(..) => {}
            }
        }
    }

    /// Returns at `end`, or earlier if the lease is lost or a signal asks the job to end.
    fn hold_until(&self, end: Duration) {
        let ends_hold = |number: &i32| *number == SIGHUP || TERMINATING.contains(number);
        while now() < end {
            match self.events.recv_timeout(end.saturating_sub(now())) {
                Ok(Event::Signals(burst)) if burst.numbers.iter().any(ends_hold) => return,
                Ok(Event::Renewal(Renewal::Lost)) => {
                    return print_stderr(
                        "the lock was lost after the command, before --min-hold ended",
                    );
                }
                _ => {}
            }
        }
    }
}
