//! Gives the admin token to commands that root or the agent's user runs, so that they need not know the agent's flags
//! and files. The agent makes this token at its start. It allows reads, and changes of gossip keys and of voters, the
//! agents that grant locks.
//!
//! Each HTTP address has a Unix socket that is named after it. The agent writes the token and closes the connection.
//! A command asks only the socket of the address that it will send the token to.
//!
//! On Linux, the names are abstract. They need no writable directory, and belong to a network namespace, as the HTTP
//! addresses do. They have no file permissions, so both sides check their peer:
//!
//! - The agent checks the user, and also refuses the processes of other PID namespaces. Otherwise root in any container
//!   with host networking would count as root.
//! - Any user can take a name while the agent is down, so a command trusts only root and its own user. A command of
//!   root also trusts the user who listens on the HTTP address, since the agent may run as any user.
//!
//! The [socket for reloads](super::socket) gives the token too. It has permissions, so it also works if this name is taken,
//! or if `/proc` hides the processes of other users.
//!
//! On other systems, the sockets are in the user's private directory.

use std::io::{self, Read};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use socket2::{Domain, SockAddr, Socket, Type};
use tokio::io::AsyncWriteExt;
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use zeroize::Zeroizing;

use super::socket;
use super::socket::Listener;
use crate::daemon::credentials::Credentials;
use crate::daemon::credentials::secret::Secret;
use crate::daemon::os::listen::{includes, tcp_listeners};
use crate::node::is_of_this_host;
use crate::system::files::own_user;

/// How long a command waits for the token. It is generous, because the command then goes on without one, and a slow
/// agent would seem to refuse its own user.
const TIMEOUT: Duration = Duration::from_secs(10);
const TOKEN_BYTES_MAX: u64 = 256;

/// Binds a socket for each of the present `addresses`, and returns the task that serves them and follows changes.
pub(crate) fn start(
    mut addresses: watch::Receiver<Vec<SocketAddr>>,
    credentials: Arc<Credentials>,
) -> impl Future<Output = ()> {
    let listen = move |addresses: &[SocketAddr]| {
        let listeners = addresses.iter().copied().filter_map(bind);
        JoinSet::from_iter(listeners.map(|listener| serve(listener, Arc::clone(&credentials))))
    };

    let mut tasks = listen(&addresses.borrow_and_update());
    async move {
        while addresses.changed().await.is_ok() {
            tasks.shutdown().await;
            tasks = listen(&addresses.borrow_and_update());
        }
        // The addresses can no longer change, so the present sockets are served until this task is dropped.
        tasks.join_all().await;
    }
}

fn bind(address: SocketAddr) -> Option<Listener> {
    if !cfg!(target_os = "linux") {
        socket::create_user_directory();
    }
    let report = |error: &io::Error| {
        tracing::warn!(
            %address, %error,
            "cannot offer the admin token, so `rumord keys` and `rumord voters` may need --config or a token"
        );
    };
    let bound = path_of(address).ok_or_else(|| io::Error::other("no private directory"));
    bound
        .and_then(|path| socket::bind(&path))
        .inspect_err(report)
        .ok()
}

fn path_of(address: SocketAddr) -> Option<PathBuf> {
    // Rebuilding the address drops the scope of a link-local one, so that the agent and a command derive the same name.
    let address = SocketAddr::new(address.ip(), address.port());
    if cfg!(target_os = "linux") {
        // The leading zero byte makes the name abstract.
        Some(format!("\0rumord/admin/{address}").into())
    } else {
        Some(socket::private_directory()?.join(address.to_string()))
    }
}

/// Refusals are not logged, because every command of another user causes one.
async fn serve(listener: Listener, credentials: Arc<Credentials>) {
    loop {
        let mut stream = listener.accept().await;
        if let Some(token) = credentials.admin.as_ref()
            && is_admin(&stream)
        {
            // The token fits the socket's buffer, so a client that does not read cannot stall this loop. An error only
            // means that the client has gone.
            let _ = stream.write_all(token.reveal().as_bytes()).await;
        }
    }
}

fn is_admin(stream: &UnixStream) -> bool {
    let Ok(peer) = stream.peer_cred() else {
        return false;
    };
    socket::is_root_or_own(peer.uid())
        && (!cfg!(target_os = "linux") || peer.pid().is_some_and(is_in_own_pid_namespace))
}

/// Whether the peer with `pid` is in this PID namespace. A process of an outer or unrelated namespace appears as pid 0,
/// which has no status file. One in a nested namespace has more ids in `NSpid` than this process.
fn is_in_own_pid_namespace(pid: i32) -> bool {
    let count_ids = |process: &str| {
        let status = std::fs::read(format!("/proc/{process}/status")).ok()?;
        let status = String::from_utf8_lossy(&status);
        let ids = status.lines().find_map(|line| line.strip_prefix("NSpid:"));
        Some(ids.unwrap_or_default().split_whitespace().count())
    };
    count_ids(&pid.to_string()).is_some_and(|count| Some(count) == count_ids("self"))
}

/// Asks the agent that listens on `address` for its admin token, if that agent is on this host.
pub(crate) fn fetch(address: SocketAddr) -> Option<Secret> {
    if !address.ip().is_unspecified() && is_of_this_host(address.ip()) != Some(true) {
        return None;
    }

    // The agent may listen on a wildcard that covers `address`, and its socket is then named after that.
    let wildcards = [
        IpAddr::from(Ipv4Addr::UNSPECIFIED),
        Ipv6Addr::UNSPECIFIED.into(),
    ];
    let wildcards = wildcards.map(|ip| SocketAddr::new(ip, address.port()));
    let covering = wildcards
        .into_iter()
        .filter(|&wide| includes(wide, address));
    [address].into_iter().chain(covering).find_map(ask)
}

fn ask(address: SocketAddr) -> Option<Secret> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None).ok()?;
    socket.set_write_timeout(Some(TIMEOUT)).ok()?;
    socket.set_read_timeout(Some(TIMEOUT)).ok()?;
    socket
        .connect(&SockAddr::unix(path_of(address)?).ok()?)
        .ok()?;

    // Any user could have taken the socket's name. The module's header says whom a command trusts.
    let owner = owner_of(&socket)?;
    let serves_http = || {
        let mut listeners = tcp_listeners(address).into_iter();
        listeners.any(|listener| listener.ip == address.ip() && listener.user == owner)
    };
    if !(socket::is_root_or_own(owner) || own_user() == 0 && serves_http()) {
        return None;
    }

    let mut token = Zeroizing::new(String::new());
    socket
        .take(TOKEN_BYTES_MAX)
        .read_to_string(&mut token)
        .ok()?;
    (!token.is_empty()).then(|| Secret::new(&token))
}

#[cfg(target_os = "linux")]
fn owner_of(socket: &Socket) -> Option<u32> {
    use nix::sys::socket::{getsockopt, sockopt};
    Some(getsockopt(socket, sockopt::PeerCredentials).ok()?.uid())
}

/// Nobody else can create a socket in the private directory.
#[cfg(not(target_os = "linux"))]
fn owner_of(_: &Socket) -> Option<u32> {
    Some(own_user())
}
