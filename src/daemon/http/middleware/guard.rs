//! Access checks that need no configuration.
//!
//! A loopback server is unreachable from other hosts, but not from a local browser. Checking `Host`
//! prevents DNS rebinding, in which a web page points its own name at this agent. Checking `Origin` prevents cross-site
//! writes. The second row below is enforced in `access::anonymous`.
//!
//! | Request | Accepted `Host` |
//! |---|---|
//! | Any request to a loopback address | `localhost` or a loopback address. A request without an `Origin` header may also use a name in `http_hosts` |
//! | A write to another address that relies on `http_write_from` | An IP address, `localhost` or a name in `http_hosts`. Clients other than browsers may also use the member's name, a name without a dot, or a name under `dns_zone`, `.internal`, `.local` or `.localhost` |

use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::Extension;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::auth::Denial;
use crate::daemon::http::access::anonymous::Restriction;
use crate::daemon::http::access::{Hosts, Peer, is_loopback, names_only};
use crate::daemon::http::agent::Agent;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::server::slots::ConnectionState;
use crate::daemon::http::state::Writes;
use crate::daemon::services::checks::MARKER_HEADER;
use crate::daemon::settings::HttpWrites;
use crate::telemetry::counters::Refusal;

/// Checks `Host`, and recognises the requests of rumord's own health checks. A client that registers a check chooses
/// its request, so a check must not have the rights of the agent's host.
pub(crate) fn admit(app: &Agent, peer: &Peer, request: &Request) -> Result<(), ApiError> {
    // Every check sends this header. The whole connection is marked, because a check's body could pass for a second
    // request, which would lack the header.
    if request.headers().contains_key(MARKER_HEADER) {
        peer.is_check.store(true, Ordering::Relaxed);
    }
    if let Err(error) = refuse_check_certificate(peer, request) {
        app.metrics.counter(Refusal::NoCertificate).increment(1);
        return Err(error);
    }
    if let Err(error) = check_host(peer.hosts, request)
        && !app.access.is_for_listed_host(request)
    {
        app.metrics.counter(Refusal::Host).increment(1);
        return Err(error);
    }
    Ok(())
}

/// Refuses a health check that presents a client certificate, except on the health routes. The certificate belongs to
/// the check's agent, so the client that has registered the check must not gain its rights.
fn refuse_check_certificate(peer: &Peer, request: &Request) -> Result<(), ApiError> {
    let connection = request.extensions().get::<Arc<ConnectionState>>();
    let is_refused = peer.is_check.load(Ordering::Relaxed)
        && connection.is_some_and(|connection| connection.principal().is_some())
        && !matches!(request.uri().path(), "/livez" | "/readyz");
    let detail = "a health check with a client certificate may request only /livez and /readyz";
    (!is_refused).ok_or_else(|| ApiError::new(StatusCode::FORBIDDEN, detail))
}

/// Refuses a write that is disabled or cross-origin.
pub(crate) async fn admit_write(
    State((app, restriction)): State<(Agent, Option<Restriction>)>,
    Extension(peer): Extension<Arc<Peer>>,
    request: Request,
    next: Next,
) -> Response {
    match check_write(&app, restriction, &peer, request.headers()) {
        Ok(()) => next.run(request).await,
        Err((refusal, error)) => {
            app.metrics.counter(refusal).increment(1);
            error.into_response()
        }
    }
}

pub(crate) fn check_host(hosts: Hosts, request: &Request) -> Result<(), ApiError> {
    if hosts == Hosts::Any || names_only(request, is_loopback_name) {
        return Ok(());
    }
    let detail = "the Host header must be localhost, 127.0.0.1 or [::1] because this agent \
                  listens on loopback; add other names to its http_hosts";
    Err(ApiError::new(StatusCode::FORBIDDEN, detail))
}

fn check_write(
    app: &Agent,
    restriction: Option<Restriction>,
    peer: &Peer,
    headers: &HeaderMap,
) -> Result<(), Denial> {
    let forbidden = |detail: &str| ApiError::new(StatusCode::FORBIDDEN, detail);
    let is_disabled = match restriction {
        // A restricted write, such as a change of keys, always needs a credential. It is therefore safe on an address
        // that is otherwise read-only, and only the explicit setting `http_writes = "off"` disables it.
        Some(_) => app.access.writes == HttpWrites::Off,
        // `app.writes` is the same setting with `auto` resolved.
        None => app.writes == Writes::Off || app.access.anonymous.is_read_only_for(peer),
    };
    if is_disabled {
        let detail = "write requests are disabled on this address; see --http-writes and \
                      --http-write-from";
        return Err((Refusal::Writes, forbidden(detail)));
    }
    let scheme = match app.credentials.tls() {
        Some(_) => "https://",
        None => "http://",
    };
    if is_cross_origin(headers, scheme) {
        let detail = "cross-origin write requests are not allowed; use the command line or a \
                      client that sends no Origin header";
        return Err((Refusal::Origin, forbidden(detail)));
    }
    Ok(())
}

/// Whether the `Origin` header differs from this server's origin.
fn is_cross_origin(headers: &HeaderMap, scheme: &str) -> bool {
    let host = headers
        .get(header::HOST)
        .and_then(|host| host.to_str().ok());
    headers.get_all(header::ORIGIN).iter().any(|origin| {
        let origin = origin
            .to_str()
            .ok()
            .and_then(|origin| origin.strip_prefix(scheme));
        origin.is_none() || origin != host
    })
}

fn is_loopback_name(name: &str) -> bool {
    name == "localhost" || name.parse().is_ok_and(is_loopback)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::http::access::bare_host;

    fn is_loopback_host(host: &str) -> bool {
        bare_host(host).is_some_and(|name| is_loopback_name(&name))
    }

    #[test]
    fn loopback_hosts_are_recognised() {
        for host in [
            "localhost",
            "LOCALHOST:7481",
            "127.0.0.1",
            "127.8.9.1:80",
            "[::1]:7481",
        ] {
            assert!(is_loopback_host(host), "{host}");
        }
        for host in [
            "",
            "evil.example",
            "localhost.evil.example",
            "127.0.0.1.nip.io",
            "10.0.0.1",
        ] {
            assert!(!is_loopback_host(host), "{host}");
        }
        assert!(!is_loopback_host("localhost@evil.example"));
    }

    #[test]
    fn a_different_scheme_is_cross_origin() {
        let mut headers = HeaderMap::new();
        headers.insert(header::HOST, "n1:7481".parse().expect("valid"));
        assert!(!is_cross_origin(&headers, "https://"));
        headers.insert(header::ORIGIN, "https://n1:7481".parse().expect("valid"));
        assert!(!is_cross_origin(&headers, "https://"));
        assert!(is_cross_origin(&headers, "http://"));
    }
}
