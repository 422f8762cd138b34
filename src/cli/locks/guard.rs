//! The guard process, which runs the command and stops it before its lease ends.
//!
//! The command stays in the wrapper's process group, so terminals and shells treat the two as one
//! job. The guard moves to a session of its own. It needs neither the network nor the wrapper to
//! meet a deadline, so it works if the wrapper or the whole job is killed or stopped.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io;
use std::os::fd::OwnedFd;
use std::process::{Child, Command};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::Duration;

use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitOptions, WaitStatus, setsid, wait};
use signal_hook::iterator::Signals;

use super::descendants::Descendants;
use super::holder::{EXIT_NOT_ACQUIRED, Grant, Holder, Identity, Renewal};
use super::link::{Instruction, Link, Report};
use super::signals::{self, FORWARDED, SUSPENDING};
use crate::cli::client::Target;
use crate::daemon::locks::lease::now;

/// The guard polls, because ordinary timeouts do not count the time in which the host is suspended.
const TICK: Duration = Duration::from_millis(20);
const EXIT_NOT_EXECUTABLE: u8 = 126;
const EXIT_NOT_FOUND: u8 = 127;

pub(super) fn run(target: &Target, command: &[OsString]) -> io::Result<()> {
    // A service manager signals every process, and the guard must outlive the command.
    let mut caught = signals::catch(&FORWARDED)?;
    // Until the command has started, the guard is part of the job.
    let _suspensions = signals::catch(&SUSPENDING)?;
    let (link, stdin) = Link::inherit()?;
    let descendants = Descendants::adopt()?;
    let (sender, instructions) = channel();
    let listener = sender.clone();
    link.listen(move |instruction| drop(listener.send(instruction)))?;
    let (Ok(Some(Instruction::Start(identity, grant))), [program, arguments @ ..]) =
        (instructions.recv(), command)
    else {
        return Ok(());
    };
    let started = match caught.pending().next() {
        Some(number) => Err((signals::exit_code(number), String::new())),
        None if now() >= grant.lease.terminate_at() => Err((
            EXIT_NOT_ACQUIRED,
            "the lease ran out before the command could start; use a longer --ttl".into(),
        )),
        None => spawn(program, arguments, stdin).map_err(|error| {
            let code = match error.kind() {
                io::ErrorKind::NotFound => EXIT_NOT_FOUND,
                _ => EXIT_NOT_EXECUTABLE,
            };
            (code, format!("cannot run {program:?}: {error}"))
        }),
    };
    link.send(&match started {
        Ok(child) => {
            setsid()?;
            let guard = Guard {
                command: Pid::from_child(&child),
                descendants,
                caught,
                received: BTreeSet::new(),
                grant,
                code: None,
                is_interrupted: false,
                kill_at: None,
                stand_in: StandIn {
                    target: target.clone(),
                    identity,
                    sender,
                    running: None,
                },
            };
            guard.supervise(&instructions)
        }
        Err((code, reason)) => Report::NotStarted { code, reason },
    });
    Ok(())
}

