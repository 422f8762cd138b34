//! The guard process, which stops the command before its lease ends.
//!
//! The wrapper, the guard and the command are in three process groups. The guard needs neither the
//! network nor the wrapper to meet a deadline, so it works if the wrapper is killed or stopped.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitOptions, getpid, kill_process_group, set_child_subreaper,
    test_kill_process_group, wait,
};

use super::holder::EXIT_NOT_ACQUIRED;
use super::link::{Instruction, Link, Report, now};
use super::signals;
use crate::daemon::locks::lease::Lease;

/// The guard polls, because ordinary timeouts do not count the time in which the host is suspended.
const TICK: Duration = Duration::from_millis(20);
const EXIT_NOT_EXECUTABLE: u8 = 126;
const EXIT_NOT_FOUND: u8 = 127;

pub(super) fn run(command: &[OsString]) -> io::Result<()> {
    let (link, stdin) = Link::inherit()?;
    // A service manager signals every process, and the guard must outlive the command.
    signals::catch(|_| {})?;
    // Orphans that nobody reaps would keep the group from becoming empty.
    set_child_subreaper(Some(getpid()))?;
    let (sender, instructions) = channel();
    let listener = sender.clone();
    link.listen(move |instruction| drop(listener.send(instruction)))?;
    let (Ok(Some(Instruction::Lease(lease))), [program, arguments @ ..]) =
        (instructions.recv(), command)
    else {
        return Err(io::ErrorKind::InvalidInput.into());
    };
    if now() >= lease.terminate_at() {
        let reason = "the lease ran out before the command could start; use a longer --ttl".into();
        link.send(&Report::NotStarted {
            code: EXIT_NOT_ACQUIRED,
            reason,
        });
        return Ok(());
    }
    let child = Command::new(program)
        .args(arguments)
        .stdin(stdin)
        .process_group(0)
        .spawn();
    link.send(&match child {
        Ok(child) => {
            let group = Pid::from_child(&child);
            link.send(&Report::Started {
                group: group.as_raw_nonzero().get(),
            });
            Guard {
                group,
                lease,
                kill_at: None,
            }
            .supervise(&instructions)
        }
        Err(error) => Report::NotStarted {
            code: match error.kind() {
                io::ErrorKind::NotFound => EXIT_NOT_FOUND,
                _ => EXIT_NOT_EXECUTABLE,
            },
            reason: format!("cannot run {program:?}: {error}"),
        },
    });
    Ok(())
}

struct Guard {
    group: Pid,
    lease: Lease,
    /// Set once the command is being stopped. A late renewal does not undo that.
    kill_at: Option<Duration>,
}

impl Guard {
    /// Returns when the command's process group is empty.
    fn supervise(mut self, instructions: &Receiver<Option<Instruction>>) -> Report {
        let mut code = None;
        loop {
            match instructions.recv_timeout(TICK) {
                Ok(Some(Instruction::Lease(lease))) => self.lease = lease,
                Ok(Some(Instruction::Signal(number))) => {
                    if let Some(signal) = Signal::from_named_raw(number) {
                        self.signal(signal);
                    }
                }
                Ok(Some(Instruction::Lost)) => self.stop(now() + self.lease.ttl / 10),
                Ok(None) => self.stop(self.lease.kill_at()),
                Err(_) => {}
            }
            if now() >= self.lease.terminate_at() {
                self.stop(self.lease.kill_at());
            }
            if self.kill_at.is_some_and(|time| now() >= time) {
                self.signal(Signal::KILL);
            }
            code = code.or(self.reap());
            if test_kill_process_group(self.group) == Err(Errno::SRCH) {
                return match (code, self.kill_at) {
                    (Some(code), None) => Report::Exited { code },
                    _ => Report::Stopped,
                };
            }
        }
    }

    /// Sends SIGTERM, and schedules SIGKILL for no later than `latest`.
    fn stop(&mut self, latest: Duration) {
        if self.kill_at.is_none() {
            self.kill_at = Some(latest.min(self.lease.kill_at()));
            self.signal(Signal::TERM);
        }
    }

    /// Also wakes stopped processes so that they can react, but only within the lease.
    fn signal(&self, signal: Signal) {
        let _ = kill_process_group(self.group, signal);
        if now() < self.lease.kill_at() {
            let _ = kill_process_group(self.group, Signal::CONT);
        }
    }

    /// Reaps all exited children. Returns the command's exit code if it is among them.
    fn reap(&self) -> Option<u8> {
        let mut code = None;
        while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG) {
            if pid == self.group {
                code = status
                    .exit_status()
                    .or(status.terminating_signal().map(|signal| 128 + signal));
            }
        }
        code.and_then(|code| u8::try_from(code).ok())
    }
}
