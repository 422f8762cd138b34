//! A Unix socket for commands on the agent's host. It lets them reach the running agent even if its configuration,
//! token or certificate files have been edited since it read them.
//!
//! The client sends [`RELOAD`] or [`LOCATE`], and the agent replies with JSON. Both are allowed to the
//! agent's own user and to root, who can also send SIGHUP and read the token file.
//!
//! The agent keeps the first token with full rights in memory for these commands, unless it came from a pipe.

use std::collections::BTreeSet;
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, MetadataExt};
use std::os::unix::net;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{env, fs, io};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use zeroize::Zeroizing;

use crate::daemon::credentials::{Credentials, Login};
use crate::daemon::http::Reloads;
use crate::daemon::settings::AgentConfig;
use crate::system::files::own_user;
use crate::util::task::SpawnBoxed;

/// Both requests have this length, so they need no framing.
type Request = [u8; 7];

/// Reloads the configuration. The reply is its result.
pub(crate) const RELOAD: &Request = b"reload\n";
/// Asks for the [`Location`].
pub(crate) const LOCATE: &Request = b"locate\n";
/// The variable with the path of a further socket, beside those of `default_paths`. The systemd unit sets it.
pub(crate) const VARIABLE: &str = "RUMORD_RELOAD_SOCKET";
/// Maximum time to wait for a client.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause after a failed `accept`, which usually means that no descriptor is free.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The addresses and credentials of an agent's HTTP API.
#[derive(Serialize, Deserialize)]
pub(crate) struct Location {
    /// The absolute paths of its `--config`.
    pub(crate) config: Vec<PathBuf>,
    pub(crate) http: Vec<std::net::SocketAddr>,
    /// The agent's certificate and its first token with full rights.
    pub(crate) login: Login,
    /// The token that the agent makes at its start. It allows reads, and changes to the gossip keys and to the voters,
    /// which are the agents that grant locks.
    pub(crate) admin_token: Option<Zeroizing<String>>,
}

/// The parts of an agent that answer requests.
pub(crate) struct Server {
    pub(crate) reloads: Reloads,
    pub(crate) credentials: Arc<Credentials>,
    pub(crate) config: Vec<PathBuf>,
    pub(crate) http: watch::Receiver<Vec<std::net::SocketAddr>>,
}

/// A socket whose file is removed on drop.
pub(super) struct Listener(UnixListener, PathBuf);

impl Listener {
    pub(super) async fn accept(&self) -> UnixStream {
        loop {
            match self.0.accept().await {
                Ok((stream, _)) => return stream,
                Err(_) => sleep(ACCEPT_PAUSE).await,
            }
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        // The next agent replaces a socket that is left behind.
        let _ = fs::remove_file(&self.1);
    }
}

/// The directory for this user's sockets. It ignores `TMPDIR`, which differs between sessions.
fn user_directory() -> PathBuf {
    format!("/tmp/rumord-{}", own_user()).into()
}

/// Creates the directory for this user's sockets. An existing one is checked like a new one.
pub(super) fn create_user_directory() {
    let _ = fs::DirBuilder::new().mode(0o700).create(user_directory());
}

/// The directory for this user's sockets, if it is private. That needs checking, because any user can create it in
/// `/tmp`.
pub(super) fn private_directory() -> Option<PathBuf> {
    let is_private = |metadata: fs::Metadata| {
        metadata.is_dir() && metadata.uid() == own_user() && metadata.mode() & 0o077 == 0
    };
    Some(user_directory()).filter(|dir| fs::symlink_metadata(dir).is_ok_and(is_private))
}

/// Whether a peer's `user` is root or the user of this process.
pub(super) fn is_root_or_own(user: u32) -> bool {
    // A user namespace shows all users that it does not map as `nobody`, so that id may be a stranger's even if it is
    // also ours. Only a map whose range has `u32::MAX` ids covers every user.
    const NOBODY: u32 = 65534;
    let is_unmapped = || {
        let map = fs::read_to_string("/proc/self/uid_map");
        user == NOBODY && map.is_ok_and(|map| !map.contains(&u32::MAX.to_string()))
    };
    user == 0 || (user == own_user() && !is_unmapped())
}

/// The sockets of this user's agent with the configuration `paths`, which are named after a hash of those paths.
/// Several agents can share their files if a flag or variable sets `http`, so the hash then includes the `port`.
pub(crate) fn default_paths(paths: &[PathBuf], port: Option<u16>) -> BTreeSet<PathBuf> {
    let Some(dir) = private_directory() else {
        return BTreeSet::new();
    };
    let socket = |resolve: fn(&Path) -> io::Result<PathBuf>| {
        let mut hash = Sha256::new_with_prefix(port.unwrap_or(0).to_be_bytes());
        for path in paths {
            let path = PathBuf::from_iter(resolve(path).ok()?.components());
            hash.update([path.as_os_str().as_encoded_bytes(), b"\0"].concat());
        }
        let name = u64::from_be_bytes(*hash.finalize().first_chunk()?);
        Some(dir.join(format!("{name:016x}")))
    };
    // There are two names. The absolute path stays the same when a symbolic link is replaced, and the canonical path is
    // the same however the user spells it.
    let names = [
        socket(|path| std::path::absolute(path)),
        socket(|path| path.canonicalize()),
    ];
    names.into_iter().flatten().collect()
}

impl Server {
    /// Answers requests until the set is dropped. The agent can run without its sockets, so errors
    /// are only logged.
    pub(crate) fn start(self, settings: &AgentConfig) -> JoinSet<()> {
        let named = env::var_os(VARIABLE).filter(|path| !path.is_empty());
        let named = named.map(PathBuf::from).and_then(|path| {
            let report = |error: &io::Error| {
                let path = path.display();
                tracing::error!(%path, %error, "cannot listen for reload requests; check {VARIABLE}");
            };
            bind(&path).inspect_err(report).ok()
        });
        let default = self.bind_default(settings);
        let server = Arc::new(self);
        let mut tasks = JoinSet::new();
        for listener in named.into_iter().chain(default) {
            tasks.spawn_boxed(Arc::clone(&server).serve(listener));
        }
        tasks
    }

