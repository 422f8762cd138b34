//! Checks that a client has the scope of its route. A scope is a part of the API that a credential may use, such as
//! `read` or `services:web`.
//!
//! The scopes `locks` and `services` can be limited to some names. The name of a lock is in the path and is checked
//! here. The name of a service depends on the state of the service registry, so the registry checks it; see [`Scoped`].

use std::sync::Arc;

use axum::Extension;
use axum::extract::rejection::PathRejection;
use axum::extract::{FromRequestParts, Path, Request, State};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::auth::{Denial, Proof};
use super::idempotency::Principal;
use crate::daemon::credentials::AdminToken;
use crate::daemon::credentials::scope::{MissingScope, Scope, Scopes};
use crate::daemon::diagnostics::history::Audit;
use crate::daemon::http::access::Peer;
use crate::daemon::http::access::anonymous::Restriction;
use crate::daemon::http::agent::{Agent, AgentParts};
use crate::daemon::http::caller::Revocation;
use crate::daemon::http::error::ApiError;
use crate::daemon::services::local_registry::Output;
use crate::daemon::settings::HttpReads;
use crate::member::ServiceSet;
use crate::telemetry::counters::Refusal;

const CHALLENGE: &str = "Bearer realm=\"rumord\", error=\"insufficient_scope\"";

/// The middleware's per-route state.
#[derive(Clone)]
pub(crate) struct Requirement {
    pub(crate) app: Agent,
    pub(crate) scope: Scope,
    /// Whether [`Scope::Read`] suffices too.
    pub(crate) is_read: bool,
    /// Set for a *restricted* route, which needs a credential where others accept the client's address alone. Examples
    /// are reading events and changing keys.
    pub(crate) restriction: Option<Restriction>,
    /// Whether the query parameter `token` counts, as on Consul's routes.
    pub(crate) token_in_query: bool,
}

/// A request's claim to its route. It can be checked again after the tokens are reloaded.
struct Claim {
    required: Requirement,
    /// The request's token and certificate, and the scopes that its network grants.
    proof: Proof,
    /// The name of the lock, if the route has the scope [`Scope::Locks`].
    lock: Option<String>,
}

impl Claim {
    /// Returns the client's name and all its scopes, if they allow the route.
    fn check(&self) -> Result<(Principal, Scopes), Denial> {
        let Requirement {
            scope,
            is_read,
            restriction,
            ..
        } = self.required;
        let credentials = &self.required.app.credentials;
        // The agent gives its admin token to root and to its own user. That token allows reads and restricted routes.
        // It does not bypass the rules for other writes, so that a token file or a read-only address binds root too.
        if (is_read || restriction.is_some()) && self.proof.is_admin(credentials) {
            return Ok((Principal(AdminToken::PRINCIPAL.into()), Scopes::all()));
        }

        let (principal, scopes) = self.proof.verify(credentials, restriction)?;
        let verdict = match &self.lock {
            _ if is_read && scopes.require(Scope::Read).is_ok() => Ok(()),
            Some(name) => scopes.require_for(scope, name),
            None => scopes.require(scope),
        };
        verdict.map_err(|missing| (Refusal::Scope, ApiError::from(missing)))?;
        Ok((principal, scopes))
    }

    /// Completes when the claim no longer holds.
    async fn revoked(self: Arc<Self>) -> ApiError {
        loop {
            // Subscribing before the check ensures that no reload is missed.
            let reloaded = self.required.app.credentials.reloaded.notified();
            if let Err((_, error)) = self.check() {
                return error;
            }
            reloaded.await;
        }
    }

    async fn run(self, mut request: Request, next: Next) -> Result<Response, Denial> {
        let (principal, scopes) = self.check()?;
        if !self.required.is_read {
            let method = request.method().as_str();
            let path = request.uri().path();
            tracing::debug!(client = principal.0, method, path, "write over HTTP");
        }

        // A request that blocks or streams watches the revocation, and ends when its token is withdrawn.
        let app = self.required.app.clone();
        let claim = Arc::new(self);
        let revocation = Revocation(Arc::new(move || Box::pin(Arc::clone(&claim).revoked())));
        request.extensions_mut().insert(principal);
        request.extensions_mut().insert(scopes);
        request.extensions_mut().insert(revocation);

        // A handler can refuse too: after a revocation, or for a service outside the client's scopes.
        let response = next.run(request).await;
        match response.status() {
            StatusCode::UNAUTHORIZED => app.metrics.counter(Refusal::WrongToken).increment(1),
            StatusCode::FORBIDDEN => app.metrics.counter(Refusal::Scope).increment(1),
            _ => {}
        }
        Ok(response)
    }
}

