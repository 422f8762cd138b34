//! Keeps a program's instance registered with the agent on its host.
//!
//! Each registration has a TTL check, which turns critical unless the program keeps renewing it. Two processes may
//! register the same instance ID, as during a deployment. The later one, the *successor*, then *owns* the instance.
//!
//! To tell who that is, each registration gives its TTL check a random ID. A successor's registration replaces that
//! check, so a process owns the instance exactly as long as its check exists, even across restarts of the agent. A
//! replaced process takes the instance back from an owner whose TTL has expired, or whose checks keep failing.
//!
//! An operator *drains* an instance with `rumord service disable`, which takes it out of discovery. The agent keeps the
//! drain when the instance is registered again, but forgets it when the instance is removed.

use std::sync::{Arc, Weak};
use std::time::Duration;

use hyper::header::{ETAG, HeaderName, HeaderValue, IF_MATCH, IF_NONE_MATCH};
use hyper::{Request, StatusCode};
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use super::checks::{AgentCheck, millis};
use super::client::{RETRY_PAUSE, escape, parse, random};
use super::{AgentClient, AgentError};
use crate::api;
use crate::member::{Check, Health, ServiceInstance};

/// Two renewals can be missed before the TTL ends.
const RENEWALS_PER_TTL: u32 = 3;
/// Maximum time between renewals, which also detect that the agent has lost the instance.
const RENEWAL_PERIOD_MAX: Duration = Duration::from_secs(3);
/// The time for which a registration or a deregistration is retried, to outlast a restart of the agent.
const RETRY_TIME: Duration = Duration::from_secs(10);
/// The agent keeps no more of a check's output.
const REASON_CHARS_MAX: usize = 4096;
/// The time that an owner gets to renew an expired TTL. The TTL may have expired because the agent was away, and a
/// running owner then renews it at its next retry.
const OWNER_GRACE: Duration = RETRY_PAUSE.saturating_mul(4);

/// The timeouts of a [`Registration`].
#[derive(Clone, Copy, Debug)]
pub struct RegistrationOptions {
    ttl: Duration,
    deregister_after: Duration,
}

impl Default for RegistrationOptions {
    fn default() -> Self {
        RegistrationOptions {
            ttl: Duration::from_secs(10),
            deregister_after: Duration::from_secs(600),
        }
    }
}

impl RegistrationOptions {
    /// Sets the time after which a crashed or stalled program leaves discovery. The default is 10 s.
    #[must_use]
    pub fn ttl(self, ttl: Duration) -> Self {
        RegistrationOptions { ttl, ..self }
    }

    /// Sets the further time after which the agent removes a crashed program's instance, together with any
    /// drain. The default is 10 minutes.
    #[must_use]
    pub fn deregister_after(self, deregister_after: Duration) -> Self {
        RegistrationOptions {
            deregister_after,
            ..self
        }
    }
}

/// An instance that is registered with an agent. Cheap to clone.
///
/// A task renews the instance's TTL check, and registers it again if the agent has lost it. An operator
/// therefore takes it out of discovery with `rumord service disable`, and not by removing it.
///
/// A later registration of the same ID takes the instance over. This one then changes nothing until the ID
/// is free again, or the later one has failed: its TTL has expired, or its [`AgentCheck`]s have been critical for
/// as long. Detecting that needs the scope `read`. If the later program is in a crash loop, each of its restarts takes
/// the instance over again.
///
/// A drain lasts while the program restarts. If the agent has a data directory, it also outlasts the agent's crash.
/// To retire a drained program, stop it and run `rumord service remove`.
///
/// Call [`deregister`](Self::deregister) before the program exits. Dropping the last clone only ends the
/// renewals, like a crash.
#[derive(Clone, Debug)]
#[must_use = "the instance leaves discovery unless its registration is kept"]
pub struct Registration(Arc<Mutex<Registrant>>);

#[derive(Debug)]
struct Registrant {
    client: AgentClient,
    instance: ServiceInstance,
    options: RegistrationOptions,
    /// The checks that the agent runs beside the TTL check.
    checks: Vec<AgentCheck>,
    /// The random ID of the TTL check.
    check_id: String,
    /// The health that each renewal reports, with the `reason`.
    health: Health,
    reason: String,
    /// Whether the program has called `deregister`.
    has_ended: bool,
    /// The time since which another process has owned the ID with a critical [`AgentCheck`].
    owner_failing_since: Option<Instant>,
}

