//! Authentication by bearer token, client certificate or network, including on loopback.
//!
//! A token takes precedence: an invalid one is rejected even with a valid certificate. The
//! network counts only for a client with neither, and never on a *restricted* route: one that shows private data such
//! as event payloads, or changes keys or the voters of locks.
//!
//! The result is the client's *principal*, its name, and its *scopes*, the kinds of request that it may make.

use std::sync::Arc;

use axum::extract::Query;
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use zeroize::Zeroizing;

use super::idempotency::Principal;
use crate::daemon::credentials::Credentials;
use crate::daemon::credentials::scope::{Scope, Scopes};
use crate::daemon::http::access::anonymous::{Restriction, Unlisted};
use crate::daemon::http::error::ApiError;
use crate::daemon::http::server::slots::ConnectionState;
use crate::telemetry::counters::Refusal;

/// Challenges for a missing and an invalid token (RFC 6750).
const CHALLENGE: &str = "Bearer realm=\"rumord\"";
const WRONG_CHALLENGE: &str = "Bearer realm=\"rumord\", error=\"invalid_token\"";
const CONSUL_TOKEN: &str = "x-consul-token";

/// The reason to count and the response to send.
pub(super) type Denial = (Refusal, ApiError);

/// The credentials that came with a request.
pub(super) struct Proof {
    /// Empty, and so invalid, if the `Authorization` header is malformed.
    token: Option<Zeroizing<Vec<u8>>>,
    /// The principal in the connection's verified certificate.
    certified: Option<String>,
    /// The scopes that `http_write_from` grants to the client's network, or the reason why it grants none. `None` if
    /// that setting does not apply.
    network: Option<Result<Scopes, Unlisted>>,
}

impl Proof {
    /// Removes the headers with tokens, so that no handler can leak them. With `in_query`, the
    /// `token` parameter counts too.
    pub(super) fn take(
        request: &mut Parts,
        in_query: bool,
        network: Option<Result<Scopes, Unlisted>>,
    ) -> Self {
        let mut lines = request.headers.get_all(header::AUTHORIZATION).iter();
        let token = match (lines.next(), lines.next()) {
            (None, _) => consul_token(request, in_query),
            // Consul's clients may use this header for a proxy's password, and send their token in Consul's way.
            (Some(line), None) => bearer(line.as_bytes())
                .map(<[u8]>::to_vec)
                .or_else(|| consul_token(request, in_query))
                .or(Some(Vec::new())),
            // Two `Authorization` headers are ambiguous, and count as an invalid token.
            (Some(_), Some(_)) => Some(Vec::new()),
        };
        request.headers.remove(header::AUTHORIZATION);
        request.headers.remove(CONSUL_TOKEN);
        let state = request.extensions.get::<Arc<ConnectionState>>();
        Proof {
            token: token.map(Zeroizing::new),
            certified: state.and_then(|state| state.principal().map(str::to_owned)),
            network,
        }
    }

    /// Whether it has the token that the agent gives to root and to its own user.
    pub(super) fn is_admin(&self, credentials: &Credentials) -> bool {
        let both = credentials.admin.as_ref().zip(self.token.as_ref());
        both.is_some_and(|(admin, token)| admin.matches(token))
    }

    /// Whether it has a credential that allows all reads.
    pub(super) fn may_read_all(&self, credentials: &Credentials) -> bool {
        // The restriction makes `verify` reject a client without a credential.
        let verified = self.verify(credentials, Some(Restriction::Private));
        self.is_admin(credentials)
            || verified.is_ok_and(|(_, scopes)| scopes.require(Scope::Read).is_ok())
    }

    /// Identifies the client. Fails if required credentials are missing or invalid.
    pub(super) fn verify(
        &self,
        credentials: &Credentials,
        restriction: Option<Restriction>,
    ) -> Result<(Principal, Scopes), Denial> {
        let (principal, scopes) = match (credentials.tokens(), &self.token, &self.certified) {
            (Some(tokens), Some(token), _) => {
                let (principal, scopes) = tokens.identify(token).ok_or_else(wrong_token)?;
                (principal.to_owned(), scopes)
            }
            (Some(tokens), None, Some(name)) => (name.clone(), tokens.scopes_of_certificate(name)),
            // Without a token file, nothing assigns scopes, and a token is ignored.
            (None, _, Some(name)) => (name.clone(), Scopes::all()),
            (_, _, None) => match restriction {
                Some(restriction) => return Err(no_credential(credentials, restriction)),
                // An anonymous client has the empty name.
                None => (String::new(), self.anonymous_scopes(credentials)?),
            },
        };
        Ok((Principal(principal), scopes))
    }

