//! Socket options and addresses that only some systems have.

use std::io;

use socket2::Socket;

pub(crate) use platform::*;

/// Lets a listener bind a port that has connections in `TIME_WAIT`. Windows allows that anyway, and its
/// `SO_REUSEADDR` would let the listener share a port that is in use.
pub(crate) fn allow_rebinding(socket: &Socket) -> io::Result<()> {
    socket.set_reuse_address(cfg!(unix))
}

/// The options are optimisations, which some sandboxes refuse, so their errors are ignored.
#[cfg(target_os = "linux")]
mod platform {
    use socket2::Socket;

    /// Limits the unsent data that the kernel queues for a connection.
    pub(crate) fn limit_unsent(socket: &Socket, bytes: u32) {
        let _ = socket.set_tcp_notsent_lowat(bytes);
    }

    /// Ends a connection whose peer acknowledges nothing for `timeout`.
    #[cfg(feature = "daemon")]
    pub(crate) fn limit_silence(socket: &Socket, timeout: std::time::Duration) {
        let _ = socket.set_tcp_user_timeout(Some(timeout));
    }

    /// The address of a Unix socket in the abstract namespace.
    #[cfg(feature = "daemon")]
    pub(crate) fn abstract_address(name: &[u8]) -> std::io::Result<std::os::unix::net::SocketAddr> {
        use std::os::linux::net::SocketAddrExt;

        std::os::unix::net::SocketAddr::from_abstract_name(name)
    }
}

#[cfg(not(target_os = "linux"))]
mod platform {
    use socket2::Socket;

    pub(crate) fn limit_unsent(_socket: &Socket, _bytes: u32) {}

    #[cfg(feature = "daemon")]
    pub(crate) fn limit_silence(_socket: &Socket, _timeout: std::time::Duration) {}

    #[cfg(all(feature = "daemon", unix))]
    pub(crate) fn abstract_address(
        _name: &[u8],
    ) -> std::io::Result<std::os::unix::net::SocketAddr> {
        Err(std::io::ErrorKind::Unsupported.into())
    }
}
