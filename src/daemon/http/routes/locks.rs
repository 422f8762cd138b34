//! `/v1/locks`: acquires, renews, releases and reads locks.
//!
//! The *voters*, three or five agents, grant each lock as a lease with a fencing `token`. A client's `holder` is a
//! secret that proves its ownership. A holder may also offer a service instance for as long as it has the lease.

mod holdings;

use std::time::Duration;

use axum::Json;
use axum::extract::rejection::{ExtensionRejection, PathRejection};
use axum::extract::{Extension, FromRequestParts, Path, State};
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use utoipa::ToSchema;

use self::holdings::{Holding, Holdings};
use super::services::registration::ServiceBody;
use crate::api::LockList;
use crate::daemon::credentials::scope::Scope;
use crate::daemon::diagnostics::history::Audit;
use crate::daemon::http::agent::{Agent, Locks};
use crate::daemon::http::budgets::Limit;
use crate::daemon::http::caller::Caller;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::body::RequiredBody;
use crate::daemon::http::extract::path::path_text;
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::middleware::scope::Scoped;
use crate::daemon::http::openapi::{Operation, integer, string};
use crate::daemon::http::route::Route;
use crate::daemon::locks::{Claim, Command, Gateway, LOCKS_MAX, Lock, LockError, Outcome, lease};
use crate::daemon::services::local_registry::{Definition, LeaseId};

const WAIT_DEFAULT: Duration = Duration::from_secs(60);
const WAIT_MAX: Duration = Duration::from_secs(600);
pub(super) const UNAVAILABLE: &str = "There is no quorum. The outcome of a write is unknown.";
const LOST: &str = "The lease has ended, or the holder or token is wrong.";

type Name = Result<Path<String>, PathRejection>;

pub(crate) fn routes() -> Vec<Route> {
    const LOCK: &str = "/v1/locks/{name}";
    // Each request that waits for a lock puts load on the voters, so such requests have a limit of their own.
    let waits = Limit::of_route(512, "too many blocking queries wait for locks; retry later");
    let holdings = Holdings::default();
    vec![
        Route::get("/v1/locks", list, list_doc),
        // Contenders wait for a lock by reading it, so the scope `locks` allows this read too.
        Route::new(Scope::Locks, "get", LOCK, get(read), read_doc).with(&waits),
        // These writes ignore idempotency keys. A replayed response would make the client believe that its lease had
        // been extended, although the voters have not seen the retry.
        Route::post(Scope::Locks, LOCK, acquire, acquire_doc)
            .keys(None)
            .with(&waits)
            .with(&holdings),
        Route::put(Scope::Locks, LOCK, renew, renew_doc)
            .keys(None)
            .with(&holdings),
        Route::delete(Scope::Locks, LOCK, release, release_doc)
            .keys(None)
            .with(&holdings),
    ]
}

/// A request for a lock.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct LockRequest {
    /// A random id of 16 to 64 characters, new for each acquisition. Reads never show it.
    holder: String,
    /// The length of the lease, from `5s` to `5m`. The default is `15s`.
    ttl: Option<String>,
    /// Up to 256 bytes for readers, such as the holder's address.
    #[serde(default)]
    value: String,
    /// An instance to offer on this agent's member while the lease is held. It needs a `name`.
    service: Option<ServiceBody>,
}

/// Identifies the lease to renew.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct LockRenewal {
    holder: String,
    token: u64,
    /// The same instance as before. Without it, the instance is withdrawn.
    service: Option<ServiceBody>,
}

/// A lock that has been granted or renewed.
#[derive(Serialize, ToSchema)]
struct GrantedLock {
    #[serde(flatten)]
    lock: Lock,
    /// The reason why the request's `service` is not offered. The next renewal tries again.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    service_error: Option<String>,
}

/// A client that acquires, renews or releases a lock.
struct Holder {
    /// Its registry has the client's scopes.
    app: Agent,
    audit: Audit,
    holdings: Holdings,
    /// The time of the request. Its service is offered for a part of the TTL, counted from this moment.
    arrived: Instant,
}

impl FromRequestParts<Agent> for Holder {
    type Rejection = ExtensionRejection;

    async fn from_request_parts(
        parts: &mut Parts,
        app: &Agent,
    ) -> Result<Self, ExtensionRejection> {
        let Ok(audit) = Audit::from_request_parts(parts, app).await;
        let Ok(Scoped(app)) = Scoped::from_request_parts(parts, app).await;
        let Extension(holdings) = Extension::from_request_parts(parts, &app).await?;
        Ok(Holder {
            app,
            audit,
            holdings,
            arrived: Instant::now(),
        })
    }
}

impl Holder {
    /// This agent's record of the lease, which has its notes in the history and its offered instance.
    fn holding(&self, lock: &str, secret: &str, token: u64) -> Holding {
        let id = LeaseId {
            lock: lock.to_owned(),
            token,
        };
        self.holdings.find(id, secret, self.audit.clone())
    }