    /// Binds the sockets that a command finds from the agent's `--config` alone. See `default_paths`.
    fn bind_default(&self, settings: &AgentConfig) -> Vec<Listener> {
        if self.config.is_empty() || settings.http.is_off() {
            return Vec::new();
        }
        let dir = user_directory();
        create_user_directory();
        let addresses = self.http.borrow().clone();
        // An optional address, written with a final `?`, may be bound only later, but its port is already known.
        let optional = settings
            .http
            .optional
            .iter()
            .filter_map(|address| address.port());
        let ports = addresses
            .iter()
            .map(|address| address.port())
            .chain(optional);
        let ports = ports.map(|port| settings.origin.overrides_http.then_some(port));
        let paths = BTreeSet::from_iter(ports.flat_map(|port| default_paths(&self.config, port)));
        let listeners = Vec::from_iter(paths.iter().flat_map(|path| bind(path)));
        if listeners.is_empty() {
            let dir = dir.display();
            tracing::info!(%dir, "cannot listen for local commands, so they read the settings instead");
        } else {
            remove_abandoned(&dir);
        }
        listeners
    }

    async fn serve(self: Arc<Self>, listener: Listener) {
        let mut clients = JoinSet::new();
        loop {
            let stream = listener.accept().await;
            let server = Arc::clone(&self);
            clients.spawn_boxed(async move {
                if let Err(error) = server.answer(stream).await {
                    tracing::warn!(%error, "cannot answer a request on the reload socket");
                }
            });
            while clients.try_join_next().is_some() {}
        }
    }

    async fn answer(&self, mut stream: UnixStream) -> io::Result<()> {
        let user = stream.peer_cred()?.uid();
        if !is_root_or_own(user) {
            return Err(io::Error::other(format!(
                "user {user} is neither root nor the agent's"
            )));
        }
        let mut request = Request::default();
        timeout(CLIENT_TIMEOUT, stream.read_exact(&mut request)).await??;
        let reply = match &request {
            RELOAD => match self.reloads.request().await {
                Some(result) => serde_json::to_vec(&result)?,
                // The agent is stopping.
                None => return Ok(()),
            },
            LOCATE => serde_json::to_vec(&Location {
                config: self.config.clone(),
                http: self.http.borrow().clone(),
                login: self.credentials.login(),
                admin_token: (self.credentials.admin.as_ref())
                    .map(|token| token.reveal().to_owned().into()),
            })?,
            _ => return Err(io::Error::other("unknown request")),
        };
        timeout(CLIENT_TIMEOUT, stream.write_all(&reply)).await?
    }
}

/// Replaces the socket that an earlier agent left behind, but no other file.
pub(super) fn bind(path: &Path) -> io::Result<Listener> {
    if is_abandoned(path) {
        fs::remove_file(path)?;
    }
    Ok(Listener(UnixListener::bind(path)?, path.into()))
}

fn is_abandoned(path: &Path) -> bool {
    let is_socket = fs::symlink_metadata(path).is_ok_and(|file| file.file_type().is_socket());
    let is_refused = |error: io::Error| error.kind() == io::ErrorKind::ConnectionRefused;
    // The test uses a datagram socket. It is refused only if nothing is bound to the file. A stream socket that is
    // bound gives a type error instead, even if it is not listening yet or its agent hangs.
    is_socket
        && net::UnixDatagram::unbound()
            .and_then(|socket| socket.connect(path))
            .is_err_and(is_refused)
}

/// Deletes the sockets of agents that were killed.
fn remove_abandoned(dir: &Path) {
    let paths = fs::read_dir(dir)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    for path in paths.filter(|path| is_abandoned(path)) {
        // Another agent may have been quicker.
        let _ = fs::remove_file(path);
    }
}
