//! SIGINT and SIGTERM, for commands that clean up before they exit.

use std::thread;

use tokio::signal::unix::{SignalKind, signal};

use super::{EXIT_FAILED, Failure};

/// Calls `notify` on SIGINT and SIGTERM, on a separate thread, until it returns false.
///
/// # Errors
/// The signal handlers cannot be installed.
pub(super) fn watch(mut notify: impl FnMut() -> bool + Send + 'static) -> Result<(), Failure> {
    let refuse = |error| Failure::new(EXIT_FAILED, format!("cannot listen for Ctrl-C ({error})"));
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()
        .map_err(refuse)?;

    let (mut interrupt, mut terminate) = {
        let _inside = runtime.enter();
        let listen = |kind| signal(kind).map_err(refuse);
        (
            listen(SignalKind::interrupt())?,
            listen(SignalKind::terminate())?,
        )
    };

    let watch = move || {
        runtime.block_on(async {
            loop {
                tokio::select! {
                    _ = interrupt.recv() => {}
                    _ = terminate.recv() => {}
                }
                if !notify() {
                    return;
                }
            }
        });
    };
    thread::Builder::new()
        .name("signals".into())
        .spawn(watch)
        .map_err(refuse)?;
    Ok(())
}