    /// Offers `service` and builds the response to a grant. The lease stands even if the service cannot be offered.
    async fn grant(&self, holding: &Holding, lock: Lock, service: Option<Definition>) -> Response {
        let offered = holding.offer(&self.app, service, &lock, self.arrived).await;
        let service_error = offered.err().map(|error| error.to_string());
        uncached(GrantedLock {
            lock,
            service_error,
        })
    }
}

impl From<LockError> for ApiError {
    fn from(error: LockError) -> Self {
        let detail = error.to_string();
        match error {
            LockError::Refused(_) => ApiError::new(StatusCode::CONFLICT, detail),
            _ => ApiError::new(StatusCode::SERVICE_UNAVAILABLE, detail).with_retry_after(1),
        }
    }
}

/// This agent's way to the voters. Fails if it has none.
pub(super) fn gateway(locks: &Locks) -> Result<&Gateway, LockError> {
    locks.as_deref().ok_or(LockError::NoGroup)
}

pub(super) fn invalid(detail: impl Into<String>) -> ApiError {
    ApiError::new(StatusCode::BAD_REQUEST, detail)
}

pub(super) fn uncached(body: impl Serialize) -> Response {
    ([(header::CACHE_CONTROL, "no-store")], Json(body)).into_response()
}

fn lock_name(path: Name) -> Result<String, ApiError> {
    lease::parse_name(&path_text(path)?).map_err(invalid)
}

/// Awaits a `request` to the voters. Unless `wait` is zero, it counts against the limits on waiting requests, and can
/// be interrupted.
async fn ask<T>(
    caller: &Caller,
    waits: &Limit,
    wait: Duration,
    request: impl Future<Output = Result<T, LockError>>,
) -> Result<T, ApiError> {
    if wait.is_zero() {
        return Ok(request.await?);
    }
    let _permit = caller.app.budgets.hold(waits)?;
    let detail = "the wait has ended because the node has stopped or the client closed its side of \
                  the connection; retry the request";
    let result = caller.block(request).await?;
    Ok(result.ok_or_else(|| ApiError::new(StatusCode::SERVICE_UNAVAILABLE, detail))??)
}

fn operation(id: &'static str, summary: &str) -> Operation {
    Operation::new(id, summary)
        .path("name", string(), "The lock's name, ignoring case.")
        .error(503, UNAVAILABLE)
}

async fn list(State(locks): State<Locks>) -> Result<Response, ApiError> {
    let locks = gateway(&locks)?.list().await?;
    Ok(uncached(LockList { locks }))
}

fn list_doc() -> Operation {
    Operation::new("listLocks", "List the held locks")
        .json::<LockList<Lock>>(200, "The locks, confirmed by a quorum.")
        .error(503, UNAVAILABLE)
}

async fn read(
    caller: Caller,
    Extension(waits): Extension<Limit>,
    State(locks): State<Locks>,
    path: Name,
    query: Parameters,
) -> Result<Response, ApiError> {
    let name = lock_name(path)?;
    // The read blocks while the lock still has `token`. Without a token it returns at once, and the 0 is only a filler.
    let (token, wait) = match (query.integer("token")?, query.duration("wait")?) {
        (None, None) => (0, Duration::ZERO),
        (None, Some(_)) => return Err(ApiError::parameter("wait", "it requires token")),
        (Some(token), wait) => (token, wait.unwrap_or(WAIT_DEFAULT).min(WAIT_MAX)),
    };
    let read = gateway(&locks)?.read(&name, token, wait);
    Ok(uncached(ask(&caller, &waits, wait, read).await?))
}

fn read_doc() -> Operation {
    operation("getLock", "Read a lock, or wait for its holder to change")
        .query(
            "token",
            integer(0),
            "Block while the lock has this token. 0 stands for a free lock.",
        )
        .query(
            "wait",
            string(),
            "How long to block: 1m by default, 10m at most.",
        )
        .json_or_null::<Lock>(200, "The lock, or null if it is free.")
}

async fn acquire(
    caller: Caller,
    Extension(waits): Extension<Limit>,
    holder: Holder,
    path: Name,
    query: Parameters,
    RequiredBody(body): RequiredBody<LockRequest>,
) -> Result<Response, ApiError> {
    let wait = query.duration("wait")?.unwrap_or_default().min(WAIT_MAX);
    let ttl = body
        .ttl
        .as_deref()
        .map_or(Ok(lease::TTL_DEFAULT), lease::parse_ttl)
        .map_err(invalid)?;
    let claim = Claim {
        name: lock_name(path)?,
        holder: lease::parse_holder(&body.holder).map_err(invalid)?,
        ttl_ms: ttl.as_secs() * 1000 + u64::from(ttl.subsec_millis()),
        value: lease::parse_value(&body.value).map_err(invalid)?,
        member: caller.app.node.snapshot().local.to_string(),
    };
    let service = body
        .service
        .map(ServiceBody::into_leased_definition)
        .transpose()?;
    // A client that could not offer its service must not take the lock from one that can.
    if let Some(service) = &service {
        holder
            .app
            .registry
            .check_offer(&claim.name, service)
            .await?;
    }

    let acquire = gateway(&holder.app.locks)?.acquire(claim, wait);
    let lock = match ask(&caller, &waits, wait, acquire).await? {
        Outcome::Granted(lock) => lock,
        outcome => return Err(refusal(outcome)),
    };
    let holding = holder.holding(&lock.name, &body.holder, lock.token);
    // A repeated acquisition only renews the lease, and gets no second note in the history.
    let is_new = holding.confirm(&lock, service.as_ref());
    if is_new {
        holding.note("acquired", "");
    }
    Ok(holder.grant(&holding, lock, service).await)
}

