//! The guard process, which runs the command and stops it before its lease ends.
//!
//! The wrapper is the `rumord lock` process that the user started, and it renews the lease. The command stays in the
//! wrapper's process group, so terminals and shells treat the two as one job. The guard moves to a session of its own.
//! It needs neither the network nor the wrapper to meet a deadline, so it works if the wrapper or the whole job is
//! killed or stopped.
//!
//! The lease is due for renewal after 20 % of its TTL (`renew_at`). Without a renewal, the command gets SIGTERM at 80 %
//! (`terminate_at`) and SIGKILL at 90 % (`kill_at`). Points in time are `Duration`s since boot.

use std::cell::OnceCell;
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
use super::holder::{Holder, Identity, Renewal, print_later};
use super::link::{Instruction, Link, Report};
use super::signals::{self, FORWARDED, SUSPENDING, TERMINATING};
use crate::cli::client::Target;
use crate::cli::locks::arguments::EXIT_NOT_ACQUIRED;
use crate::daemon::locks::lease::{Grant, now};
use crate::system::host::Process;

/// The guard polls, because ordinary timeouts do not count the time in which the host is suspended.
const TICK: Duration = Duration::from_millis(20);
/// How long descendants may outlive the command before the user is told that they keep the lock held.
const STRAGGLER_TIME: Duration = Duration::from_secs(1);
// These are the exit codes that shells use.
const EXIT_NOT_EXECUTABLE: u8 = 126;
const EXIT_NOT_FOUND: u8 = 127;

/// Runs `command` once the wrapper says so, and reports its end.
///
/// While the job is suspended, as by Ctrl-Z, the guard renews the lease at `target`. Without one, the lease runs out.
pub(super) fn run(target: Option<&Target>, command: &[OsString]) -> io::Result<()> {
    // A service manager signals every process, and the guard must outlive the command.
    let mut caught = signals::catch(&FORWARDED)?;
    // Until the command has started, the guard is in the job's process group, and must not be suspended with it.
    let _suspensions = signals::catch(&SUSPENDING)?;

    // The link is the socket to the wrapper. The wrapper's own stdin arrives through it, for the command.
    let (link, stdin) = Link::inherit()?;
    let descendants = Descendants::adopt()?;
    let (sender, instructions) = channel();
    let listener = sender.clone();
    link.listen(move |instruction| drop(listener.send(instruction)))?;

    let (Ok(Some(Instruction::Start(identity, grant))), [program, arguments @ ..]) =
        (instructions.recv(), command)
    else {
        // The wrapper has gone without sending `Start`.
        return Ok(());
    };

    // The command is not started if a signal has arrived, or the lease has run out, since the wrapper sent `Start`.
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

    let report = match started {
        Ok(child) => {
            // The guard leaves the job only now, so that the command has inherited the wrapper's group.
            setsid()?;
            let command = Pid::from_child(&child);
            let guard = Guard {
                command,
                command_group: descendants.id_of(command),
                job: Job {
                    guard: descendants.root,
                    witnesses: OnceCell::new(),
                },
                descendants,
                caught,
                received: BTreeSet::new(),
                grant,
                code: None,
                explain_at: None,
                interrupt: None,
                kill_at: None,
                stand_in: StandIn {
                    target: target.cloned(),
                    identity,
                    sender,
                    running: None,
                },
            };
            guard.supervise(&instructions)
        }
        Err((code, reason)) => Report::NotStarted { code, reason },
    };
    link.send(&report);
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
    /// The id that the command's process group gets if the command creates one for itself, as `timeout` does.
    command_group: Option<i32>,
    job: Job,
    descendants: Descendants,
    caught: Signals,
    /// Signals that the guard has received itself, and the wrapper has not yet reported.
    received: BTreeSet<i32>,
    grant: Grant,
    /// The command's exit code. Its descendants may still be running.
    code: Option<u8>,
    /// The time at which to tell the user that descendants keep the lock held after the command has exited.
    explain_at: Option<Duration>,
    /// The latest SIGINT or SIGQUIT, and the time at which it was sent to the command. A shell's background processes
    /// ignore these two signals, so `end_interrupted_descendants` has to end them.
    interrupt: Option<(i32, Duration)>,
    /// The time for SIGKILL. It is set once the command is being stopped, and a late renewal does not undo that.
    kill_at: Option<Duration>,
    stand_in: StandIn,
}

