//! The witness process, which tells whether a signal went to the whole process group.
//!
//! The command shares the process group of `rumord lock` (the wrapper), so it has such a signal already and must not
//! get it again. The kernel does not tell a recipient how a signal was addressed. The witness is an idle member of the
//! group, so a signal that it receives too was not meant for the wrapper alone. In the same way, the guard process sees
//! from the witness whether the whole group is stopped.

use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use super::link::OWN_PROGRAM;
use super::signals;

/// The wait for an answer is a quarter of the TTL, within these bounds. It must stay well below the TTL, because the
/// wrapper passes no renewals to the guard while it waits.
const ANSWER_TIMEOUT_MIN: Duration = Duration::from_secs(2);
const ANSWER_TIMEOUT_MAX: Duration = Duration::from_secs(10);

/// A set of signal numbers, with one bit for each.
#[derive(Clone, Copy, Default)]
pub(super) struct Seen(u64);

impl Seen {
    pub(super) fn contains(self, number: i32) -> bool {
        self.0 & (1 << number) != 0
    }
}

/// The wrapper's handle. Dropping it ends the process.
pub(super) struct Witness {
    process: Child,
    socket: UnixStream,
}

impl Witness {
    /// Returns once the process records signals.
    pub(super) fn start(ttl: Duration) -> io::Result<Self> {
        let (socket, other) = UnixStream::pair()?;
        let timeout = (ttl / 4).clamp(ANSWER_TIMEOUT_MIN, ANSWER_TIMEOUT_MAX);
        socket.set_read_timeout(Some(timeout))?;
        // The witness gets another name. Otherwise a user who signals `rumord` by name would hit it too, which would
        // look like a signal to the group. The two words `none` stand in for the lock's name and the command, which the
        // parser requires.
        let process = Command::new(OWN_PROGRAM)
            .arg0("signal-witness")
            .args(["lock", "--witness", "none", "--", "none"])
            .stdin(OwnedFd::from(other))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        let mut witness = Witness { process, socket };
        witness.ask()?;
        Ok(witness)
    }

    /// The signals since the last call. The question is any one byte. After an error, the witness must not be asked
    /// again, because its late answer would be taken for the next one.
    pub(super) fn ask(&mut self) -> io::Result<Seen> {
        let mut answer = [0; 8];
        self.socket.write_all(&[0])?;
        self.socket.read_exact(&mut answer)?;
        Ok(Seen(u64::from_ne_bytes(answer)))
    }
}

impl Drop for Witness {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Answers until the wrapper has gone. There is one thread, so every signal that was sent before a
/// question is in its answer.
pub(super) fn run() -> io::Result<()> {
    let mut caught = signals::catch(&signals::FORWARDED)?;
    let mut socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    while socket.read_exact(&mut [0]).is_ok() {
        let seen = caught.pending().fold(0_u64, |set, n| set | (1 << n));
        socket.write_all(&seen.to_ne_bytes())?;
    }
    Ok(())
}
