//! Says why a request got no response, and what to do about it.

use std::io::ErrorKind;

use rustls::CertificateError;

use super::url::{HTTP, port_hint};
use crate::cli::{EXIT_UNREACHABLE, Failure};
use crate::connector::Error;

/// The failure for an `error` of a request to `base`. `sudo_hint` is the remedy if this user may not read the
/// local agent's credentials.
pub(super) fn explain(error: &Error, base: &str, sudo_hint: Option<&str>) -> Failure {
    let message = if let Some(hint) = sudo_hint
        && is_untrusted(error)
    {
        format!("cannot verify the agent at {base}: {hint}, or pass --ca-file")
    } else if let Some(reason) = tls_reason(error) {
        format!(
            "TLS connection to {base} failed ({reason}); use --ca-file to trust the agent's CA or, on its \
             host, sudo and --config, and --client-cert if it requires a client certificate"
        )
    } else {
        let remedy = remedy(error, base, sudo_hint);
        format!(
            "cannot reach an agent at {base} ({}); {remedy}",
            reason(error)
        )
    };
    Failure::new(EXIT_UNREACHABLE, message)
}

fn reason(error: &Error) -> String {
    match (error, error.io_cause()) {
        (_, Some(cause)) => cause.to_string(),
        (Error::Resolve(reason), _) => reason.clone(),
        (Error::Timeout(_), _) => "timed out".into(),
        _ => error.to_string(),
    }
}

fn remedy(error: &Error, base: &str, sudo_hint: Option<&str>) -> String {
    // A TLS server answers plain HTTP with bytes that are not HTTP. With sudo, the command could read the agent's
    // settings and would choose TLS itself.
    if error.is_not_http() && base.starts_with(HTTP) {
        let remedy = "if it uses TLS, pass --http https://HOST:PORT";
        return sudo_hint.unwrap_or(remedy).into();
    }
    if let Error::Timeout(_) = error {
        return "it accepted the connection, so it may be overloaded or paused".into();
    }

    // If the host itself did not answer, its agent may well be running, so starting one is the wrong advice.
    let remedy = match error.io_cause().map(|cause| cause.kind()) {
        Some(ErrorKind::TimedOut | ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable) => {
            "check --http, and that the host is up and its firewall admits this port"
        }
        _ => "start one with `rumord agent`, or check --http",
    };
    port_hint(base).unwrap_or_else(|| remedy.into())
}

fn rustls_error(error: &Error) -> Option<&rustls::Error> {
    error.io_cause()?.get_ref()?.downcast_ref()
}

/// Whether `error` would not occur if the client could read the local agent's certificate. The client trusts that
/// certificate's key, whatever its issuer and its names.
fn is_untrusted(error: &Error) -> bool {
    use CertificateError::{NotValidForName, NotValidForNameContext, Other, UnknownIssuer};

    matches!(
        rustls_error(error),
        Some(rustls::Error::InvalidCertificate(
            UnknownIssuer | NotValidForName | NotValidForNameContext { .. } | Other(_)
        ))
    )
}

/// The cause of `error`, if it is a TLS or certificate failure.
fn tls_reason(error: &Error) -> Option<String> {
    match (error, rustls_error(error)) {
        (_, Some(rustls::Error::InvalidCertificate(CertificateError::ExpiredContext { .. }))) => {
            Some("the certificate has expired; renew it and send the agent SIGHUP".into())
        }
        // This covers errors in any phase, because TLS 1.3 rejects a client's certificate only after the handshake.
        (_, Some(cause)) => Some(cause.to_string()),
        // The connector replaces some rustls errors by a clearer message, which has this kind.
        (Error::Tls(cause), None) if cause.kind() == ErrorKind::Other => Some(cause.to_string()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn only_a_host_that_answers_is_said_to_lack_an_agent() {
        let connect = |kind: ErrorKind| Error::Connect(kind.into());
        for (error, remedy) in [
            (connect(ErrorKind::TimedOut), "host is up"),
            (connect(ErrorKind::HostUnreachable), "host is up"),
            (connect(ErrorKind::NetworkUnreachable), "host is up"),
            (connect(ErrorKind::ConnectionRefused), "start one"),
            (Error::Timeout(Duration::ZERO), "overloaded or paused"),
        ] {
            let message = explain(&error, "http://192.0.2.1:7481", None).message;
            assert!(message.contains(remedy), "{message}");
        }
    }
}