impl Guard {
    /// Returns when the command and all its descendants have exited.
    fn supervise(mut self, instructions: &Receiver<Option<Instruction>>) -> Report {
        loop {
            match instructions.recv_timeout(TICK) {
                Ok(Some(instruction)) => self.obey(instruction),
                // The wrapper has died, so nobody renews the lease.
                Ok(None) => self.stop(self.grant.lease.kill_at()),
                Err(_) => {}
            }

            if now() >= self.grant.lease.terminate_at() {
                self.stop(self.grant.lease.kill_at());
            }
            if self.kill_at.is_some_and(|time| now() >= time) {
                self.descendants.kill();
            }

            let has_children = self.reap();
            if !has_children {
                return match (self.code, self.kill_at) {
                    // The exit code counts only if the guard has not begun to stop the command.
                    (Some(code), None) => Report::Exited { code },
                    _ => Report::Stopped,
                };
            }

            self.end_interrupted_descendants();
            if self.explain_at.take_if(|time| now() >= *time).is_some() && self.kill_at.is_none() {
                print_later(
                    "the command has exited, but the lock is held until its descendants have too; start \
                     daemons through a service manager".into(),
                );
            }
            self.cover_suspension();
        }
    }

    fn obey(&mut self, instruction: Instruction) {
        match instruction {
            // The wrapper and the guard's own `StandIn` can both renew, so leases can arrive out of order.
            Instruction::Lease(lease) if lease.sent > self.grant.lease.sent => {
                self.grant.lease = lease
            }
            Instruction::Signal {
                number,
                to_group,
                sent,
            } => self.forward(number, to_group, sent),
            // The command gets a tenth of the TTL between SIGTERM and SIGKILL, as it does when a lease runs out.
            Instruction::Lost => self.stop(now() + self.grant.lease.ttl / 10),
            Instruction::Lease(_) | Instruction::Start(..) => {}
        }
    }

    /// Once an interrupt has ended the command, terminates the descendants that ignored it and would keep the lock.
    fn end_interrupted_descendants(&mut self) {
        // A command that succeeds has handled the interrupt. Processes that started after the interrupt are spared,
        // because they may be its cleanup.
        if self.code.is_some_and(|code| code != 0)
            && let Some((number, sent)) = self.interrupt.take()
        {
            self.signal(Signal::TERM, |process| {
                process.ignores(number) && process.started() < sent
            });
        }
    }

    /// Passes a signal that the wrapper has received on to the processes that did not get it from its sender.
    /// `to_group` tells whether it went to the wrapper's whole process group.
    fn forward(&mut self, number: i32, to_group: bool, sent: Duration) {
        let Some(signal) = Signal::from_named_raw(number) else {
            return;
        };
        if [Signal::INT, Signal::QUIT].contains(&signal) {
            // A signal that went to the wrapper alone reaches the command only now.
            self.interrupt = Some((number, if to_group { sent } else { now() }));
        }

        self.received.extend(self.caught.pending());
        if self.received.remove(&number) && to_group {
            // The guard is in another session, so a sender that reached it too, such as systemd, has signalled every
            // process.
            return;
        }

        // A request to end is meant for all descendants. Other signals, such as a reload, are meant only for the job's
        // group and for a group that the command has created in the same session. `root` is the guard as it was before
        // it left the job, so it has the job's group and session.
        let root = self.descendants.root;
        self.signal(signal, |process| {
            let is_in_job = process.group == root.group;
            let is_with_command =
                Some(process.group) == self.command_group && process.session == root.session;
            let is_addressed = TERMINATING.contains(&number) || is_in_job || is_with_command;
            is_addressed && (!to_group || has_missed_signal(process, root.group, sent))
        });
    }

    /// Takes over the renewals when one is due while the job is suspended. The stand-in then keeps renewing until the
    /// job resumes or the command is being stopped.
    fn cover_suspension(&mut self) {
        let is_running = self.stand_in.running.is_some();
        let is_needed = self.kill_at.is_none()
            && (is_running || now() >= self.grant.lease.renew_at())
            && self.job.is_suspended();
        if !is_needed {
            self.stand_in.stop();
        } else if !is_running {
            self.stand_in.start(self.grant);
        }
    }