/// Authenticates the client and requires the route's scope.
pub(crate) async fn authorize(
    State(required): State<Requirement>,
    Extension(peer): Extension<Arc<Peer>>,
    path: Result<Path<String>, PathRejection>,
    request: Request,
    next: Next,
) -> Response {
    // By default, a local client may read everything without credentials.
    if required.is_read && required.app.access.reads == HttpReads::Auto && peer.is_local() {
        return next.run(request).await;
    }

    let metrics = required.app.metrics.clone();
    let name = path.map(|Path(name)| name).unwrap_or_default();
    // The setting `http_write_from` grants scopes to whole networks, but only for writes.
    let network_scopes = if required.is_read {
        None
    } else {
        required.app.access.anonymous.scopes_of(&peer, &request)
    };
    let (mut parts, body) = request.into_parts();
    let claim = Claim {
        proof: Proof::take(&mut parts, required.token_in_query, network_scopes),
        lock: (required.scope == Scope::Locks).then_some(name),
        required,
    };
    let result = claim.run(Request::from_parts(parts, body), next).await;
    result.unwrap_or_else(|(refusal, error)| {
        metrics.counter(refusal).increment(1);
        error.into_response()
    })
}

/// The agent's state, with a registry that changes only the services in the client's scopes,
/// and records the changes under its name.
pub(crate) struct Scoped(pub(crate) Agent);

impl FromRequestParts<Agent> for Scoped {
    type Rejection = !;

    async fn from_request_parts(parts: &mut Parts, app: &Agent) -> Result<Self, !> {
        let scopes = parts.extensions.get::<Scopes>().cloned();
        let audit = Audit::from_request_parts(parts, app).await?;
        // The registry calls this to record each change in the history. One that names no service concerns all
        // instances on this host.
        let author = Arc::new(move |service: Option<&str>, detail: &str| match service {
            Some(_) => audit.record_about(service, None, detail),
            None => audit.record_for_host(detail),
        });
        Ok(Scoped(Agent::new(AgentParts {
            registry: app.registry.for_client(scopes.unwrap_or_default(), author),
            ..AgentParts::clone(app)
        })))
    }
}

/// The local instances and checks. A check's full output may have secrets, so by default it needs a credential.
pub(crate) struct LocalChecks(pub(crate) Arc<ServiceSet>);

impl FromRequestParts<Agent> for LocalChecks {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, app: &Agent) -> Result<Self, ApiError> {
        let peer = parts.extensions.get::<Arc<Peer>>();
        let is_local = peer.is_some_and(|peer| peer.is_local());
        let token_in_query = true;
        // `Latest` is the full output of the last run, and `Masked` the same without secrets. `Gossiped` is only what
        // every member sees anyway. With `Authenticated`, `authorize` has already required a credential.
        let output = match app.access.reads {
            HttpReads::Open | HttpReads::Authenticated => Output::Latest,
            HttpReads::Auto
                if Proof::take(parts, token_in_query, None).may_read_all(&app.credentials) =>
            {
                Output::Latest
            }
            HttpReads::Auto if is_local => Output::Masked,
            HttpReads::Auto => Output::Gossiped,
        };
        Ok(LocalChecks(app.registry.list(output).await?))
    }
}

impl FromRequestParts<Agent> for Audit {
    type Rejection = !;

    async fn from_request_parts(parts: &mut Parts, app: &Agent) -> Result<Self, !> {
        let principal = parts
            .extensions
            .get::<Principal>()
            .map(|principal| principal.0.clone());
        Ok(Audit {
            history: app.history.clone(),
            // A client without credentials has an empty name.
            client: principal.filter(|name| !name.is_empty()),
        })
    }
}

impl From<MissingScope> for ApiError {
    fn from(missing: MissingScope) -> Self {
        ApiError::new(StatusCode::FORBIDDEN, missing.to_string()).with_challenge(CHALLENGE)
    }
}
