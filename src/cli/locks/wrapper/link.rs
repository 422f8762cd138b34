//! The socket between `rumord lock` and its guard process.
//!
//! The `rumord lock` process, called the wrapper, renews the lease. The guard runs the command, and stops it in time.

use std::io::{self, BufRead, BufReader, IoSlice, IoSliceMut, Write};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::thread;
use std::time::Duration;

use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::holder::Identity;
use crate::daemon::locks::lease::{Grant, Lease};

/// The running binary. This path also works after an upgrade has replaced the file.
pub(super) const OWN_PROGRAM: &str = "/proc/self/exe";

/// A message to the guard.
#[derive(Serialize, Deserialize)]
pub(super) enum Instruction {
    /// The lock is held, so the command may start.
    Start(Identity, Grant),
    /// The lease has been renewed.
    Lease(Lease),
    /// The wrapper has received a signal, alone or together with its process group.
    Signal {
        number: i32,
        to_group: bool,
        /// The earliest time at which it may have been sent.
        sent: Duration,
    },
    /// The lock has been lost, so the command must stop.
    Lost,
}

/// The guard's only message. It means that no process of the command is left.
#[derive(Serialize, Deserialize)]
pub(super) enum Report {
    Exited {
        code: u8,
    },
    NotStarted {
        code: u8,
        reason: String,
    },
    /// The guard has stopped the command, because the lease was ending.
    Stopped,
}

pub(super) struct Link(UnixStream);

impl Link {
    /// Returns the wrapper's end, and the other end for use as the guard's stdin. The real stdin
    /// travels through the socket.
    pub(super) fn create() -> io::Result<(Self, OwnedFd)> {
        let (own, other) = UnixStream::pair()?;
        let stdin = io::stdin();
        let descriptors = [stdin.as_fd()];
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(SendAncillaryMessage::ScmRights(&descriptors));
        // A descriptor can only be sent along with at least one byte of data.
        sendmsg(
            &own,
            &[IoSlice::new(&[0])],
            &mut control,
            SendFlags::empty(),
        )?;
        Ok((Link(own), other.into()))
    }

    /// Returns the guard's end and the wrapper's stdin.
    pub(super) fn inherit() -> io::Result<(Self, OwnedFd)> {
        let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        recvmsg(
            &socket,
            &mut [IoSliceMut::new(&mut [0])],
            &mut control,
            RecvFlags::CMSG_CLOEXEC,
        )?;
        let stdin = control.drain().find_map(|message| match message {
            RecvAncillaryMessage::ScmRights(mut descriptors) => descriptors.next(),
            _ => None,
        });
        Ok((Link(socket), stdin.ok_or(io::ErrorKind::InvalidInput)?))
    }

    /// Ignores errors, because [`listen`](Self::listen) reports that the peer has gone.
    pub(super) fn send(&self, message: &impl Serialize) {
        if let Ok(line) = serde_json::to_string(message) {
            let _ = (&self.0).write_all((line + "\n").as_bytes());
        }
    }

    /// Calls `on_message` on another thread for each message, and with `None` at the end.
    pub(super) fn listen<T: DeserializeOwned>(
        &self,
        on_message: impl Fn(Option<T>) + Send + 'static,
    ) -> io::Result<()> {
        let lines = BufReader::new(self.0.try_clone()?).lines();
        thread::Builder::new().spawn(move || {
            for message in lines.map_while(|line| serde_json::from_str(&line.ok()?).ok()) {
                on_message(Some(message));
            }
            on_message(None);
        })?;
        Ok(())
    }
}
