//! Reload requests over a Unix socket, for a service manager that has no HTTP credentials.
//!
//! The client sends [`REQUEST`], and the agent replies with the result as JSON. Like SIGHUP, this is
//! allowed to the agent's own user and to root.

use std::os::unix::fs::FileTypeExt;
use std::os::unix::net;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs, io};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::{sleep, timeout};

use crate::daemon::files::own_user;
use crate::daemon::http::Reloads;

/// The only request.
pub(crate) const REQUEST: &[u8] = b"reload\n";
/// The variable with the socket's path.
const VARIABLE: &str = "RUMORD_RELOAD_SOCKET";
/// Maximum time to wait for a client. Clients are served one at a time.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause after a failed `accept`, which usually means that no descriptor is free.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Listens at the path in the environment, if there is one. The agent can run without the socket,
/// so an error is only logged.
pub(in crate::daemon) fn listen() -> Option<UnixListener> {
    let path = PathBuf::from(env::var_os(VARIABLE).filter(|path| !path.is_empty())?);
    let report = |error: &io::Error| {
        let path = path.display();
        tracing::error!(%path, %error, "cannot listen for reload requests; check {VARIABLE}");
    };
    bind(&path).inspect_err(report).ok()
}

/// Replaces the socket that an earlier agent left behind, but no other file.
fn bind(path: &Path) -> io::Result<UnixListener> {
    let is_socket = fs::symlink_metadata(path).is_ok_and(|file| file.file_type().is_socket());
    let is_refused = |error: io::Error| error.kind() == io::ErrorKind::ConnectionRefused;
    if is_socket && net::UnixStream::connect(path).is_err_and(is_refused) {
        fs::remove_file(path)?;
    }
    UnixListener::bind(path)
}

/// Answers requests until it is dropped.
pub(in crate::daemon) async fn serve(listener: UnixListener, reloads: Reloads) {
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        if let Err(error) = answer(stream, &reloads).await {
            tracing::warn!(%error, "cannot answer a request on the reload socket");
        }
    }
}

async fn answer(mut stream: UnixStream, reloads: &Reloads) -> io::Result<()> {
    let user = stream.peer_cred()?.uid();
    if user != 0 && user != own_user() {
        return Err(io::Error::other(format!("user {user} may not reload")));
    }
    let mut request = [0; REQUEST.len()];
    timeout(CLIENT_TIMEOUT, stream.read_exact(&mut request)).await??;
    if request != REQUEST {
        return Err(io::Error::other("unknown request"));
    }
    let Some(result) = reloads.request().await else {
        return Ok(());
    };
    let reply = serde_json::to_vec(&result)?;
    timeout(CLIENT_TIMEOUT, stream.write_all(&reply)).await?
}
