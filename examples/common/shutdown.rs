//! Waits for a request to stop, so that an example can leave its cluster first.

use tokio::signal;

/// Starts to listen for SIGTERM, which service managers send. The future ends with that or with Ctrl-C.
pub fn requested() -> std::io::Result<impl Future<Output = ()>> {
    #[cfg(unix)]
    let mut terminate = signal::unix::signal(signal::unix::SignalKind::terminate())?;
    #[cfg(windows)]
    let mut terminate = signal::windows::ctrl_shutdown()?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = signal::ctrl_c() => {}
        }
    })
}
