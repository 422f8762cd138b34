//! `rumord lock`: holds a lock while a command runs.
//!
//! This process, the wrapper, acquires the lock and renews its lease. It starts two more. The [`guard`] runs the
//! command, and stops it before the lease ends even if the wrapper has died. The [`witness`] tells whether a signal
//! went to the whole process group, or to the wrapper alone.
//!
//! The *job* is the wrapper's process group, which a shell interrupts or suspends as a whole. Points in time are
//! `Duration`s since boot, from `lease::now`.
//!
//! A request times out after 8 s. If the agent hangs, the last request for the lock can therefore exceed `--wait` by
//! that much, and each attempt to release the lock can take as long.

mod descendants;
mod guard;
mod holder;
mod link;
mod signals;
mod waiter;
mod witness;

use std::collections::BTreeSet;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;
use std::{env, io, thread};

use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM};
use signal_hook::low_level::emulate_default_handler;

use self::descendants::Descendants;
use self::holder::{Holder, Identity, Renewal};
use self::link::{Instruction, Link, OWN_PROGRAM, Report};
use self::signals::{Burst, Latest, TERMINATING};
use self::waiter::{Refusal, Waiter};
use self::witness::Witness;
use super::arguments::{Arguments, EXIT_NOT_ACQUIRED};
use crate::cli::Failure;
use crate::cli::output::print_stderr;
use crate::cli::service::add::with_flag_name;
use crate::daemon::locks::lease::{self, Grant, now};

/// The lock was lost while the command ran.
const EXIT_LOST: u8 = 69;

/// A message from one of the wrapper's other threads to its main thread.
enum Event {
    Acquired(Box<Holder>, Result<Grant, Refusal>),
    Renewal(Renewal),
    Signals(Burst),
    /// `None` means that the guard has closed the link.
    FromGuard(Option<Report>),
}

pub(super) fn run(arguments: &Arguments) -> Result<(), Failure> {
    // The guard and the witness are this program again, with a hidden flag.
    if arguments.guard {
        // If the guard is told which agent to ask (the target), it renews the lease while the job is suspended, as by
        // Ctrl-Z. With `--service` it is not told, because a suspended job serves nobody, and the service must move to
        // the next holder.
        let target = arguments.service()?.is_none().then_some(&arguments.target);
        return guard::run(target, &arguments.command).map_err(not_started);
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
    // After Ctrl-C, a shell ends its script or loop only if its child died from the signal. An exit code that merely
    // stands for SIGINT is not enough, so this process raises the signal itself.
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

/// Whether a signal counts as the reason why the command has exited with `code`. If so, `--min-hold` does not apply.
///
/// SIGTERM always counts. SIGINT and SIGQUIT count only if the command failed, because it may have handled them and
/// finished its work. SIGHUP often only asks for a reload, so it counts only if it killed the command.
fn has_ended_command(signal: i32, code: u8) -> bool {
    match signal {
        SIGTERM => true,
        SIGINT | SIGQUIT => code != 0,
        SIGHUP => code == signals::exit_code(SIGHUP),
        _ => false,
    }
}

struct Wrapper<'a> {
    arguments: &'a Arguments,
    /// The signal that this process received last, if any.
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
                let was_interrupted = self
                    .forwarded
                    .iter()
                    .any(|&signal| has_ended_command(signal, code));
                let hold_end = acquired.saturating_add(self.arguments.min_hold.unwrap_or_default());
                if !was_interrupted && now() < hold_end {
                    // The lock stays for `--min-hold`, but nothing is left to serve the instance of `--service`.
                    holder.withdraw_service(grant.token);
                    self.hold_until(hold_end);
                }
                match code {
                    0 => Ok(()),
                    // An empty message is not printed, so this only passes on the exit code.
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

    /// Waits for the lock on another thread, so that a second signal can abandon a request that hangs.
    fn acquire(&self) -> Result<(Holder, Grant), Failure> {
        let arguments = self.arguments;
        let identity = Identity {
            name: arguments.name.clone(),
            id: lease::new_holder().map_err(not_started)?,
        };
        let holder = Box::new(Holder::new(
            &arguments.target,
            identity,
            arguments.service()?,
        )?);

        let ttl = arguments.ttl;
        let wait = arguments.wait;
        let value = arguments.value.clone().unwrap_or_default();
        let sender = self.sender.clone();
        let signal = self.signal.clone();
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
                // Any other event is a signal. The first lets the waiting thread finish, so that a grant can still be
                // released. The second makes this process exit at once.
                _ if was_signalled => self.check_signal()?,
                _ => was_signalled = true,
            }
        };

        self.check_signal()?;
        // If the agent has refused a field of the service's check, the message names the flag instead.
        let reason = with_flag_name(Failure::new(EXIT_NOT_ACQUIRED, refusal.reason())).message;
        let message = format!("not acquired: {reason}");
        let failure = match (refusal, arguments.conflict_exit_code) {
            // With `--conflict-exit-code 0`, a held lock is no failure and needs no message.
            (Refusal::Held(_), 0) => Failure::new(0, ""),
            (Refusal::Held(_), code) => Failure::new(code, message),
            _ => Failure::new(EXIT_NOT_ACQUIRED, message),
        };
        Err(failure)
    }

    /// Renews the lease and runs the guard. No process of the command is left afterwards.
    fn supervise(&mut self, holder: &Holder, grant: Grant) -> Result<Report, Failure> {
        self.check_signal()?;
        self.start_renewing(holder.clone(), grant)
            .map_err(not_started)?;

        // If the guard dies, this process inherits the command's processes and kills them.
        let descendants = Descendants::adopt().map_err(not_started)?;
        let (link, guard_end) = Link::create().map_err(not_started)?;
        let sender = self.sender.clone();
        link.listen(move |report| drop(sender.send(Event::FromGuard(report))))
            .map_err(not_started)?;

        // The guard gets the arguments that follow `rumord lock`.
        let mut guard = Command::new(OWN_PROGRAM)
            .arg0("rumord")
            .args(["lock", "--guard"])
            .args(env::args_os().skip(2))
            .env("RUMORD_LOCK_NAME", &self.arguments.name)
            .env("RUMORD_LOCK_TOKEN", grant.token.to_string())
            .stdin(guard_end)
            .spawn()
            .map_err(not_started)?;

        // The witness is optional. Without it, a signal to the whole job is forwarded too, so the command may get it
        // twice.
        let witness = Witness::start(grant.lease.ttl).ok();
        let report = self.check_signal().and_then(|()| {
            link.send(&Instruction::Start(holder.identity.clone(), grant));
            let message = "the guard process died, so the command was killed";
            self.relay(&link, witness)
                .ok_or_else(|| Failure::new(EXIT_LOST, message))
        });

        // Without a report from the guard, processes of the command may still be running.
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
                    // A witness that has failed is dropped, because its late answer would be taken for the next one.
                    if seen.is_none() {
                        witness = None;
                    }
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
