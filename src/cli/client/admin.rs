//! Finds the admin token for a URL. An agent gives this token to root and to its own user over a Unix socket.

use std::net::{SocketAddr, ToSocketAddrs};

use http::Uri;

use super::url::{HTTP, HTTPS};
use crate::daemon::admin_socket;
use crate::daemon::credentials::secret::Secret;
use crate::node::is_of_this_host;

/// Returns the token of the local agent at `base`, and the URL to which it may be sent.
///
/// A host name may also resolve to other servers, which must not get the token. Without TLS, the returned URL therefore
/// has the agent's IP address in place of the name. TLS needs the name, so all its addresses must then belong to this
/// host.
pub(super) fn find(base: &str) -> Option<(String, Secret)> {
    let url: Uri = base.parse().ok()?;
    let has_tls = base.starts_with(HTTPS);
    let port = url.port_u16().unwrap_or(if has_tls { 443 } else { 80 });
    let addresses = Vec::from_iter(format!("{}:{port}", url.host()?).to_socket_addrs().ok()?);
    let is_local = |address: &SocketAddr| is_of_this_host(address.ip()) == Some(true);
    if has_tls && !addresses.iter().all(is_local) {
        return None;
    }

    addresses.into_iter().find_map(|address| {
        let token = admin_socket::fetch(address)?;
        if has_tls {
            Some((base.to_owned(), token))
        } else {
            Some((format!("{HTTP}{address}"), token))
        }
    })
}