fn acquire_doc() -> Operation {
    operation("acquireLock", "Acquire a lock")
        .description(
            "The lease lasts for 99% of `ttl_ms` from the time when the request was sent. If the \
             holder has the lock already, it is renewed and keeps its token, TTL and value. \
             That also applies after a wait, so renew a late grant before using it.",
        )
        .query(
            "wait",
            string(),
            "How long to wait for the lock, in order of arrival: 0s by default, 10m at most.",
        )
        .body::<LockRequest>()
        .json::<GrantedLock>(200, "The lock was granted.")
        .error(
            409,
            "Somebody else holds the lock, which is in the field `lock`.",
        )
        .error(429, "Too many locks are held.")
}

async fn renew(
    holder: Holder,
    path: Name,
    RequiredBody(body): RequiredBody<LockRenewal>,
) -> Result<Response, ApiError> {
    let name = lock_name(path)?;
    let secret = lease::parse_holder(&body.holder).map_err(invalid)?;
    let service = body
        .service
        .map(ServiceBody::into_leased_definition)
        .transpose()?;
    let gateway = gateway(&holder.app.locks)?;

    let holding = holder.holding(&name, &secret, body.token);
    let command = Command::Renew {
        name,
        holder: secret,
        token: body.token,
    };
    match gateway.write(command).await? {
        Outcome::Granted(lock) => {
            holding.confirm(&lock, service.as_ref());
            Ok(holder.grant(&holding, lock, service).await)
        }
        // The lease is gone, so its instance is withdrawn and its loss noted.
        outcome => {
            holding.give_up(&holder.app).await;
            holding.end_by_loss("");
            Err(refusal(outcome))
        }
    }
}

fn renew_doc() -> Operation {
    operation("renewLock", "Renew a lease")
        .body::<LockRenewal>()
        .json::<GrantedLock>(200, "The lease was renewed.")
        .error(409, LOST)
}

async fn release(holder: Holder, path: Name, query: Parameters) -> Result<StatusCode, ApiError> {
    let missing = || ApiError::parameter("token", "expected the token of the grant");
    let name = lock_name(path)?;
    let secret = lease::parse_holder(query.one("holder")?.unwrap_or_default()).map_err(invalid)?;
    let token = query.integer("token")?.ok_or_else(missing)?;
    let gateway = gateway(&holder.app.locks)?;

    let holding = holder.holding(&name, &secret, token);
    // The instance is withdrawn first, so that it is never offered beside that of the next holder.
    holding.give_up(&holder.app).await;
    match gateway
        .write(Command::Release {
            name,
            holder: secret,
            token,
        })
        .await?
    {
        Outcome::Done => {
            holding.end_by_release();
            Ok(StatusCode::NO_CONTENT)
        }
        outcome => {
            holding.end_by_loss("");
            Err(refusal(outcome))
        }
    }
}

fn release_doc() -> Operation {
    operation("releaseLock", "Release a lock")
        .query("holder", string(), "The holder's id. Required.")
        .query("token", integer(0), "The token of the grant. Required.")
        .response(204, "The lock was released.")
        .error(409, LOST)
}

/// The error for any outcome other than the success that the request expects.
fn refusal(outcome: Outcome) -> ApiError {
    match outcome {
        Outcome::Held(lock) => {
            let Lock {
                name,
                member,
                token,
                ..
            } = &lock;
            let detail = format!("lock {name} is held through {member} with token {token}");
            ApiError::new(StatusCode::CONFLICT, detail).with_lock(serde_json::json!(lock))
        }
        Outcome::Lost => ApiError::new(
            StatusCode::CONFLICT,
            "no lease has this holder and token; stop the protected work and acquire again",
        ),
        Outcome::Full => ApiError::new(
            StatusCode::TOO_MANY_REQUESTS,
            format!("the limit of {LOCKS_MAX} held locks is reached; release some"),
        ),
        // The voters' table of locks is not open for grants.
        Outcome::Closed => LockError::Recovering.into(),
        // The success of another kind of command says nothing about this one.
        Outcome::Granted(_) | Outcome::Done => LockError::OutcomeUnknown.into(),
    }
}