    /// Sends SIGTERM, and schedules SIGKILL for no later than `latest`.
    fn stop(&mut self, latest: Duration) {
        if self.kill_at.is_none() {
            self.kill_at = Some(latest.min(self.grant.lease.kill_at()));
            self.signal(Signal::TERM, |_| true);
        }
    }

    /// Signals the selected descendants. That also wakes stopped ones, so it does nothing once they are due to be
    /// killed.
    fn signal(&self, signal: Signal, is_selected: impl Fn(&Process) -> bool) {
        if now() < self.kill_at.unwrap_or(self.grant.lease.kill_at()) {
            self.descendants.signal(signal, is_selected);
        }
    }

    /// Reaps the children that have exited. Returns whether any child is left.
    fn reap(&mut self) -> bool {
        loop {
            match wait(WaitOptions::NOHANG) {
                Ok(Some((pid, status))) if pid == self.command && self.code.is_none() => {
                    self.code = exit_code(status);
                    self.explain_at = Some(now() + STRAGGLER_TIME);
                }
                Ok(Some(_)) => {}
                result => return !matches!(result, Err(Errno::CHILD)),
            }
        }
    }
}

/// Whether a signal that went to `group` at the time `sent` must be passed on to `process`. Members of the group have
/// it already. A process that started later is spared, because it may be the cleanup that the signal has caused.
fn has_missed_signal(process: &Process, group: i32, sent: Duration) -> bool {
    process.group != group && process.started() < sent
}

fn exit_code(status: WaitStatus) -> Option<u8> {
    let exited = status.exit_status().and_then(|code| code.try_into().ok());
    exited.or(status.terminating_signal().map(signals::exit_code))
}

/// The wrapper's process group. The command does not show whether the group is suspended, because it can leave the
/// group or handle the signal. The witness process shows it instead: it is an idle child of the wrapper that stays in
/// the group.
struct Job {
    /// The guard as it was before it left the group, so its parent is the wrapper and its group is the job's.
    guard: Process,
    /// The wrapper's children in the group, which include the witness process.
    witnesses: OnceCell<Vec<i32>>,
}

impl Job {
    /// Whether the whole group is stopped, rather than the wrapper alone.
    fn is_suspended(&self) -> bool {
        let Process { parent, group, .. } = self.guard;
        let is_stopped = |id: &i32| Process::read(*id).is_some_and(|process| process.is_stopped);
        let search = || {
            let found =
                Process::all().filter(|process| (process.parent, process.group) == (parent, group));
            found.map(|process| process.id).collect()
        };
        is_stopped(&parent) && self.witnesses.get_or_init(search).iter().any(is_stopped)
    }
}

/// Renews the lease while the job, and with it the wrapper, is suspended.
struct StandIn {
    target: Option<Target>,
    identity: Identity,
    sender: Sender<Option<Instruction>>,
    /// The renewing thread ends when this is dropped.
    running: Option<Arc<()>>,
}

impl StandIn {
    /// If renewing fails, the lease runs out as usual.
    fn start(&mut self, grant: Grant) {
        let running = Arc::downgrade(self.running.insert(Arc::new(())));
        let target = self.target.clone();
        let identity = self.identity.clone();
        let sender = self.sender.clone();

        let _ = thread::Builder::new().spawn(move || {
            // The wrapper has already read the credentials and the settings. If they came from a pipe, they are gone.
            let holder = target
                .filter(Target::can_reread)
                .map(|target| Holder::new(&target, identity, None));
            let Some(Ok(holder)) = holder else {
                return;
            };

            let renewals = holder.renewals(grant);
            for renewal in renewals.take_while(|_| running.strong_count() > 0) {
                let instruction = match renewal {
                    Renewal::Renewed(lease) => Instruction::Lease(lease),
                    Renewal::Lost => Instruction::Lost,
                    Renewal::Failed(_) => continue,
                };
                let _ = sender.send(Some(instruction));
            }
        });
    }

    fn stop(&mut self) {
        self.running = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_older_process_of_another_group_has_missed_a_signal() {
        let process = Process::own().unwrap();
        let other_group = process.group + 1;
        let later = process.started() + Duration::from_millis(10);

        assert!(has_missed_signal(&process, other_group, later));
        assert!(!has_missed_signal(&process, process.group, later));
        assert!(!has_missed_signal(&process, other_group, process.started()));
    }
}