    /// The scopes of a client without credentials. If it has none, the error asks for a credential where one would
    /// help, except that a refused host name is reported as such.
    fn anonymous_scopes(&self, credentials: &Credentials) -> Result<Scopes, Denial> {
        let forbidden = |refusal, reason: &Unlisted| {
            let error = ApiError::new(StatusCode::FORBIDDEN, reason.to_string());
            Err((refusal, error))
        };
        match &self.network {
            Some(Ok(scopes)) => Ok(scopes.clone()),
            Some(Err(reason @ Unlisted::Host)) => forbidden(Refusal::Host, reason),
            _ if credentials.tokens().is_some() => Err(no_token()),
            _ if credentials.takes_certificates() => Err(no_certificate()),
            Some(Err(reason)) => forbidden(Refusal::Writes, reason),
            // No credentials are configured, and `http_write_from` does not apply to this request.
            None => Ok(Scopes::all()),
        }
    }
}

/// The token in `X-Consul-Token`, or in the `token` parameter of older clients.
fn consul_token(request: &Parts, in_query: bool) -> Option<Vec<u8>> {
    let parameter = || {
        let uri = in_query.then_some(&request.uri)?;
        let Query(pairs) = Query::<Vec<(String, String)>>::try_from_uri(uri).ok()?;
        let (_, token) = pairs.into_iter().find(|(name, _)| name == "token")?;
        Some(token.into_bytes())
    };
    let header = request.headers.get(CONSUL_TOKEN);
    let header = header.filter(|value| !value.is_empty());
    let token = header
        .map(|value| value.as_bytes().to_vec())
        .or_else(parameter);
    token.filter(|token| !token.is_empty())
}

/// The token of `Bearer TOKEN`; the scheme's case does not matter.
fn bearer(header: &[u8]) -> Option<&[u8]> {
    let space = header.iter().position(|&byte| byte == b' ')?;
    let (scheme, token) = header.split_at(space);
    scheme
        .eq_ignore_ascii_case(b"bearer")
        .then(|| token.trim_ascii())
}

/// The denial of an anonymous request for a restricted route.
fn no_credential(credentials: &Credentials, restriction: Restriction) -> Denial {
    if credentials.tokens().is_some() {
        return no_token();
    }
    if credentials.takes_certificates() {
        return no_certificate();
    }

    let detail = match restriction {
        Restriction::Private => {
            "events, the history and deliveries need a token beyond loopback; read them through \
             127.0.0.1 or with sudo on the agent's host, set its http_token_file, or set its http_reads to open"
        }
        Restriction::Privileged => {
            "changing keys or voters needs root, the agent's user or an admin token; run the command \
             with sudo on the agent's host or in its container, or set the agent's http_token_file"
        }
    };
    (
        Refusal::NoToken,
        ApiError::new(StatusCode::FORBIDDEN, detail),
    )
}

fn no_token() -> Denial {
    let detail = "this request needs a token; send Authorization: Bearer TOKEN, or run rumord \
                  with --token-file FILE";
    let error = ApiError::new(StatusCode::UNAUTHORIZED, detail);
    (Refusal::NoToken, error.with_challenge(CHALLENGE))
}

fn wrong_token() -> Denial {
    let detail = "invalid token; send Authorization: Bearer TOKEN with a token from the agent's \
                  --http-token-file (reloaded on SIGHUP)";
    let error = ApiError::new(StatusCode::UNAUTHORIZED, detail);
    (Refusal::WrongToken, error.with_challenge(WRONG_CHALLENGE))
}

fn no_certificate() -> Denial {
    let detail = "this request needs a client certificate issued by a CA in the agent's \
                  --tls-client-ca; run rumord with --client-cert FILE --client-key FILE";
    (
        Refusal::NoCertificate,
        ApiError::new(StatusCode::FORBIDDEN, detail),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bearer_token_follows_its_scheme() {
        for (header, token) in [
            ("Bearer abc", Some("abc")),
            ("bearer  abc ", Some("abc")),
            ("BEARER a:b==", Some("a:b==")),
            ("Bearer", None),
            ("Basic abc", None),
            ("abc", None),
            ("", None),
        ] {
            assert_eq!(
                bearer(header.as_bytes()),
                token.map(str::as_bytes),
                "{header}"
            );
        }
    }
}