/// Like `execvp`, passes a script without a `#!` line to the shell.
fn spawn(program: &OsString, arguments: &[OsString], stdin: OwnedFd) -> io::Result<Child> {
    let mut direct = Command::new(program);
    match direct.args(arguments).stdin(stdin.try_clone()?).spawn() {
        Err(error) if Errno::from_io_error(&error) == Some(Errno::NOEXEC) => {
            let mut shell = Command::new("/bin/sh");
            shell.args(["-c", r#"exec "$0" "$@""#]).arg(program);
            shell.args(arguments).stdin(stdin).spawn()
        }
        result => result,
    }
}

struct Guard {
    command: Pid,
    descendants: Descendants,
    caught: Signals,
    /// Signals that the guard has received itself, and the wrapper has not yet reported.
    received: BTreeSet<i32>,
    grant: Grant,
    /// The command's exit code. Its descendants may still be running.
    code: Option<u8>,
    /// Whether SIGINT or SIGQUIT has arrived, which a shell's background processes ignore.
    is_interrupted: bool,
    /// Set once the command is being stopped. A late renewal does not undo that.
    kill_at: Option<Duration>,
    stand_in: StandIn,
}

impl Guard {
    /// Returns when the command and all its descendants have exited.
    fn supervise(mut self, instructions: &Receiver<Option<Instruction>>) -> Report {
        loop {
            match instructions.recv_timeout(TICK) {
                Ok(Some(Instruction::Lease(lease))) if lease.sent > self.grant.lease.sent => {
                    self.grant.lease = lease;
                }
                Ok(Some(Instruction::Signal { number, to_group })) => {
                    self.forward(number, to_group);
                }
                Ok(Some(Instruction::Lost)) => self.stop(now() + self.grant.lease.ttl / 10),
                Ok(None) => self.stop(Duration::MAX),
                Ok(Some(Instruction::Lease(_) | Instruction::Start(..))) | Err(_) => {}
            }
            if now() >= self.grant.lease.terminate_at() {
                self.stop(Duration::MAX);
            }
            if self.kill_at.is_some_and(|time| now() >= time) {
                self.descendants.kill();
            }
            if !self.reap() {
                return match (self.code, self.kill_at) {
                    (Some(code), None) => Report::Exited { code },
                    _ => Report::Stopped,
                };
            }
            if self.is_interrupted && self.code.is_some() {
                self.is_interrupted = false;
                self.signal(Signal::TERM, None);
            }
        }
    }

    /// Passes a signal on to the processes that its sender has left out.
    fn forward(&mut self, number: i32, to_group: bool) {
        let Some(signal) = Signal::from_named_raw(number) else {
            return;
        };
        self.is_interrupted |= [Signal::INT, Signal::QUIT].contains(&signal);
        self.received.extend(self.caught.pending());
        match (to_group, self.received.remove(&number)) {
            // The sender reached beyond the session, so it has signalled every process.
            (true, true) => {}
            (true, false) => self.signal(signal, Some(self.descendants.root.group)),
            (false, _) => self.signal(signal, None),
        }
    }

    /// Sends SIGTERM, and schedules SIGKILL for no later than `latest`.
    fn stop(&mut self, latest: Duration) {
        if self.kill_at.is_none() {
            self.kill_at = Some(latest.min(self.grant.lease.kill_at()));
            self.stand_in.stop();
            self.signal(Signal::TERM, None);
        }
    }

    /// This wakes stopped processes, so it does nothing once they are due to be killed.
    fn signal(&self, signal: Signal, except_group: Option<i32>) {
        if now() < self.kill_at.unwrap_or(self.grant.lease.kill_at()) {
            self.descendants
                .signal(signal, |process| Some(process.group) != except_group);
        }
    }

    /// Collects the changes of all children. Returns whether any child is left.
    fn reap(&mut self) -> bool {
        loop {
            match wait(WaitOptions::NOHANG | WaitOptions::UNTRACED | WaitOptions::CONTINUED) {
                Ok(Some((pid, status))) if pid == self.command && self.code.is_none() => {
                    self.on_change(status);
                }
                Ok(Some(_)) => {}
                result => return !matches!(result, Err(Errno::CHILD)),
            }
        }
    }

    fn on_change(&mut self, status: WaitStatus) {
        let exited = status.exit_status().and_then(|code| code.try_into().ok());
        self.code = exited.or(status.terminating_signal().map(signals::exit_code));
        // A command that succeeds has handled the interrupt.
        self.is_interrupted &= self.code != Some(0);
        let stopped_by = status.stopping_signal();
        if stopped_by.is_some_and(|it| SUSPENDING.contains(&it)) && self.kill_at.is_none() {
            self.stand_in.start(self.grant);
        } else {
            self.stand_in.stop();
        }
    }
}

/// Renews the lease while the job, and with it the wrapper, is suspended at a terminal.
struct StandIn {
    target: Target,
    identity: Identity,
    sender: Sender<Option<Instruction>>,
    /// The renewing thread ends when this is dropped.
    running: Option<Arc<()>>,
}

impl StandIn {
    /// If renewing fails, the lease runs out as usual.
    fn start(&mut self, grant: Grant) {
        let running = Arc::downgrade(self.running.insert(Arc::new(())));
        let (target, identity) = (self.target.clone(), self.identity.clone());
        let sender = self.sender.clone();
        let _ = thread::Builder::new().spawn(move || {
            let holder = target.can_reread().then(|| Holder::new(target, identity));
            let Some(Ok(mut holder)) = holder else {
                return;
            };
            let renewals = holder.renewals(grant);
            for renewal in renewals.take_while(|_| running.strong_count() > 0) {
                let _ = sender.send(Some(match renewal {
                    Renewal::Renewed(lease) => Instruction::Lease(lease),
                    Renewal::Lost => Instruction::Lost,
                    Renewal::Failed(_) => continue,
                }));
            }
        });
    }

    fn stop(&mut self) {
        self.running = None;
    }
}