/// The agent's copy of an instance that this process owns.
struct Owned {
    /// Keeps a change from applying if a successor has registered meanwhile.
    etag: HeaderValue,
    is_drained: bool,
}

impl AgentClient {
    /// Registers `instance`, replacing any with the same ID. It starts as passing, unless it has another
    /// [health](ServiceInstance::with_health) or an operator has drained that ID. An agent with a data
    /// directory saves it.
    ///
    /// The checks in the definition of a replaced instance are removed, also if an operator wrote it, and the agent
    /// logs a warning. To keep such a check, pass it to [`register_checked`](Self::register_checked). For a command,
    /// headers or TLS options, the operator instead defines a separate check with a `service_id` in `--consul-config`,
    /// which registrations keep.
    ///
    /// # Errors
    /// The agent refuses the instance or the credentials, or stays unavailable for 10 s.
    pub async fn register(&self, instance: ServiceInstance) -> Result<Registration, AgentError> {
        self.register_with(instance, RegistrationOptions::default())
            .await
    }

    /// Like [`register`](Self::register), with other timeouts.
    ///
    /// # Errors
    /// As for [`register`](Self::register).
    pub async fn register_with(
        &self,
        instance: ServiceInstance,
        options: RegistrationOptions,
    ) -> Result<Registration, AgentError> {
        self.register_checked(instance, options, Vec::new()).await
    }

    /// Like [`register_with`](Self::register_with), and has the agent run `checks` beside the TTL check. They
    /// detect a crash sooner, and also a listener that hangs while the program runs. A new instance is critical
    /// until they have passed.
    ///
    /// # Errors
    /// As for [`register`](Self::register).
    pub async fn register_checked(
        &self,
        instance: ServiceInstance,
        options: RegistrationOptions,
        checks: Vec<AgentCheck>,
    ) -> Result<Registration, AgentError> {
        // Checks that come with `instance`, as from `with_health`, only set the first state of the TTL check.
        let worst = instance.checks.iter().max_by_key(|check| check.status);
        let registrant = Registrant {
            client: self.clone(),
            options,
            checks,
            check_id: format!("{}{:016x}", api::CheckState::PROGRAM_PREFIX, random()),
            health: worst.map_or(Health::Passing, |check| check.status),
            reason: worst.map(|check| check.output.clone()).unwrap_or_default(),
            has_ended: false,
            owner_failing_since: None,
            instance,
        };
        retry(|| registrant.register(None)).await?;

        let registrant = Arc::new(Mutex::new(registrant));
        let period = RENEWAL_PERIOD_MAX.min(options.ttl / RENEWALS_PER_TTL);
        self.runtime
            .spawn(keep_renewing(Arc::downgrade(&registrant), period));
        Ok(Registration(registrant))
    }
}

impl Registration {
    /// Sets the health of the instance, with a reason for operators. Does nothing after
    /// [`deregister`](Self::deregister).
    ///
    /// # Errors
    /// The agent has not accepted the report. The next renewal repeats it.
    pub async fn set_health(
        &self,
        health: Health,
        reason: impl Into<String>,
    ) -> Result<(), AgentError> {
        let mut registrant = self.0.lock().await;
        if registrant.has_ended {
            return Ok(());
        }

        registrant.health = health;
        registrant.reason = reason.into();
        registrant.renew().await
    }

    /// Removes the instance and ends the renewals. Repeating the call is harmless.
    ///
    /// A successor's registration is left alone. A drained instance stays registered as critical, so that it
    /// is still drained when the program returns.
    ///
    /// # Errors
    /// The agent refuses the credentials, or stays unavailable for 10 s. The instance then leaves discovery
    /// by the end of its TTL.
    pub async fn deregister(&self) -> Result<(), AgentError> {
        let mut registrant = self.0.lock().await;
        registrant.has_ended = true;
        // A drained instance stays registered, and these are the values that it then has.
        registrant.checks.clear();
        registrant.health = Health::Critical;
        registrant.reason = "the program has stopped".into();

        match retry(|| registrant.withdraw()).await {
            Err(error) if error.has_status(StatusCode::NOT_FOUND) => Ok(()),
            // `withdraw` needs the scope `read`. Without it, reporting the instance as critical still takes it out of
            // discovery, and the caller gets an error either way.
            Err(error) if error.has_status(StatusCode::FORBIDDEN) => {
                registrant.report().await.and(Err(error))
            }
            outcome => outcome,
        }
    }
}

