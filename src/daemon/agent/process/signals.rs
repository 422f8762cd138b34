//! Shutdown, restart and reload requests: signals and, under `rumord dev`, the end of stdin.
//!
//! With `leave_on_sigterm = "off"`, SIGTERM stops the agent without a leave, once other members have received the
//! events that it has published. SIGINT and `rumord leave` still leave, and `restart_on_sigterm` takes precedence.

use std::sync::Arc;
use std::{io, thread};

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{Notify, oneshot};

/// Whether the agent shuts down when its stdin closes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum StdinRole {
    /// Stdin is not read.
    Ignored,
    /// The agent leaves when stdin closes, so that it does not outlive its parent.
    Leash,
}

/// The cause of a shutdown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Request {
    /// SIGINT.
    Interrupt,
    /// SIGTERM.
    Terminate,
    /// SIGUSR2: the sender will start the agent again.
    Restart,
    /// Stdin ended.
    StdinEnded,
}

/// A SIGHUP listener. Create it first: until then SIGHUP terminates the process. A signal received
/// during startup causes a reload once the agent is running.
pub(crate) struct Hangups(Signal);

impl Hangups {
    /// Installs the signal handler. Must be called inside a Tokio runtime.
    ///
    /// # Errors
    /// Fails if the handler cannot be installed.
    pub(crate) fn listen() -> io::Result<Self> {
        signal(SignalKind::hangup()).map(Hangups)
    }
}

/// A SIGUSR2 listener.
pub(crate) struct Restarts(Signal);

impl Restarts {
    /// Like [`Hangups::listen`].
    pub(crate) fn listen() -> io::Result<Self> {
        signal(SignalKind::user_defined2()).map(Restarts)
    }
}

/// Listens for shutdown and reload requests.
pub(crate) struct Requests {
    interrupt: Signal,
    terminate: Signal,
    hangup: Signal,
    restart: Signal,
    /// Whether a shutdown has been requested.
    asked: bool,
    /// SIGXFSZ is handled so that a file size limit fails the write instead of killing the process.
    _file_size: Signal,
    stdin_closed: Option<oneshot::Receiver<()>>,
    reloads: Arc<Notify>,
}

impl Request {
    /// Returns the exit code for a shutdown forced by this request. As in a shell, it is 128 plus the signal's number.
    pub(crate) const fn exit_code(self) -> u8 {
        match self {
            Request::Interrupt => 128 + 2,
            Request::Terminate => 128 + 15,
            Request::Restart => 128 + SignalKind::user_defined2().as_raw_value() as u8,
            Request::StdinEnded => 1,
        }
    }

    /// Returns the name used in log lines.
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Request::Interrupt => "SIGINT",
            Request::Terminate => "SIGTERM",
            Request::Restart => "SIGUSR2",
            Request::StdinEnded => "end of stdin",
        }
    }
}

impl Requests {
    /// Starts listening; from here on signals no longer kill the process.
    ///
    /// # Errors
    /// Fails if a signal handler or the stdin thread cannot be created.
    pub(crate) fn listen(
        stdin: StdinRole,
        Hangups(hangup): Hangups,
        Restarts(restart): Restarts,
    ) -> io::Result<Self> {
        let stdin_closed = match stdin {
            StdinRole::Ignored => None,
            StdinRole::Leash => Some(watch_stdin()?),
        };
        Ok(Requests {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup,
            restart,
            asked: false,
            _file_size: signal(SignalKind::from_raw(rustix::process::Signal::XFSZ.as_raw()))?,
            stdin_closed,
            reloads: Arc::default(),
        })
    }

    /// Notified of each SIGHUP; several that come together may count as one.
    pub(crate) fn reloads(&self) -> Arc<Notify> {
        Arc::clone(&self.reloads)
    }

    /// Waits for the next shutdown request. A SIGHUP is passed to `reloads` only during such a wait.
    pub(crate) async fn next(&mut self) -> Request {
        let request = self.receive().await;
        self.asked = true;
        request
    }

    /// Whether a shutdown has been requested.
    pub(crate) fn has_asked(&self) -> bool {
        self.asked
    }

    /// Waits for a signal that follows an earlier request, which forces the shutdown.
    pub(crate) async fn forced(&mut self) -> Request {
        loop {
            let was_asked = self.asked;
            match self.next().await {
                // A closed stdin never forces a shutdown.
                Request::StdinEnded => {}
                signal if was_asked => return signal,
                _ => {}
            }
        }
    }

    async fn receive(&mut self) -> Request {
        loop {
            tokio::select! {
                Some(()) = self.interrupt.recv() => return Request::Interrupt,
                Some(()) = self.terminate.recv() => return Request::Terminate,
                Some(()) = self.restart.recv() => return Request::Restart,
                () = ended(&mut self.stdin_closed) => return Request::StdinEnded,
                Some(()) = self.hangup.recv() => self.reloads.notify_one(),
            }
        }
    }
}

/// Completes once, when stdin closes.
async fn ended(stdin_closed: &mut Option<oneshot::Receiver<()>>) {
    match stdin_closed {
        Some(receiver) => {
            let _ = receiver.await;
            *stdin_closed = None;
        }
        None => std::future::pending().await,
    }
}

/// Reads stdin on a dedicated thread, because a blocked runtime thread would prevent shutdown.
fn watch_stdin() -> io::Result<oneshot::Receiver<()>> {
    let (end, ended) = oneshot::channel();
    thread::Builder::new().name("stdin".into()).spawn(move || {
        // A read error also counts as the end of input.
        let _ = io::copy(&mut io::stdin().lock(), &mut io::sink());
        drop(end);
    })?;
    Ok(ended)
}
