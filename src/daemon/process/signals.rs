//! What ends an agent: signals, and for a child of `rumord dev` the end of its stdin. SIGHUP does
//! not: it has the settings read again.

use std::io;
use std::sync::Arc;
use std::thread;

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{Notify, oneshot};

/// Whether the agent also ends when its stdin does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StdinRole {
    /// Stdin means nothing.
    Ignored,
    /// Its end asks the agent to leave, so that it never outlives whoever started it.
    Leash,
}

/// Why the agent was asked to end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::daemon) enum Request {
    /// SIGINT.
    Interrupt,
    /// SIGTERM.
    Terminate,
    /// Stdin ended.
    StdinEnded,
}

/// SIGHUP, which would end a process that does not listen to it: it is listened to before anything
/// else happens, and means a reload as soon as there is something to reload.
pub struct Hangups(Signal);

impl Hangups {
    /// Starts listening, within a runtime.
    ///
    /// # Errors
    /// The system refused a signal handler.
    pub fn listen() -> io::Result<Self> {
        signal(SignalKind::hangup()).map(Hangups)
    }
}

/// Listens for requests to end.
pub(in crate::daemon) struct Requests {
    interrupt: Signal,
    terminate: Signal,
    hangup: Signal,
    /// Whether somebody has asked it to end.
    asked: bool,
    /// Listened to so that a limit on the size of files is an error of the write, not an end.
    _file_size: Signal,
    leash: Option<oneshot::Receiver<()>>,
    reloads: Arc<Notify>,
}

impl Request {
    /// The process's exit code when this cuts an orderly end short.
    pub(in crate::daemon) const fn exit_code(self) -> u8 {
        match self {
            Request::Interrupt => 128 + 2,
            Request::Terminate => 128 + 15,
            Request::StdinEnded => 1,
        }
    }

    /// The word for log lines.
    pub(in crate::daemon) const fn as_str(self) -> &'static str {
        match self {
            Request::Interrupt => "SIGINT",
            Request::Terminate => "SIGTERM",
            Request::StdinEnded => "end of stdin",
        }
    }
}

impl Requests {
    /// Starts listening; from here on signals no longer kill the process.
    ///
    /// # Errors
    /// The system refused a signal handler or a thread.
    pub(in crate::daemon) fn listen(
        stdin: StdinRole,
        Hangups(hangup): Hangups,
    ) -> io::Result<Self> {
        let leash = match stdin {
            StdinRole::Ignored => None,
            StdinRole::Leash => Some(watch_stdin()?),
        };
        Ok(Requests {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup,
            asked: false,
            _file_size: signal(SignalKind::from_raw(rustix::process::Signal::XFSZ.as_raw()))?,
            leash,
            reloads: Arc::default(),
        })
    }

    /// Notified of each SIGHUP; several that come together may count as one.
    pub(in crate::daemon) fn reloads(&self) -> Arc<Notify> {
        Arc::clone(&self.reloads)
    }

    /// Waits for the next request to end.
    pub(in crate::daemon) async fn next(&mut self) -> Request {
        let request = self.heard().await;
        self.asked = true;
        request
    }

    /// Waits for a signal that comes after the first request: whoever sends it does not want to
    /// wait for an orderly end.
    pub(in crate::daemon) async fn cut(&mut self) -> Request {
        loop {
            let again = self.asked;
            match self.next().await {
                // The end of stdin beside a signal asks for nothing more.
                Request::StdinEnded => {}
                signal if again => return signal,
                _ => {}
            }
        }
    }

    async fn heard(&mut self) -> Request {
        loop {
            tokio::select! {
                Some(()) = self.interrupt.recv() => return Request::Interrupt,
                Some(()) = self.terminate.recv() => return Request::Terminate,
                () = ended(&mut self.leash) => return Request::StdinEnded,
                Some(()) = self.hangup.recv() => self.reloads.notify_one(),
            }
        }
    }
}

/// Waits for the leash's end, which is told once.
async fn ended(leash: &mut Option<oneshot::Receiver<()>>) {
    match leash {
        Some(receiver) => {
            let _ = receiver.await;
            *leash = None;
        }
        None => std::future::pending().await,
    }
}

/// On a thread of its own: a runtime cannot be shut down while one of its threads reads stdin.
fn watch_stdin() -> io::Result<oneshot::Receiver<()>> {
    let (end, ended) = oneshot::channel();
    thread::Builder::new().name("stdin".into()).spawn(move || {
        // An error ends it as well: nobody holds the other side any more.
        let _ = io::copy(&mut io::stdin().lock(), &mut io::sink());
        drop(end);
    })?;
    Ok(ended)
}
