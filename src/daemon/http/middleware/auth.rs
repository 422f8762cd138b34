//! Authentication by bearer token or client certificate.
//!
//! Only writes are authenticated, including on loopback. A token takes precedence: an invalid one
//! is rejected even with a valid certificate.

use std::sync::Arc;

use axum::extract::{Query, Request};
use axum::http::{StatusCode, header};

use super::idempotency::Principal;
use crate::daemon::credentials::Credentials;
use crate::daemon::credentials::tokens::Tokens;
use crate::daemon::http::problem::Problem;
use crate::daemon::http::server::slots::ConnectionState;
use crate::daemon::telemetry::counters::Refusal;

/// Challenges for a missing and an invalid token (RFC 6750).
const CHALLENGE: &str = "Bearer realm=\"rumord\"";
const WRONG_CHALLENGE: &str = "Bearer realm=\"rumord\", error=\"invalid_token\"";
const CONSUL_TOKEN: &str = "x-consul-token";

/// Adds the [`Principal`] to `request`. Fails if required credentials are missing or invalid.
pub(crate) fn authenticate(
    credentials: &Credentials,
    request: &mut Request,
) -> Result<(), (Refusal, Problem)> {
    let state = request.extensions().get::<Arc<ConnectionState>>();
    let certified = state.and_then(|state| state.principal().map(str::to_owned));
    let principal = match credentials.tokens() {
        Some(tokens) => by_token(&tokens, request, certified)?,
        None if credentials.takes_certificates() => certified.ok_or_else(no_certificate)?,
        None => String::new(),
    };
    // Remove the token so that no handler can leak it.
    request.headers_mut().remove(header::AUTHORIZATION);
    request.headers_mut().remove(CONSUL_TOKEN);
    request.extensions_mut().insert(Principal(principal));
    Ok(())
}

fn by_token(
    tokens: &Tokens,
    request: &Request,
    certified: Option<String>,
) -> Result<String, (Refusal, Problem)> {
    let consul_token = consul_token(request);
    let mut shown = request.headers().get_all(header::AUTHORIZATION).iter();
    let token = match (shown.next(), shown.next(), certified) {
        (None, _, _) if consul_token.is_some() => consul_token.as_deref(),
        (None, _, Some(certified)) => return Ok(certified),
        (None, _, None) => return Err(no_token()),
        (Some(header), None, _) => bearer(header.as_bytes()),
        (Some(_), Some(_), _) => None,
    };
    let principal = token.and_then(|token| tokens.principal_of(token));
    principal.map(str::to_owned).ok_or_else(wrong_token)
}

/// The token in `X-Consul-Token`, or on Consul's routes in the `token` parameter of older clients.
fn consul_token(request: &Request) -> Option<Vec<u8>> {
    let in_query = || {
        let uri = Some(request.uri()).filter(|uri| uri.path().starts_with("/v1/agent/"))?;
        let Query(pairs) = Query::<Vec<(String, String)>>::try_from_uri(uri).ok()?;
        let (_, token) = pairs.into_iter().find(|(name, _)| name == "token")?;
        Some(token.into_bytes())
    };
    let header = request.headers().get(CONSUL_TOKEN);
    let token = header
        .map(|value| value.as_bytes().to_vec())
        .or_else(in_query);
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

fn no_token() -> (Refusal, Problem) {
    let detail = "write requests need a token; send Authorization: Bearer TOKEN, or run rumord \
                  with --token-file FILE";
    let problem = Problem::new(StatusCode::UNAUTHORIZED, detail);
    (Refusal::NoToken, problem.with_challenge(CHALLENGE))
}

fn wrong_token() -> (Refusal, Problem) {
    let detail = "invalid token; send Authorization: Bearer TOKEN with a token from the agent's \
                  --http-token-file (reloaded on SIGHUP)";
    let problem = Problem::new(StatusCode::UNAUTHORIZED, detail);
    (Refusal::WrongToken, problem.with_challenge(WRONG_CHALLENGE))
}

fn no_certificate() -> (Refusal, Problem) {
    let detail = "write requests need a client certificate issued by a CA in the agent's \
                  --tls-client-ca; run rumord with --client-cert FILE --client-key FILE";
    (
        Refusal::NoCertificate,
        Problem::new(StatusCode::FORBIDDEN, detail),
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