impl Registrant {
    /// Sends the definition. Without a `precondition` header, it replaces any instance with this ID.
    async fn register(
        &self,
        precondition: Option<(HeaderName, HeaderValue)>,
    ) -> Result<(), AgentError> {
        let definition = self.definition();
        let put = |query: &str| {
            let mut request = Request::put(self.path() + query);
            if let Some((name, value)) = &precondition {
                request = request.header(name, value);
            }
            self.client.send(request, Some(&definition))
        };

        // If the agent has no data directory, or cannot write to it, the instance is registered without being saved.
        let cannot_save = [StatusCode::BAD_REQUEST, StatusCode::SERVICE_UNAVAILABLE];
        match put("?persist").await {
            Err(AgentError::Refused { status, .. }) if cannot_save.contains(&status) => {
                put("").await?
            }
            outcome => outcome?,
        };
        Ok(())
    }

    /// Sends the health and the reason to the TTL check, which restarts the TTL.
    async fn report(&self) -> Result<(), AgentError> {
        let request = Request::put(format!("/v1/self/checks/{}", escape(&self.check_id)));
        let output = String::from_iter(self.reason.chars().take(REASON_CHARS_MAX));
        let report = json!({"status": self.health.as_str(), "output": output});
        self.client.send(request, Some(&report)).await.map(drop)
    }

    async fn renew(&mut self) -> Result<(), AgentError> {
        // The time is cleared here, and set again only if the other owner is still failing.
        let failing_since = self.owner_failing_since.take();
        match self.report().await {
            Err(error) if error.has_status(StatusCode::NOT_FOUND) => {
                // The TTL check is gone: the agent has lost the instance, or a successor has replaced it.
                self.restore(failing_since).await
            }
            Ok(()) if self.health == Health::Critical => self.postpone_removal().await,
            outcome => outcome,
        }
    }

    /// Registers the instance again, unless another working process has its ID.
    async fn restore(&mut self, failing_since: Option<Instant>) -> Result<(), AgentError> {
        let if_absent = (IF_NONE_MATCH, HeaderValue::from_static("*"));
        let is_taken = |error: &AgentError| error.has_status(StatusCode::PRECONDITION_FAILED);

        let mut outcome = self.register(Some(if_absent)).await;
        if outcome.as_ref().is_err_and(is_taken)
            && let Some(etag) = self.find_failed_owner(failing_since).await
        {
            outcome = self.register(Some((IF_MATCH, etag))).await;
        }

        match outcome {
            // The definition has the health, but not the reason.
            Ok(()) => self.report().await,
            Err(error) if is_taken(&error) => Err(AgentError::Replaced),
            Err(error) => Err(error),
        }
    }

    /// The ETag of the instance, if this process should take it from its owner. `failing_since` is the
    /// `owner_failing_since` that the previous renewal left.
    async fn find_failed_owner(&mut self, failing_since: Option<Instant>) -> Option<HeaderValue> {
        // If this process is critical too, taking over gains nothing. It could even do harm: an owner that was only
        // frozen would resume, find itself replaced, and stay out of discovery.
        if self.health == Health::Critical {
            return None;
        }

        let (etag, checks) = self.read().await.ok()?;
        if has_expired(&checks)? {
            sleep(OWNER_GRACE).await;
            let (etag, checks) = self.read().await.ok()?;
            return has_expired(&checks)?.then_some(etag);
        }

        // An owner that renews its TTL is replaced only after its other checks have failed for the length of a TTL.
        let is_failing = checks.iter().any(AgentCheck::is_failing);
        let since = is_failing.then(|| failing_since.unwrap_or_else(Instant::now))?;
        self.owner_failing_since = Some(since).filter(|since| since.elapsed() < self.options.ttl);
        let has_failed_for_a_ttl = self.owner_failing_since.is_none();
        has_failed_for_a_ttl.then_some(etag)
    }

    /// Keeps a drained instance from being removed. After `deregister_after`, the agent removes an instance that stays
    /// critical even if its program runs, and the operator's drain would end with it. Registering the instance again
    /// restarts that timer.
    async fn postpone_removal(&self) -> Result<(), AgentError> {
        match self.find_own().await? {
            Some(owned) if owned.is_drained => self.register(Some((IF_MATCH, owned.etag))).await,
            _ => Ok(()),
        }
    }

    /// Removes the instance if this process owns it. A drained one is registered as critical instead, so that the drain
    /// still applies when the program returns.
    async fn withdraw(&self) -> Result<(), AgentError> {
        let Some(owned) = self.find_own().await? else {
            return Ok(());
        };
        if owned.is_drained {
            self.register(Some((IF_MATCH, owned.etag))).await?;
            // Registering leaves the state of an existing check as it is, so only the report makes it critical.
            return self.report().await;
        }

        let request = Request::delete(self.path()).header(IF_MATCH, owned.etag);
        self.client.send(request, None).await.map(drop)
    }

    /// Returns `None` if another process owns the instance.
    async fn find_own(&self) -> Result<Option<Owned>, AgentError> {
        let (etag, checks) = self.read().await?;
        let is_own = checks.iter().any(|check| check.id == self.check_id);
        let is_drained = checks.iter().any(|check| check.kind == Check::DRAIN_KIND);
        Ok(is_own.then_some(Owned { etag, is_drained }))
    }

    /// The ETag and the checks of the agent's instance with this ID.
    async fn read(&self) -> Result<(HeaderValue, Vec<api::CheckState<'static>>), AgentError> {
        // The ETag is read first. If a successor registers between the two requests, the ETag is then outdated, and a
        // change that depends on it fails. In the other order, that change would hit the successor.
        let definition = self.client.send(Request::get(self.path()), None).await?;
        let etag = definition.headers().get(ETAG);
        let etag = etag.ok_or_else(|| AgentError::Response("no ETag".into()))?;

        let checks = self
            .client
            .send(Request::get("/v1/self/checks"), None)
            .await?;
        let mut checks: Vec<api::CheckState<'_>> = parse(&checks)?;
        let is_this = |id: &str| id.eq_ignore_ascii_case(&self.instance.id);
        checks.retain(|check| check.instance.as_deref().is_some_and(is_this));
        Ok((etag.clone(), checks))
    }

    fn path(&self) -> String {
        format!("/v1/self/services/{}", escape(&self.instance.id))
    }

    fn definition(&self) -> Value {
        // After `deregister`, only a drained instance is registered. It must stay until its program returns, however
        // long that takes.
        let deregister_after = (!self.has_ended).then_some(self.options.deregister_after);
        let check = json!({
            "id": self.check_id,
            "name": "Application health",
            "status": self.health.as_str(),
            "ttl": millis(self.options.ttl),
            "deregister_after": deregister_after.map(millis),
        });

        let others = self.checks.iter().map(AgentCheck::definition);
        let checks = Vec::from_iter([check].into_iter().chain(others));

        let instance = &self.instance;
        json!({
            "name": instance.name,
            "address": instance.address,
            "port": instance.port,
            "weight": instance.weight,
            "warning_weight": instance.warning_weight,
            "tags": instance.tags,
            "meta": instance.meta,
            "checks": checks,
        })
    }
}

/// Whether the TTL of the registration among `checks` has expired. `None` if no program owns the instance.
fn has_expired(checks: &[api::CheckState<'_>]) -> Option<bool> {
    let ttl = checks
        .iter()
        .find(|check| check.id.starts_with(api::CheckState::PROGRAM_PREFIX))?;
    Some(ttl.output == api::CheckState::TTL_EXPIRED)
}

/// Renews the registration until it ends or is dropped. Logs each change of the outcome.
async fn keep_renewing(registrant: Weak<Mutex<Registrant>>, period: Duration) {
    let mut previous = Ok(());
    while let Some(shared) = registrant.upgrade() {
        let mut registrant = shared.lock_owned().await;
        if registrant.has_ended {
            return;
        }

        let outcome = registrant.renew().await;
        let instance = registrant.instance.id.as_str();
        match &outcome {
            _ if outcome == previous => {}
            Ok(()) => tracing::info!(instance, "renewed the registration"),
            Err(error) => tracing::warn!(instance, %error, "cannot renew the registration"),
        }
        drop(registrant);

        match &outcome {
            Err(error) if error.is_temporary() => sleep(RETRY_PAUSE.min(period)).await,
            _ => sleep(period).await,
        }
        previous = outcome;
    }
}

/// Repeats an `attempt` that finds the agent unavailable, or loses a race with another change.
async fn retry<F>(attempt: impl Fn() -> F) -> Result<(), AgentError>
where
    F: Future<Output = Result<(), AgentError>>,
{
    let end = Instant::now() + RETRY_TIME;
    let may_pass = |error: &AgentError| {
        error.is_temporary() || error.has_status(StatusCode::PRECONDITION_FAILED)
    };
    loop {
        match attempt().await {
            Err(error) if may_pass(&error) && Instant::now() < end => sleep(RETRY_PAUSE).await,
            outcome => return outcome,
        }
    }
}
